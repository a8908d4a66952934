package audit

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// What the file has at any moment is all that a killed process leaves.
func TestRecordsAreNotGoneBeforeTheirEntryIsWritten(t *testing.T) {
	c := start(t, 3)
	ctx, m := t.Context(), c.nodes[0]
	c.createOn(1, "healthy")
	check(t, m.client.ProduceSync(ctx, &kgo.Record{Topic: "healthy"}, &kgo.Record{Topic: "healthy"}).FirstErr())
	create := &kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: "stuck", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 3}}},
	}}}
	check(t, ask(c, m, create, func(r *kmsg.CreateTopicsResponse) int16 { return r.Topics[0].ErrorCode }))
	check(t, m.client.ProduceSync(ctx, &kgo.Record{Topic: "stuck"}).FirstErr())

	conn := c.connect(m.endpoint).SeedBrokers()[0]
	_, err := conn.Request(ctx, &kmsg.DeleteRecordsRequest{}) // This authenticates the connection.
	check(t, err)
	c.newEntries()
	check(t, c.nodes[2].Kill())

	all := []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}
	var request sync.WaitGroup
	defer request.Wait()
	request.Go(func() {
		_, _ = conn.Request(ctx, &kmsg.DeleteRecordsRequest{TimeoutMillis: 3000, Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: "healthy", Partitions: all}, {Topic: "stuck", Partitions: all},
		}})
	})

	poll.NoError(t, bound, func() error {
		starts, err := m.admin.ListStartOffsets(ctx, "healthy")
		if err == nil && starts["healthy"][0].Offset != 2 {
			return fmt.Errorf("the log starts at %v", starts)
		}
		return err
	})
	gone := time.Now()
	if !anyEntry(c.newEntries(), audit.Requested, "api=DeleteRecords topic=healthy new=0:-1 by=User:ann") {
		request.Wait()
		t.Errorf("the records were gone, and for %v no audit log said who deleted them", time.Since(gone))
	}
}

// Without a quorum the request times out, but its change may be in the leader's log, and be committed later.
func TestARequestThatTimesOutIsLogged(t *testing.T) {
	c := start(t, 2)
	m, topic := c.nodes[0], c.newTopic()
	conn := m.client.SeedBrokers()[0]
	_, err := conn.Request(t.Context(), &kmsg.DeleteTopicsRequest{}) // This authenticates the connection.
	check(t, err)
	check(t, c.nodes[1].Kill())

	c.expect("DeleteTopics", audit.Failed, "api=DeleteTopics error=REQUEST_TIMED_OUT topics="+topic, func() error {
		_, err := conn.Request(t.Context(), &kmsg.DeleteTopicsRequest{TimeoutMillis: 100, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}})
		return err
	})
}

// A node that does not coordinate a group rejects its requests without trying them.
func TestARejectedRequestDoesNotFillTheAuditLog(t *testing.T) {
	c := start(t, 2)
	topic, group := c.newTopic(), strings.Repeat("g", 1000)
	poll.NoError(t, bound, func() error { return c.nodes[0].commit(t.Context(), "billing", topic, 1) })

	req := &kmsg.LeaveGroupRequest{Version: 5, Group: group}
	for i := range 10_000 {
		req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{MemberID: strconv.Itoa(i)})
	}
	sent := len(req.AppendTo(nil))

	for _, m := range c.nodes {
		resp, err := req.RequestWith(t.Context(), c.connect(m.KafkaAddr()).SeedBrokers()[0])
		check(t, err)
		file, err := os.Stat(m.cfg.AuditLog)
		check(t, err)
		if file.Size() > int64(sent) {
			t.Errorf("node %d has rejected a request of %d bytes (%v), and its audit log has %d bytes",
				m.ID(), sent, kerr.ErrorForCode(resp.ErrorCode), file.Size())
		}
	}
}

func TestARejectedCommandIsLoggedWithItsError(t *testing.T) {
	c := start(t, 1)
	m := c.nodes[0]
	for tag, command := range map[uint32]any{
		adminapi.LinksTag:  adminapi.LinkCommand{Verb: "promote", Name: "misspelled", Execute: true, Force: true},
		adminapi.BucketTag: adminapi.BucketCommand{Restore: "misspelled"},
	} {
		err := c.command(m, tag, command)
		entries := c.newEntries()
		if err == nil || len(entries) != 2 || entries[1]["msg"] != string(audit.Failed) || entries[1]["error"] != err.Error() {
			t.Errorf("the command has failed with %q, and the log has %v", err, entries)
		}
	}
}

