package conformance

import (
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// allowance is an intended difference. If it no longer occurs, the test fails, so that the list has
// no outdated entries.
type allowance struct {
	keys   []int16  // of APIs; none for every API
	paths  []string // of fields
	steps  []string // parts of the names of steps; none for every step
	kafka  any      // Kafka's value; nil for any
	ours   any      // Chronik's value; nil for any
	reason string
}

func (a *allowance) covers(d difference) bool {
	return (len(a.keys) == 0 || slices.Contains(a.keys, d.key)) &&
		slices.Contains(a.paths, d.path) &&
		(len(a.steps) == 0 || slices.ContainsFunc(a.steps, func(s string) bool { return strings.Contains(d.step, s) })) &&
		(a.kafka == nil || a.kafka == d.kafka) && (a.ours == nil || a.ours == d.ours)
}

var allowed = []allowance{
	{keys: []int16{3}, paths: []string{"Topics.Topic"}, steps: []string{"bad names"},
		reason: "The order has no meaning; Kafka's is that of a hash table."},
	{keys: []int16{68}, paths: []string{"Assignment", "ErrorCode", "ErrorMessage", "HeartbeatIntervalMillis", "MemberEpoch", "MemberID"},
		steps:  []string{"static, v0: joins again", "static, v1: joins again", "a static member, v0: joins again", "a static member, v1: joins again"},
		reason: "A static member repeats its join because the answer was lost. Kafka refuses it until its session ends."},
	{keys: []int16{88}, paths: []string{"HeartbeatIntervalMillis"}, kafka: "5000", steps: []string{"a second member", "the second waits", "a new changelog"},
		reason: "A member that waits for tasks is told to ask sooner."},
	{keys: []int16{88}, paths: []string{"MemberEpoch"}, kafka: "2", ours: "3", steps: []string{"the first keeps one task"},
		reason: "A member gets its next epoch with the demand to give up tasks, so that a late heartbeat gives none up."},
	{keys: []int16{88}, paths: []string{"EndpointInformationEpoch"}, steps: []string{"an endpoint"},
		reason: "Chronik's is a hash of the endpoints, so that it means the same at the next coordinator."},
	{keys: []int16{88}, paths: []string{"Topics.Partitions.ErrorCode"}, kafka: "0", ours: "113", steps: []string{"the task of another"},
		reason: "Only a task's owner may commit its offsets. Kafka checks that only for an earlier epoch."},
	{keys: []int16{88}, paths: []string{"ErrorCode", "ErrorMessage", "MemberID", "MemberEpoch", "HeartbeatIntervalMillis", "TaskOffsetIntervalMillis",
		"AcceptableRecoveryLag", "Status", "ActiveTasks", "StandbyTasks", "WarmupTasks"}, steps: []string{"a new topology in the empty group"},
		reason: "Kafka refuses a changed topology until the group is deleted with its offsets (KAFKA-20170)."},
	{keys: []int16{89}, paths: []string{"Groups.ErrorMessage"}, ours: "text", steps: []string{"not ready"},
		reason: "Chronik says why; Kafka leaves the message null."},
	{keys: []int16{89}, paths: []string{"Groups.Members.TaskOffsets", "Groups.Members.TaskEndOffsets",
		"Groups.Topology.Subtopologies.StateChangelogTopics.NumPartitions"},
		steps: []string{"stable", "empty"}, reason: "Kafka does not keep the offsets and partition counts of a group's first heartbeat."},
	{keys: []int16{18}, paths: []string{"ApiKeys"},
		reason: "Each lists what it serves. Another check compares Chronik's ranges with Kafka's."},
	{keys: []int16{18}, paths: []string{"SupportedFeatures[eligible.leader.replicas.version]", "FinalizedFeatures[eligible.leader.replicas.version]",
		"SupportedFeatures[kraft.version]", "FinalizedFeatures[kraft.version]"},
		reason: "They are about KRaft's way to replicate. Chronik does not have them."},
	{keys: []int16{1}, paths: []string{"Topics.Partitions.RecordBatches.Size"}, steps: []string{"committed records"},
		reason: "Chronik's transaction markers have a header, which clients ignore."},
	{keys: []int16{24, 65}, paths: []string{"Topics.Partitions.ErrorCode", "Topics.Partitions.Partition", "Transactions.Topics.Partitions.ErrorCode",
		"Transactions.Topics.Partitions.Partition", "TransactionStates.Topics.Partitions"}, steps: []string{"one that does not exist", "ongoing"},
		reason: "The order has no meaning; Kafka's is that of a hash table."},
	{keys: []int16{66}, paths: []string{"TransactionStates"}, steps: []string{"all", "every state", "an empty expression"},
		reason: "They are those of the other cases."},
	{keys: []int16{0, 37}, paths: []string{"Topics.Partitions.ErrorMessage", "Topics.ErrorMessage"}, ours: "text",
		reason: "Chronik says why; Kafka leaves the message null."},
	{keys: []int16{37}, paths: []string{"Topics.ErrorCode"}, kafka: "0", ours: "44", steps: []string{"__consumer_offsets"},
		reason: "Chronik refuses to add partitions to this topic. Kafka allows it, and its groups lose their offsets when the brokers restart."},
	{keys: []int16{45, 46}, paths: []string{"Topics.Partitions.ErrorMessage"}, ours: "text", steps: []string{"cancel what is not moving", "cancelled again"},
		reason: "Chronik says why; Kafka leaves the message null."},
	{keys: []int16{46}, paths: []string{""}, kafka: "[2 1]", ours: "[1 2]", steps: []string{"replicas after the cancellation"},
		reason: "Chronik restores the order that the replicas had before the cancelled move. Kafka keeps the order of the last target."},
	{keys: []int16{61}, paths: []string{"Topics.Partitions.ErrorMessage"}, ours: "text", steps: []string{"no such", "partition -1", "moved away"},
		reason: "Chronik says why; Kafka leaves the message null."},
	{keys: []int16{32}, paths: []string{"Resources.ErrorMessage"}, ours: "text", steps: []string{"no such topic"},
		reason: "Chronik says why; Kafka leaves the message empty."},
	{keys: []int16{0}, paths: []string{"Topics.Partitions.ErrorCode", "Topics.Partitions.BaseOffset",
		"Topics.Partitions.LogStartOffset"}, steps: []string{"unknown producer in the middle"},
		reason: "Chronik takes such a batch when it is sent again. Kafka loses the producer's first batch if that comes later (KAFKA-15591)."},
	{keys: []int16{0}, paths: []string{"Topics.Partitions.LogAppendTime"}, kafka: "about now", ours: "-1",
		reason: "Kafka answers a duplicate with its time although the topic has CreateTime, for which the protocol asks for -1."},
	{keys: []int16{44}, paths: []string{"Resources.ErrorCode", "Resources.ErrorMessage"}, steps: []string{"an unknown operation"},
		reason: "Chronik answers that the request is invalid (42), Kafka that an unexpected exception occurred (-1)."},
	{keys: []int16{55}, paths: []string{"Nodes.Listeners[CONTROLLER]", "Nodes.Listeners[RAFT]", "Nodes.Listeners.Name"},
		reason: "The listeners of voters have different names."},
	{keys: []int16{55}, paths: []string{"Topics.Partitions.CurrentVoters.ReplicaDirectoryID"}, kafka: "no id",
		reason: "Kafka's voters were set by a static configuration, and have no directory ids then. Chronik's always have them."},
	{keys: []int16{44}, paths: []string{"taken"}, steps: []string{".replication.throttled.replicas"},
		reason: "Kafka ignores empty elements at the end of a list, Chronik refuses them."},
	{keys: []int16{44}, paths: []string{"taken"}, steps: []string{": internal.segment.bytes", ": log.cleaner.io.max.bytes.per.second", "cleanable"},
		reason: "Kafka accepts numbers without a meaning: sizes below 1, and NaN."},
	{keys: []int16{44}, paths: []string{"taken"}, steps: []string{"of a broker, v1: log.cleanup.policy"},
		reason: "Kafka accepts a policy that is named twice on topics, but not on brokers."},
	{keys: []int16{44}, paths: []string{"taken"}, steps: []string{": log.cleaner.dedupe.buffer.size"},
		reason: "Kafka requires more than 1 MiB for each thread of its cleaner. In Chronik a small map only means more passes."},
	{keys: []int16{44}, paths: []string{"taken", "refused"},
		steps:  unknownToKafka,
		reason: "Kafka stores unknown configs for plugins."},
	{keys: []int16{44}, paths: []string{"taken"}, steps: []string{": log.local.retention.ms", ": log.remote.copy.lag.ms"},
		reason: "Kafka refuses defaults above the broker's retention. In Chronik they serve topics with a longer one."},
	{keys: []int16{75}, paths: []string{"Topics.AuthorizedOperations"}, steps: []string{"unknown", "one that is and one that is not", "a bad name"},
		reason: "Chronik lists no allowed operations for a topic that does not exist."},
	{keys: []int16{19, 32}, paths: []string{"Topics.Configs[min.insync.replicas].Source",
		"Resources.Configs[min.insync.replicas].Source", "Resources.Configs[min.insync.replicas].ConfigSynonyms"},
		reason: "Kafka sets it for all brokers by itself, because its eligible leader replicas need it. Chronik always needs a majority."},
	{keys: []int16{32}, paths: []string{"Resources.Configs"}, steps: []string{"all of them"},
		reason: "Kafka sets min.insync.replicas for all brokers, see above."},
	{keys: []int16{32}, paths: brokerConfigs("ReadOnly", "listeners", "max.connections", "max.connections.per.ip"), kafka: false, ours: true,
		reason: "In Chronik these are flags, which can't change while the node runs."},
	{keys: []int16{32}, paths: slices.Concat(brokerConfigs("Value", "advertised.listeners", "listeners", "log.dir", "log.dirs"),
		brokerConfigs("ConfigSynonyms", "listeners", "log.dir", "log.dirs"),
		brokerConfigs("ConfigSynonyms[advertised.listeners].Value", "advertised.listeners"),
		brokerConfigs("Source", "log.dir")), steps: []string{"every one that is here"},
		reason: "The addresses and the directories of brokers differ."},
	{keys: []int16{32}, paths: slices.Concat(brokerConfigs("Value", "max.connections", "max.connections.per.ip"),
		brokerConfigs("ConfigSynonyms[max.connections].Value", "max.connections"),
		brokerConfigs("ConfigSynonyms[max.connections.per.ip].Value", "max.connections.per.ip")), kafka: "2147483647",
		reason: "Chronik has limits by default, Kafka has none."},
	{keys: []int16{32}, paths: slices.Concat(brokerConfigs("Value", "log.retention.check.interval.ms"),
		brokerConfigs("ConfigSynonyms[log.retention.check.interval.ms].Value", "log.retention.check.interval.ms")),
		kafka: "300000", ours: "60000", reason: "Chronik applies retention more often, so that who purges a topic waits for at most a minute instead of five."},
	{keys: []int16{32}, paths: brokerConfigs("ConfigSynonyms.Value", "default.replication.factor"), kafka: "1", ours: "0",
		reason: "Chronik's default is three replicas, or one on each node if there are fewer, which no number expresses."},
	{keys: []int16{32}, paths: []string{"Resources.Configs[follower.replication.throttled.rate]",
		"Resources.Configs[leader.replication.throttled.rate]", "Resources.Configs[replica.alter.log.dirs.io.max.bytes.per.second]"},
		reason: "Kafka lists them only if they are set, Chronik also if they are asked for by name."},
	{keys: []int16{32}, paths: ownBrokerConfigs(),
		reason: "These configs are Chronik's own."},
	{keys: []int16{33}, paths: []string{""}, kafka: "error: no answer", steps: []string{"a topic twice"},
		reason: "Kafka sends no answer, Chronik refuses the request (42)."},
	{keys: []int16{44}, paths: []string{"Resources.ErrorCode", "Resources.ErrorMessage"},
		steps:  []string{"brokers, v0: an unknown name", "brokers, v1: an unknown name"},
		reason: "Kafka stores unknown configs for plugins. Chronik has no plugins, and refuses unknown names (40), which are misspelt most of the time."},
	{keys: []int16{44}, paths: []string{"Resources.ErrorCode", "Resources.ErrorMessage"}, steps: []string{": of another broker"},
		reason: "In Chronik any node accepts changes for every other. A broker of Kafka accepts only its own."},
	{keys: []int16{74}, paths: []string{"ConfigResources"}, steps: []string{": loggers", ": all"},
		reason: "Kafka also lists every broker as a resource with log levels. Chronik has no log levels to change."},

	{keys: []int16{76, 77, 78, 79, 90, 91, 92}, ours: "text",
		paths:  []string{"ErrorMessage", "Groups.ErrorMessage", "Topics.Partitions.ErrorMessage", "Topics.Partitions.AcknowledgeErrorMessage"},
		reason: "Chronik says why; Kafka leaves the message null."},
	{keys: []int16{76}, paths: []string{"Assignment"}, steps: []string{"the epoch before"},
		reason: "The member has missed an answer, so Chronik repeats its assignment."},
	{keys: []int16{76}, paths: []string{"HeartbeatIntervalMillis"}, steps: []string{": an unknown group"},
		reason: "While the partitions of a new group are prepared, its members are told to ask again soon."},
	{keys: []int16{78, 79}, paths: []string{"Topics"}, steps: []string{"sessions, v1: nothing new", "sessions, v2: nothing new", "taken, v2: nothing", ": none"},
		reason: "Chronik answers for each partition that the request names. Kafka may leave out one without news."},
	{keys: []int16{78, 79}, paths: ackCodes, kafka: "42", ours: "121", steps: []string{"never fetched", "partly fetched"},
		reason: "The member does not hold these records. A new leader can't know how far the last one has delivered, so the request may be valid."},
	{keys: []int16{78, 79}, paths: ackCodes, kafka: "3", ours: "6", steps: []string{"at a follower"},
		reason: "Chronik says that another node leads. Kafka says that it does not know the partition."},
	{keys: []int16{79}, paths: []string{"NodeEndpoints", "Topics.Partitions.CurrentLeader.LeaderID"}, steps: []string{"at a follower"},
		reason: "Chronik also names that node."},
	{keys: []int16{78, 79}, paths: []string{"ErrorCode", "AcquisitionLockTimeoutMillis", "Topics"}, steps: []string{": no group"},
		reason: "Chronik refuses an empty group id (42). Kafka opens a session, whose fetches fail with an unknown error."},
	{keys: []int16{78}, paths: []string{"Topics.Partitions.ErrorCode"}, kafka: "-1", ours: "3", steps: []string{"an unknown group"},
		reason: "The partition has no state of the group, which for Kafka is an unexpected exception."},
	{keys: []int16{79}, paths: []string{"OwnHeaders"}, steps: []string{"with copies"},
		reason: "The copy in a dead letter keeps the record's headers, without which a job may be useless. Kafka drops them."},
	{keys: []int16{90}, paths: []string{"Groups.Topics.Partitions.StartOffset", "Groups.Topics.Partitions.Lag"},
		kafka: "-1", ours: "0", steps: []string{"before the first fetch"},
		reason: "Chronik sets the start when a member subscribes, and Kafka at its first fetch."},
	{keys: []int16{90}, paths: []string{"Groups.Topics.Partitions.StartOffset"}, kafka: "0", ours: "1", steps: []string{"all topics", "one topic"},
		reason: "Kafka shows the start from before the last acknowledgement."},
	{keys: []int16{91}, paths: []string{"Groups.Topics.Partitions.Lag"}, kafka: "-95", ours: "0",
		reason: "Kafka's lag is negative if the start is beyond the end."},
}

// ackCodes are the outcomes of acknowledgements in ShareFetch and in ShareAcknowledge.
var ackCodes = []string{"Topics.Partitions.AcknowledgeErrorCode", "Topics.Partitions.ErrorCode"}

// brokerConfigs returns the paths of a field of several configs.
func brokerConfigs(field string, names ...string) []string {
	var out []string
	for _, name := range names {
		out = append(out, "Resources.Configs["+name+"]."+field)
	}
	return out
}

// ownBrokerConfigs returns the paths of the broker configs that Kafka lacks.
func ownBrokerConfigs() []string {
	var paths []string
	for _, d := range config.Brokers.Defs() {
		if d.ChronikOnly && isCompared(d) {
			paths = append(paths, "Resources.Configs["+d.Name+"]")
		}
	}
	return paths
}
