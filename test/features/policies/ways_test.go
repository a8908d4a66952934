package policies

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// strict uses up its partition budget with its two topics, so that no further topic fits. payments.inherits depends on
// the brokers' default retention.
const strict = `
policies:
  - prefix: payments.
    owner: team-payments
    name_pattern: 'payments\.[a-z.-]+'
    min_replication_factor: 3
    max_partitions: 2
    max_bytes: 3GiB
    bounds: {retention.ms: {max: 30d}}
    defaults: {retention.bytes: 1GiB}
    protect: [deletion, truncation, retention, cleanup_policy]
    exempt: ['.*-repartition']
topics:
  - {name: payments.cards, partitions: 1, replicas: 3, configs: {retention.ms: 30d, retention.bytes: 1GiB}}
  - {name: payments.inherits, partitions: 1, replicas: 3, configs: {retention.bytes: 1GiB}}
`

const cards = "payments.cards"

// A way is an attempt to break the policy. It returns the message of the rejection.
type way struct {
	name string
	try  func(c *cluster) (string, error)
	// rule is part of the message. It is empty if Kafka's protocol has no field for one.
	rule string
}

// violation returns the text of an error if it is a policy violation.
func violation(err error) (string, error) {
	if !errors.Is(err, kerr.PolicyViolation) {
		return "", fmt.Errorf("got %v, want POLICY_VIOLATION", err)
	}
	return err.Error(), nil
}

// dryAndReal sends a dry run and then the request itself, which must get the same violation.
func dryAndReal(send func(c *cluster, dry bool) error) func(*cluster) (string, error) {
	return func(c *cluster) (string, error) {
		dry := send(c, true)
		real := send(c, false)
		if fmt.Sprint(dry) != fmt.Sprint(real) {
			return "", fmt.Errorf("the dry run got %v, and the request %v", dry, real)
		}
		return violation(real)
	}
}

// create asks for a topic. Each config has the form NAME=VALUE.
func create(topic kmsg.CreateTopicsRequestTopic, configs ...string) func(*cluster) (string, error) {
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	return dryAndReal(func(c *cluster, dry bool) error {
		req := kmsg.CreateTopicsRequest{ValidateOnly: dry, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
		resp, err := req.RequestWith(c.t.Context(), c.member)
		if err != nil {
			return err
		}
		return client.ResponseError(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
	})
}

func newTopic(name string, partitions int32, replicas int16) kmsg.CreateTopicsRequestTopic {
	return kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: replicas}
}

// alter changes one config. Only a super user may change those of brokers.
func alter(kind kmsg.ConfigResourceType, resource string, op kmsg.IncrementalAlterConfigOp, name, value string) func(*cluster) (string, error) {
	return dryAndReal(func(c *cluster, dry bool) error {
		cl := c.member
		if kind == kmsg.ConfigResourceTypeBroker {
			cl = c.admin
		}

		req := kmsg.IncrementalAlterConfigsRequest{ValidateOnly: dry, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kind, ResourceName: resource, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: &value}},
		}}}
		resp, err := req.RequestWith(c.t.Context(), cl)
		if err != nil {
			return err
		}
		return client.ResponseError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
	})
}

func alterCards(op kmsg.IncrementalAlterConfigOp, name, value string) func(*cluster) (string, error) {
	return alter(kmsg.ConfigResourceTypeTopic, cards, op, name, value)
}

func replaceConfigs(c *cluster, dry bool) error {
	req := kmsg.AlterConfigsRequest{ValidateOnly: dry, Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: cards,
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.bytes", Value: new("1073741824")}},
	}}}
	resp, err := req.RequestWith(c.t.Context(), c.member)
	if err != nil {
		return err
	}
	return client.ResponseError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}

func addPartitions(c *cluster, dry bool) error {
	req := kmsg.CreatePartitionsRequest{ValidateOnly: dry, TimeoutMillis: 60_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: cards, Count: 2}}}
	resp, err := req.RequestWith(c.t.Context(), c.member)
	if err != nil {
		return err
	}
	return client.ResponseError(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
}

