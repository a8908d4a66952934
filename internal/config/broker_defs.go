package config

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Broker configs that Kafka does not have: the rate and interval of background scrubbing, which
// detects corruption in stored data.
const (
	ScrubRate     = "log.scrub.bytes.per.second"
	ScrubInterval = "log.scrub.interval.ms"
)

// CatchUpRate limits what a node sends to replicas that catch up. Kafka does not have it.
const CatchUpRate = "replica.catchup.bytes.per.second"

// Broker configs of the replication throttle (KIP-73).
const (
	LeaderThrottledRate   = "leader.replication.throttled.rate"
	FollowerThrottledRate = "follower.replication.throttled.rate"
)

// FetchMaxBytes is the broker config that limits a Fetch response (KIP-541).
const FetchMaxBytes = "fetch.max.bytes"

// Broker configs of idempotent producers, as Kafka names them.
const (
	ProducerExpiry      = "producer.id.expiration.ms"
	ProducerExpiryCheck = "producer.id.expiration.check.interval.ms"
)

// RetentionCheck is the broker config that says how often retention is applied.
const RetentionCheck = "log.retention.check.interval.ms"

// Broker configs of the log cleaner, as Kafka names them.
const (
	CleanerRate      = "log.cleaner.io.max.bytes.per.second"
	CleanerMapBytes  = "log.cleaner.dedupe.buffer.size"
	CleanerStepBytes = "log.cleaner.io.buffer.size"
	CleanerBackoff   = "log.cleaner.backoff.ms"
)

// Brokers is the table of broker configs: the defaults of topic configs, under Kafka's names for brokers, and the
// broker's own. A change of a config that is not ReadOnly takes effect at once. Inert configs can be changed where
// Kafka allows it, so that its tools work, and change nothing.
var Brokers = widen(newTable("broker", brokerDefs()))

// ReplicaSelector is the broker config that says which replica consumers read from. Its values are
// the names of Kafka's own classes (KIP-392).
const (
	ReplicaSelector   = "replica.selector.class"
	RackAwareSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
	LeaderSelector    = "org.apache.kafka.common.replica.LeaderSelector"
)

// brokerDefs returns all broker configs. A broker config that gives a topic config its default has
// that config's type, limits, default and other properties.
func brokerDefs() []*Def {
	defs := slices.Concat(brokerOwnDefs(), groupBrokerDefs(), accessDefs(), oauthDefs(), kerberosDefs(), oidcDefs(), balanceDefs(), remoteDefs())
	for _, t := range topicDefs() {
		for i, s := range t.Synonyms {
			d := *t
			d.Name = s.Name
			d.Synonyms = nil
			d.Internal = false
			d.Mirroring = NotMirrored
			if t.Name == LeaderRacks {
				d.ForAll = true // Nodes that disagreed would hand leaderships back and forth.
				d.Extra = false
				d.ChronikOnly = true
			}
			if t.Name == "retention.ms" {
				d.check = unlimitedOrSome
				d.Min, _ = limits(d.Type)
			}
			for _, next := range t.Synonyms[i+1:] {
				d.fallbacks = append(d.fallbacks, next.Name)
			}
			d.Doc = fmt.Sprintf("The default of the topic config %s. %s", t.Name, t.Doc)
			if i > 0 {
				d.Doc = fmt.Sprintf("The default of the topic config %s, used when %s is not set.", t.Name, t.Synonyms[i-1].Name)
				d.ReadOnly = true // As in Kafka, only the first synonym can be changed at run time.
			}
			if d.Inert {
				d.Doc = t.Doc
			}
			switch {
			case s.Factor > 1:
				d.Type = Int
				d.Min, d.Max = math.Ceil(t.Min/float64(s.Factor)), maxInt
				if t.Min == -1 {
					d.Min, _ = limits(Int)
				}
				d.setDefault(t.Default, s.Factor)
				// Of several names only the last one has a default; the others are unset.
				if i < len(t.Synonyms)-1 {
					d.Default, d.NullDefault = "", true
				}
			case len(t.Synonyms) > 1 && i < len(t.Synonyms)-1:
				d.Default, d.NullDefault = "", true
			}
			defs = append(defs, &d)
		}
	}
	defs = append(append(defs, inertDefs("broker", defs)...), removedDefs()...)
	kafka := map[string]kafkaDef{}
	for _, k := range kafkaDefs() {
		if k.kind == "broker" {
			kafka[k.Name] = k
		}
	}
	for _, d := range defs {
		if k, ok := kafka[d.Name]; ok && d.lenient() {
			d.ReadOnly, d.Min, d.Max, d.OneOf = !k.dynamic, k.Min, k.Max, k.OneOf
		}
	}
	return defs
}

