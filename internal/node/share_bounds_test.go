package node

import (
	"math"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// openWithUnknown opens a session with partitions of a topic that does not exist.
func (w *worker) openWithUnknown(group string, partitions int32) {
	topic := kmsg.ShareFetchRequestTopic{TopicID: [16]byte{9}}
	for p := range partitions {
		topic.Partitions = append(topic.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p})
	}
	w.write(&kmsg.ShareFetchRequest{GroupID: &group, MemberID: &w.id, Topics: []kmsg.ShareFetchRequestTopic{topic}})
	w.read(&kmsg.ShareFetchResponse{})
}

func TestShareSessionsOfOneConnectionLeaveRoomForOthers(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.subscribe()
	j.send(1)
	hostile := j.worker(j.nodes[0], "hostile")
	for i := range 10 {
		hostile.openWithUnknown("other-"+strconv.Itoa(i), 50_000)
	}
	j.want("a member of another group", j.worker(j.nodes[0], "w").fetch(1), "[0-0#1]")
}

func TestARejectedShareSessionIsToldToRetryOnceAnotherHasEnded(t *testing.T) {
	oneSession := func(c *config.Node) {
		quickShares(c)
		c.Kafka[config.ShareMaxSessions] = "1"
	}
	j := startJobs(t, newTestCluster(t, 1, oneSession), 1)
	first := j.worker(j.nodes[0], "first")
	first.openWithUnknown("g", 1)

	second := j.worker(j.nodes[0], "second")
	second.write(&kmsg.ShareFetchRequest{GroupID: new("g"), MemberID: &second.id, MaxWaitMillis: math.MaxInt32})
	node := j.nodes[0].core.Load()
	p, _ := node.partitions.Lookup("jobs", 0)
	j.await("the limit", share.SessionLimit, func() any { return node.broker.Shares().Limit(p, "g") })

	closed := time.Now()
	first.conn.Close()
	var resp kmsg.ShareFetchResponse
	second.read(&resp)
	j.want("the error", resp.ErrorCode, kerr.ShareSessionLimitReached.Code)
	if waited := time.Since(closed); waited > 10*time.Second {
		t.Errorf("the rejection came %v after the session had ended", waited)
	}
}

// Each request has about 60 bytes, and its client reads no answer.
func TestShareFetchesOfALargeSessionTakeBoundedMemory(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.subscribe()
	j.send(1)
	w := j.worker(j.nodes[0], "w")
	j.want("a record", w.fetch(1), "[0-0#1]")
	w.openWithUnknown("other", 49_000)
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc >> 20)
	}
	const requests = 24
	before := heap()
	for i := range int32(requests) {
		w.write(&kmsg.ShareFetchRequest{GroupID: new("other"), MemberID: &w.id, ShareSessionEpoch: i + 1})
	}
	// The release of the record shows that the node has read all requests before this one.
	w.write(&kmsg.ShareAcknowledgeRequest{GroupID: new("g"), MemberID: &w.id, ShareSessionEpoch: -1})
	next := j.worker(j.nodes[0], "next")
	next.wait = 20_000
	next.fetch(1)
	if grown := heap() - before; grown > 64 {
		t.Errorf("%d requests without partitions hold %d MiB", requests, grown)
	}
	w.conn.Close()
}

func resetOf(group string, times int) *kmsg.AlterShareGroupOffsetsRequest {
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
		{Topic: "jobs", Partitions: make([]kmsg.AlterShareGroupOffsetsRequestTopicPartition, times)}}}
}

// Each mention takes 13 bytes of the request, and each operation in the log has the group's id.
func TestShareResetThatRepeatsAPartitionIsWrittenOnce(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.subscribe()
	p, _ := j.nodes[0].core.Load().partitions.Lookup("jobs", 0)
	entries := func() (n uint64) {
		p.Shares().Read(func(_ *share.State, index uint64) { n = index })
		return n
	}
	before := entries()
	j.want("the reset", answerOf(j, resetOf("other", 1000)).Topics[0].Partitions[999].ErrorCode, 0)
	if n := entries() - before; n > 2 {
		t.Fatalf("the request has added %d entries to the partition's log", n)
	}
}

func TestShareGroupsHaveShortIDs(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.subscribe()
	id := strings.Repeat("x", share.MaxID)
	j.want("errors", []any{answerOf(j, resetOf(id, 1)).ErrorCode, answerOf(j, resetOf(id+"x", 1)).ErrorCode}, "[0 24]")
}