func createAutomatically(c *cluster) (string, error) {
	req := kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("payments.auto")}}}
	resp, err := req.RequestWith(c.t.Context(), c.member)
	if err != nil {
		return "", err
	}
	return violation(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

func deleteTopic(byID bool) func(*cluster) (string, error) {
	return func(c *cluster) (string, error) {
		topic := kmsg.DeleteTopicsRequestTopic{Topic: new(cards)}
		if byID {
			listed, err := c.asAdmin().ListTopics(c.t.Context(), cards)
			check(c.t, err)
			topic = kmsg.DeleteTopicsRequestTopic{TopicID: listed[cards].ID}
		}

		req := kmsg.DeleteTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.DeleteTopicsRequestTopic{topic}}
		resp, err := req.RequestWith(c.t.Context(), c.member)
		if err != nil {
			return "", err
		}
		return violation(client.ResponseError(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage))
	}
}

// truncateOnEachNode asks the partition's leader, and the nodes that would forward the request.
func truncateOnEachNode(c *cluster) (text string, err error) {
	for _, n := range c.nodes {
		req := kmsg.DeleteRecordsRequest{TimeoutMillis: 60_000, Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: cards, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}},
		}}}
		resp, err := req.RequestWith(c.t.Context(), c.member.Broker(int(n.ID())))
		if err != nil {
			return "", err
		}
		if _, err := violation(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)); err != nil {
			return "", fmt.Errorf("node %d: %w", n.ID(), err)
		}
	}
	return "", nil
}

func dropReplicas(c *cluster) (string, error) {
	var moves kadm.AlterPartitionAssignmentsReq
	moves.Assign(cards, 0, []int32{1})
	results, err := c.asAdmin().AlterPartitionAssignments(c.t.Context(), moves)
	return violation(cmp.Or(err, client.Refusal(results[cards][0].Err, results[cards][0].ErrMessage)))
}

func writeOverHTTP(c *cluster) (string, error) {
	status, text := c.web("POST", c.nodes[1].HTTPAddr()+"/topics/payments.web/records", "text/plain", "v")
	if status != http.StatusForbidden {
		return "", fmt.Errorf("status %d: %s", status, text)
	}
	return text, nil
}

func createInTheConsole(c *cluster) (string, error) {
	_, text := c.post("/topics", url.Values{"name": {"payments.console"}})
	return text, nil
}

func previewInTheConsole(path string) func(*cluster) (string, error) {
	return func(c *cluster) (string, error) { return c.page(path), nil }
}

func command(line string) func(*cluster) (string, error) {
	return func(c *cluster) (string, error) {
		text, err := c.asMember(strings.Fields(line)...)
		if err == nil {
			return "", errors.New("the command has succeeded")
		}
		return text, nil
	}
}

// joinStreamsGroup asks the coordinator to create a topology's internal topic (KIP-1071).
func joinStreamsGroup(c *cluster) (text string, err error) {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group = "payments.app"
	req.MemberID = "member"
	req.RebalanceTimeoutMillis = 60_000
	req.ProcessID = new("process")
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{
		SubtopologyID: "0", SourceTopics: []string{cards}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "payments.app-store-changelog"}},
	}}}

	poll.NoError(c.t, bound, func() error {
		found := c.asAdmin().FindGroupCoordinators(c.t.Context(), req.Group)[req.Group]
		if found.Err != nil {
			return found.Err
		}
		resp, err := req.RequestWith(c.t.Context(), c.member.Broker(int(found.NodeID))) // franz-go does not route this request.
		if err != nil {
			return err
		}
		if text = fmt.Sprint(resp.Status); !strings.Contains(text, "violate") {
			return fmt.Errorf("status %s, error %v", text, client.ResponseError(resp.ErrorCode, resp.ErrorMessage))
		}
		return nil
	})
	return text, nil
}