// lenient reports whether a broker config accepts every value that Kafka accepts, because it has no
// effect, or had none in an earlier release. A value that is invalid for the topic config is ignored.
func (d *Def) lenient() bool { return d.Inert || strings.HasPrefix(d.Name, "log.flush.") }

// unlimitedOrSome refuses a retention of 0, which deletes all records at once: a topic may have it,
// but it must not be the default of all topics.
var unlimitedOrSome = &rule{accepts: "negative, for no limit, or at least 1", holds: func(value string) bool {
	n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	return err != nil || n != 0
}}

func (d *Def) setDefault(topicDefault string, factor int64) {
	if n, err := strconv.ParseInt(topicDefault, 10, 64); err == nil {
		d.Default = strconv.FormatInt(n/factor, 10)
	}
}

func brokerOwnDefs() []*Def {
	ro := func(name string, t Type, def, doc string) *Def {
		return &Def{Name: name, Type: t, Default: def, Doc: doc, ReadOnly: true}
	}
	ranged := func(d *Def, lo, hi float64) *Def { d.Min, d.Max = lo, hi; return d }
	dynamic := func(d *Def) *Def { d.ReadOnly = false; return d }
	among := func(d *Def, values ...string) *Def { d.OneOf = values; return d }
	anyCase := func(d *Def) *Def { d.anyCase = true; return d }
	inert := func(d *Def) *Def { d.Inert = true; return d }
	null := func(d *Def) *Def { d.NullDefault = true; return d }
	unlisted := func(d *Def) *Def { d.Internal = true; return d }
	onRequest := func(d *Def) *Def { d.OnRequest = true; return d }
	clamped := func(d *Def) *Def { d.clamped = true; return d }
	chronikOnly := func(d *Def) *Def { d.ChronikOnly = true; return d }
	shouldAgree := func(d *Def) *Def { d.Agreement = ShouldAgree; return d }
	describesNode := func(d *Def) *Def { d.Agreement = DescribesNode; return d }

	return []*Def{
		describesNode(null(ro("node.id", Int, "", "This node's id in the cluster (--node-id)."))),
		describesNode(ro("broker.id", Int, "-1", "The older name of node.id.")),
		null(ro("broker.rack", String, "", "The rack or availability zone of this node, for rack-aware replica placement (--rack).")),
		describesNode(null(ro("listeners", List, "", "The listen address for Kafka clients (--kafka-addr)."))),
		describesNode(null(ro("advertised.listeners", List, "", "The address advertised to clients (--advertised-kafka-addr)."))),
		describesNode(ro("log.dir", List, "./data", "The node's data directory (--data-dir).")),
		describesNode(ro("log.dirs", List, "./data", "The node's data directory (--data-dir).")),
		shouldAgree(ro("auto.create.topics.enable", Boolean, "true",
			"Whether to create a missing topic automatically when a client requests it (--auto-create-topics).")),
		shouldAgree(ro("delete.topic.enable", Boolean, "true", "Whether topics may be deleted.")),
		shouldAgree(clamped(ranged(ro("num.partitions", Int, "1", "The default partition count for new topics (--num-partitions)."), 1,
			MaxPartitionsPerTopic))),
		clamped(ranged(ro("default.replication.factor", Int, "0", "The default replication factor for new topics "+
			"(--replication-factor). 0 means three, or one replica on each node if there are fewer nodes."), 0, math.MaxInt16)),
		clamped(ranged(ro("offsets.topic.num.partitions", Int, "50", "The partition count of __consumer_offsets, across which "+
			"consumer groups are distributed. It applies when the first group creates the topic, and can't be "+
			"changed afterwards."), 1, MaxPartitionsPerTopic)),
		ranged(ro("offsets.topic.replication.factor", Short, "3",
			"The replication factor of __consumer_offsets, capped at the number of nodes. 2 counts as 3."), 1, math.MaxInt16),
		clamped(ranged(ro("offsets.topic.segment.bytes", Int, "104857600", "The segment.bytes of __consumer_offsets."), 1<<20, maxInt)),
		ranged(ro("offsets.retention.minutes", Int, "10080",
			"How long the committed offsets of an empty group are retained, in minutes. While this is not set, they "+
				"also stay as long as their topic's records."), 1, maxInt),
		ranged(ro("offsets.retention.check.interval.ms", Long, "600000",
			"How often the group coordinator checks for expired offsets, in milliseconds."), 1, maxLong),
		clamped(ranged(ro("offset.metadata.max.bytes", Int, "4096",
			"The maximum size of the metadata in an offset commit, in bytes."), 0, maxInt)),
		clamped(ranged(ro("group.min.session.timeout.ms", Int, "6000",
			"The minimum session timeout that a group member may request, in milliseconds."), 0, maxInt)),
		clamped(ranged(ro("group.max.session.timeout.ms", Int, "1800000",
			"The maximum session timeout that a group member may request, in milliseconds."), 0, maxInt)),
		clamped(ranged(ro("group.initial.rebalance.delay.ms", Int, "3000", "How long the coordinator delays an empty group's "+
			"first rebalance so that more members can join, in milliseconds."), 0, maxInt)),
		ranged(ro("group.max.size", Int, "2147483647",
			"The maximum number of members in a group that uses the classic protocol."), 1, maxInt),
		ranged(ro("group.consumer.session.timeout.ms", Int, "45000", "How long a consumer group member may go without "+
			"a heartbeat before its partitions are reassigned, in milliseconds."), 1, maxInt),
		ranged(ro("group.consumer.heartbeat.interval.ms", Int, "5000",
			"The heartbeat interval for consumer group members, in milliseconds."), 1, maxInt),
		ranged(ro("group.consumer.max.size", Int, "2147483647",
			"The maximum number of members in a group that uses the consumer protocol (KIP-848)."), 1, maxInt),
		anyCase(among(ro("group.consumer.migration.policy", String, "bidirectional",
			"Which online protocol migrations a group may make: classic to consumer (upgrade), consumer to classic "+
				"(downgrade), both (bidirectional) or neither (disabled)."), "disabled", "upgrade", "downgrade", "bidirectional")),
		among(ro(ConsumerAssignors, List, "uniform,range",
			"The server-side assignors available to consumer groups, by name or by Kafka's class. The first one is the default."),
			"uniform", "range", uniformClass, rangeClass),
		clamped(ranged(ro("transaction.state.log.num.partitions", Int, "50", "The partition count of __transaction_state, "+
			"across which transactional ids are distributed. It applies when the first transactional producer creates "+
			"the topic, and can't be changed afterwards."), 1, MaxPartitionsPerTopic)),
		ranged(ro("transaction.state.log.replication.factor", Short, "3",
			"The replication factor of __transaction_state, capped at the number of nodes. 2 counts as 3."), 1, math.MaxInt16),
		clamped(ranged(ro("transaction.state.log.segment.bytes", Int, "104857600", "The segment.bytes of __transaction_state."),
			1<<20, maxInt)),
		ranged(ro("transaction.max.timeout.ms", Int, "900000", "The maximum transaction timeout that a producer may "+
			"request, in milliseconds. An open transaction blocks read_committed consumers until it ends."), 1, maxInt),
		ranged(ro("transactional.id.expiration.ms", Int, "604800000",
			"How long after its last transaction a transactional id expires, in milliseconds."), 1, maxInt),
		ranged(ro("transaction.remove.expired.transaction.cleanup.interval.ms", Int, "3600000",
			"How often the transaction coordinator checks for expired transactional ids, in milliseconds."), 1, maxInt),
		clamped(ranged(ro("socket.request.max.bytes", Int, strconv.Itoa(defaultMaxFrameBytes),
			"The maximum request size, in bytes (--max-request-bytes)."), leastRequestBytes, mostRequestBytes)),
		ranged(ro("max.connections", Int, strconv.Itoa(defaultMaxConnections),
			"The maximum number of Kafka client connections (--max-connections)."), 1, maxInt),
		ranged(ro("max.connections.per.ip", Int, strconv.Itoa(defaultMaxConnectionsPerAddr),
			"The maximum number of Kafka client connections per IP address (--max-connections-per-addr)."), 1, maxInt),
		chronikOnly(dynamic(ranged(ro(CatchUpRate, Long, "9223372036854775807", "The most that a node sends from its segments to replicas "+
			"that catch up, in bytes per second. Disks need no such limit; set it to leave a part of a narrow network link free. "+
			"A replica catches up only if it exceeds the write rate of its partitions."), 1<<20, maxLong))),
		chronikOnly(dynamic(ranged(ro(ScrubRate, Long, "8388608", "The read rate of background scrubbing, in bytes per second. "+
			"Scrubbing detects disk corruption while other replicas still have intact copies. 0 disables it."), 0, maxLong))),
		chronikOnly(dynamic(ranged(ro(ScrubInterval, Long, "3600000",
			"The minimum interval between the starts of two full scrubs of the disk, in milliseconds."), 0, maxLong))),
		ranged(ro(RetentionCheck, Long, "60000", "How often retention.ms and retention.bytes are enforced, in "+
			"milliseconds. Values below one second are rounded up to it."), 1, maxLong),
		shouldAgree(ro("log.cleaner.enable", Boolean, "true", "Whether this node compacts logs. Without compaction, topics with "+
			"cleanup.policy=compact grow without limit.")),
		inert(ranged(ro("log.cleaner.threads", Int, "1", "Without effect: a node compacts one log at a time."), 0, maxInt)),
		clamped(dynamic(ranged(ro(CleanerRate, Double, "1.7976931348623157E308",
			"The limit on this node's total compaction I/O (reads and writes), in bytes per second. "+
				"A negative value means no limit."), 0, math.MaxFloat64))),
		dynamic(ranged(ro(CleanerMapBytes, Long, strconv.Itoa(DefaultCleanerMemory),
			"The memory for key deduplication during compaction, in bytes. Each key uses up to 32 bytes; "+
				"a log whose keys do not fit takes several passes. The default is reduced if --memory-limit requires it."),
			1<<10, maxLong)),
		dynamic(ranged(ro(CleanerStepBytes, Int, "524288", "The approximate number of bytes that compaction reads or "+
			"writes between checks of the throttle log.cleaner.io.max.bytes.per.second."), 0, maxInt)),
		inert(ranged(ro("log.cleaner.io.buffer.load.factor", Double, "0.9",
			"Without effect: the load factor of the deduplication buffer is fixed at 0.75."), 0, 1)),
		dynamic(ranged(ro(CleanerBackoff, Long, "15000",
			"How long compaction pauses when there is nothing to compact, in milliseconds."), 0, maxLong)),
		// kafka-reassign-partitions sets the next three configs for its throttles. Its --verify deletes all three,
		// whether they are set or not. Tools take a throttle that is listed for one that is set.
		onRequest(dynamic(ranged(ro(LeaderThrottledRate, Long, longMax, "The outbound replication throttle for replicas that "+
			"are catching up, in bytes per second for this node. It applies to the partitions in each topic's "+
			"leader.replication.throttled.replicas, and never delays acknowledgements."), 0, maxLong))),
		onRequest(dynamic(ranged(ro(FollowerThrottledRate, Long, longMax, "The inbound replication throttle for replicas that "+
			"are catching up, in bytes per second for this node. It applies to the partitions in each topic's "+
			"follower.replication.throttled.replicas, and never delays acknowledgements."), 0, maxLong))),
		onRequest(inert(dynamic(ranged(ro("replica.alter.log.dirs.io.max.bytes.per.second", Long, longMax,
			"Without effect: a node has one data directory."), 0, maxLong)))),
		ranged(ro(FetchMaxBytes, Int, "57671680", "The largest size of the records in a Fetch response, in bytes. A larger "+
			"first batch is still returned. Whatever the value, the limit is at most a quarter of the fetch budget, and at "+
			"most 12 MiB."), 1024, maxInt),
		shouldAgree(dynamic(ranged(ro(ProducerExpiry, Int, "86400000", "How long a partition retains an idempotent producer's "+
			"state after its last batch, in milliseconds. The state deduplicates retries, so this should exceed the "+
			"clients' delivery.timeout.ms."), 1, maxInt))),
		unlisted(ranged(ro(ProducerExpiryCheck, Int, "600000",
			"How often partitions check for expired producer ids, in milliseconds."), 1, maxInt)),
		shouldAgree(null(among(ro(ReplicaSelector, String, "", "Controls follower fetching. With "+RackAwareSelector+
			", the leader redirects a consumer that sets client.rack to an up-to-date replica in that rack; "+
			"otherwise all consumers read from the leader."), RackAwareSelector, LeaderSelector))),
		clamped(ranged(ro("connections.max.idle.ms", Long, strconv.FormatInt(defaultIdleTimeout.Milliseconds(), 10),
			"How long a connection may go without a request before it is closed, in milliseconds (--idle-timeout)."),
			float64(leastIdleTimeout.Milliseconds()), maxLong)),
	}
}