// A trim that times out can still take effect.
func TestARepeatedTrimThatTimesOutIsLoggedWithItsOffset(t *testing.T) {
	c := start(t, 1)
	ctx, m, topic := t.Context(), c.nodes[0], c.newTopic()
	var records []*kgo.Record
	for range 5000 {
		records = append(records, &kgo.Record{Topic: topic})
	}
	check(t, m.client.ProduceSync(ctx, records...).FirstErr())
	for range audit.Unmerged {
		check(t, c.trim(m, topic, 1))
	}

	// Other writers keep the partition busy, so that a trim takes longer than its client allows.
	var offset int64
	for offset = 2; ; offset++ {
		if offset == 300 {
			t.Skip("no trim has timed out")
		}
		for range 4 {
			m.client.Produce(ctx, &kgo.Record{Topic: topic, Value: make([]byte, 500_000)}, nil)
		}
		req := &kmsg.DeleteRecordsRequest{TimeoutMillis: 1, Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}},
		}}
		err := ask(c, m, req, func(r *kmsg.DeleteRecordsResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
		if err == kerr.RequestTimedOut {
			break
		}
		check(t, err)
	}

	poll.NoError(t, bound, func() error {
		starts, err := m.admin.ListStartOffsets(ctx, topic)
		if err == nil && starts[topic][0].Offset != offset {
			return fmt.Errorf("the log starts at %v", starts)
		}
		return err
	})
	c.stop(m.Node)

	entries := c.newEntries()
	if !slices.ContainsFunc(entries, func(e entry) bool { return e.has(fmt.Sprintf("topic=%s new=0:%d", topic, offset)) }) {
		t.Errorf("the records before offset %d are gone, and after a clean stop no entry says so: %v", offset, entries)
	}
}

// The manual promises every rewind, and says that a request may have taken effect after a timeout or a leader change.
func TestARewindWithAnUnknownOutcomeIsLogged(t *testing.T) {
	c := start(t, 2)
	ctx, topic := t.Context(), c.newTopic()
	poll.NoError(t, bound, func() error { return c.nodes[0].commit(ctx, "billing", topic, 8) })
	direct := kadm.NewClient(c.connect(c.nodes[0].KafkaAddr()))
	id := direct.FindGroupCoordinators(ctx, "billing")["billing"].NodeID
	m, other := c.nodes[id-1], c.nodes[2-id]

	tid := topicID(t, m, topic)
	commit := func(offset int64) error {
		req := &kmsg.OffsetCommitRequest{Group: "billing", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: topic, TopicID: tid, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
		}}}
		return ask(c, m, req, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	}
	for range audit.Unmerged {
		check(t, commit(9))
	}
	c.newEntries()
	check(t, other.Kill())
	outcome := commit(0)
	check(t, m.Kill())

	if entries := c.newEntries(); !slices.ContainsFunc(entries, func(e entry) bool { return e.has("topic=" + topic + " new=0:0") }) {
		t.Errorf("the rewind has ended with %v, and no entry has its topic or offset: %v", outcome, entries)
	}
}

func topicID(t *testing.T, m *member, topic string) [16]byte {
	topics, err := m.admin.ListTopics(t.Context(), topic)
	check(t, err)
	return topics[topic].ID
}

func TestARejectionByAPolicyNamesTheTopicAndTheRule(t *testing.T) {
	c := start(t, 1)
	m, topic := c.nodes[0], c.newTopic()
	protected := policy.Policy{Prefix: topic, Protect: []policy.Protection{policy.Deletion, policy.Truncation}}
	check(t, c.command(m, adminapi.PoliciesTag, adminapi.PolicyCommand{Policy: protected}))

	for fields, do := range map[string]func() error{
		"api=DeleteRecords new=0:5 topic=": func() error { return c.trim(m, topic, 5) },
		"api=DeleteTopics topics=":         func() error { return firstError(m.admin.DeleteTopics(t.Context(), topic)) },
	} {
		c.newEntries()
		err := do()
		entries := c.newEntries()
		named := slices.ContainsFunc(entries, func(e entry) bool {
			return e.has(fields+topic+" error=POLICY_VIOLATION by=User:ann") && strings.Contains(fmt.Sprint(e["reason"]), "rule protect")
		})
		if !named {
			t.Errorf("the request has ended with %v, and the log has %v", err, entries)
		}
	}
}

func TestTrimmingAnEmptyPartitionDeletesNothing(t *testing.T) {
	c := start(t, 1)
	c.createOn(1, "empty")
	c.expectNone("trimming an empty partition", func() error { return c.trim(c.nodes[0], "empty", -1) })
}