// rejectAJob makes the cluster create a dead-letter topic.
func rejectAJob(c *cluster) (text string, err error) {
	const group = "payments.workers"
	_, err = c.asMember("config", "alter", "group:"+group, "--set", "share.auto.offset.reset=earliest", "--set", config.DeadLetterTopic+"=payments.dlq")
	check(c.t, err)

	at := c.nodes[0].HTTPAddr() + "/groups/" + group
	_, jobs := c.web("POST", at+"/take?wait=30s&topic="+cards, "", "")
	receipt := regexp.MustCompile(`"receipt":\s*("[^"]+")`).FindStringSubmatch(jobs)
	if receipt == nil {
		return "", fmt.Errorf("no job: %s", jobs)
	}
	c.web("POST", at+"/reject", "application/json", "["+receipt[1]+"]")

	poll.NoError(c.t, bound, func() error {
		if text, _ = c.chronik("cluster", "status"); !strings.Contains(text, "violate") {
			return fmt.Errorf("the status does not say why the dead letter waits:\n%s", text)
		}
		return nil
	})
	return text, nil
}

func ways() []way {
	const set, unset, add, subtract = kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete,
		kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract
	const brokers = kmsg.ConfigResourceTypeBroker
	assigned := newTopic("payments.a", -1, -1)
	assigned.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}}

	return []way{
		{"a name", create(newTopic("payments.UPPER", 1, 3)), "name_pattern"},
		{"one replica", create(newTopic("payments.a", 1, 1)), "min_replication_factor"},
		{"a manual assignment", create(assigned), "min_replication_factor"},
		{"10,000 partitions", create(newTopic("payments.a", 10_000, 3)), "the budget is 2 partitions, 2 are in use, and the request adds 10000"},
		{"an unlimited retention", create(newTopic("payments.a", 1, 3), "retention.ms=-1"), "retention.ms must be at most 30d, not unlimited"},
		{"no cleanup policy", create(newTopic("payments.a", 1, 3), "cleanup.policy="), "cleanup.policy lacks delete"},
		{"a repartition topic of Streams", create(newTopic("payments.app-x-repartition", 1, -1), "retention.ms=-1"), "max_partitions"},
		{"an internal topic of Connect", create(newTopic("payments.connect-offsets", 25, 3), "cleanup.policy=compact"), "bounds"},
		{"the topics of a streams group", joinStreamsGroup, "max_partitions"},
		{"automatic creation", createAutomatically, ""},
		{"the HTTP gateway", writeOverHTTP, "max_partitions"},
		{"a dead-letter topic", rejectAJob, "max_partitions"},
		{"the console's form", createInTheConsole, "max_partitions"},
		{"added partitions", dryAndReal(addPartitions), "max_partitions"},

		{"a longer retention", alterCards(set, "retention.ms", "2592000001"), "and is 30d today"},
		{"a shorter retention", alterCards(set, "retention.ms", "1000"), "protected from a reduction to 1s"},
		{"more bytes", alterCards(set, "retention.bytes", "2147483649"), "is 3GiB, 2GiB are in use"},
		{"no limit", alterCards(set, "retention.bytes", "-1"), "max_bytes"},
		{"an unset retention", alterCards(unset, "retention.ms", ""), "protected from a reduction to 7d"},
		{"replaced configs", dryAndReal(replaceConfigs), "protected from a reduction to 7d"},
		{"an appended cleanup policy", alterCards(add, "cleanup.policy", "compact"), "protected from a change to compact,delete"},
		{"a subtracted cleanup policy", alterCards(subtract, "cleanup.policy", "delete"), "cleanup.policy lacks delete"},
		{"a queue that keeps its jobs", alter(kmsg.ConfigResourceTypeGroupConfig, "payments.g", set, config.ShareKeep, cards+":90d"), config.ShareKeep},
		{"the cluster's default", alter(brokers, "", set, "log.retention.ms", "-1"), "payments.inherits"},
		{"one node's default", alter(brokers, "2", set, "log.retention.ms", "1000"), "payments.inherits"},
		{"a reassignment", dropReplicas, "min_replication_factor"},

		{"deletion by name", deleteTopic(false), "protected from deletion"},
		{"deletion by id", deleteTopic(true), "protected from deletion"},
		{"a dry run of topic delete", command("topic delete " + cards + " --execute=false"), "protected from deletion"},
		{"deletion in the console", previewInTheConsole("/topic/delete?name=" + cards), "protected from deletion"},
		{"truncation", truncateOnEachNode, ""},
		{"topic trim", command("topic trim " + cards + " --before end --execute"), "protected from truncation"},
		{"truncation in the console", previewInTheConsole("/topic/trim?before=end&name=" + cards), "protected from truncation"},
	}
}

