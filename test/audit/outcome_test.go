package audit

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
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

	c.expect("DeleteTopics", audit.Failed, "api=DeleteTopics error=REQUEST_TIMED_OUT", func() error {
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