func TestNoWayInBreaksAPolicy(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	c.apply(strict)
	c.write(cards)
	topics := regexp.MustCompile(`(?s)\ntopics:.*\ngroups:`)
	before := topics.FindString(c.must("export"))
	contains(t, before, cards, "replicas: 3", "retention.bytes: 1GiB")

	for _, w := range ways() {
		t.Run(w.name, func(t *testing.T) {
			c := *c
			c.t = t
			text, err := w.try(&c)
			check(t, err)
			if w.rule != "" {
				contains(t, text, w.rule, "team-payments")
			}
		})
	}

	if after := topics.FindString(c.must("export")); after != before {
		t.Errorf("the topics have changed from %s to %s", before, after)
	}
	contains(t, c.must("consume "+cards+" --from start --until end"), "v")
}

func TestConcurrentRequestsOnAllNodesStayWithinTheBudgets(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	c.must("policy set payments. --max-partitions 5")
	c.must("policy set payments.a --max-partitions 100")

	var requests sync.WaitGroup
	var created atomic.Int32
	for i := range 30 {
		requests.Go(func() {
			topic := newTopic(fmt.Sprintf("payments.%c%d", 'a'+i%2, i), 1, 1)
			req := kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
			cl := c.connect(kgo.SeedBrokers(c.nodes[i%3].KafkaAddr()))
			resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
			switch {
			case err != nil:
				t.Error(err)
			case resp.Topics[0].ErrorCode == 0:
				created.Add(1)
			case resp.Topics[0].ErrorCode != kerr.PolicyViolation.Code:
				t.Error(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
			}
		})
	}
	requests.Wait()

	if created.Load() != 5 {
		t.Errorf("%d topics were created, want 5", created.Load())
	}
}

func TestRemovingKeptJobsRespectsAProtectedRetention(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("topic create payments.cards -p 1 -c retention.ms=1d")
	c.must("policy set payments. --protect retention,truncation,deletion")
	_, err := c.asMember("config", "alter", "group:payments.g", "--set", config.ShareKeep+"="+cards+":20d")
	check(t, err)

	_, err = alter(kmsg.ConfigResourceTypeGroupConfig, "payments.g", kmsg.IncrementalAlterConfigOpDelete, config.ShareKeep, "")(c)
	check(t, err)
}

// A bound that the default satisfies must not make records disappear sooner than without the policy.
func TestABoundDoesNotShortenTheRetentionThatTheBrokersGive(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must(fmt.Sprintf("config alter broker:%d --set log.retention.ms=30d", c.nodes[0].ID()))
	c.must("policy set payments. --max retention.ms=90d")
	c.must("topic create ungoverned -p 1")
	c.must("topic create payments.cards -p 1")

	if with, without := c.effectiveConfig(cards, "retention.ms"), c.effectiveConfig("ungoverned", "retention.ms"); with != without {
		t.Errorf("retention.ms is %s under a maximum of 90 days, and %s without a policy", with, without)
	}
}

// The topic keeps all records for 30 days, so a hold of one day keeps nothing more, and its removal loses nothing.
func TestKeptJobsWithinTheTopicsRetentionCanBeReleased(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("topic create payments.cards -p 1 -c retention.ms=30d")
	c.must("policy set payments. --protect retention")
	c.must("config alter group:payments.g --set " + config.ShareKeep + "=" + cards + ":1d")
	c.must("config alter group:payments.g --unset " + config.ShareKeep + " --execute")
}

func TestThePlanOfAnUnsetShowsThePolicysDefault(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.apply("policies: [{prefix: payments., defaults: {retention.ms: 2h}}]")
	c.must("topic create payments.cards -p 1 -c retention.ms=30d")

	plan, _ := c.chronik("topic", "alter", "payments.cards", "--unset", "retention.ms")
	contains(t, plan, "retention.ms 30d 2h")
}
