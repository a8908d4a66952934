package node

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

const longPoll = 300_000 // ms; above bound

func inProxyMode(c *config.Node) { c.ProxyMode = true }

// inBothModes runs a test with the node to which members connect: the only one, or one that
// forwards to the leader.
func inBothModes(t *testing.T, test func(*jobs, *testNode)) {
	t.Run("direct", func(t *testing.T) {
		j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
		test(j, j.nodes[0])
	})
	t.Run("one address", func(t *testing.T) {
		j := startJobs(t, newTestCluster(t, 2, quickShares, steady, inProxyMode), 1)
		poll.NoError(t, bound, func() error { return allLed(j.nodes, "jobs") })
		test(j, j.nodes[1-slices.Index(j.nodes, leaderOf(t, j.nodes, "jobs", 0))])
	})
}

// librdkafka sends such a request to acknowledge, and expects no records.
func TestAShareFetchForNoBytesLocksNothing(t *testing.T) {
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	w := j.worker(j.nodes[0], "a")
	j.send(2)
	j.subscribe()
	j.want("the first record", w.fetch(1), "[0-0#1]")

	w.beginFetchOf(0, 500)
	w.read(new(kmsg.ShareFetchResponse))
	j.want("the second record", w.fetch(1), "[1-1#1]")
}

func TestShareMembersHoldRecordsOneAtATime(t *testing.T) {
	long.TestOrRace(t)
	inBothModes(t, func(j *jobs, n *testNode) {
		a, b := j.worker(n, "a"), j.worker(n, "b")
		j.send(6)
		j.want("before a subscription", a.fetch(3), 3)
		j.subscribe()
		j.want("a", a.fetch(3), "[0-2#1]")
		j.want("b", b.fetch(9), "[3-5#1]")
		j.want("another's record", a.ack(2, 3, share.Accept), 121)
		j.want("all offsets", a.ack(0, math.MaxInt64-1, share.Accept), 121)
		j.want("too few types", a.ack(0, 2, 1, 1), 42)
		j.want("an unknown type", a.ack(0, 0, 9), 42)
		j.want("acks", a.ack(0, 2, share.Accept, share.Renew, share.Reject), 0)
		j.want("twice", a.ack(2, 2, share.Accept), 121)
		j.want("below the start", a.ack(0, 0, share.Release), 0)
		j.want("progress", j.progress(), "[1+4]")

		b.wait = longPoll
		b.beginFetch(9)
		b.beginFetch(9)
		j.want("a poll before another request", b.fetched(), "[]")
		a.conn.Close()
		j.want("after a's connection", b.fetched(), "[1-1#2]")
		b.beginFetch(9)
		j.send(1)
		j.want("a new record", b.fetched(), "[6-6#1]")
		b.epoch += 5
		j.want("a wrong epoch", b.fetch(1), 123)
		b.epoch = -1
		j.want("the last request", b.ack(3, 6, share.Accept), 0)
		b.epoch = 1
		j.want("after it", b.fetch(1), 122)
		j.want("released", j.worker(n, "c").fetch(9), "[1-1#3]")
		j.want("no member id", j.worker(n, "").fetch(1), 42)

		for i := range 65 {
			b.id, b.epoch, b.wait = strconv.Itoa(i), 0, 0
			j.want("refused as one session too many", b.fetch(1) == any(int16(133)), i == 64)
		}
		j.want("another connection", j.worker(n, "d").fetch(1), "[]")
	})
}

func TestShareSessionsOfANodeAreBounded(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares, func(c *config.Node) { c.Kafka[config.ShareMaxSessions] = "2" }), 1)
	j.subscribe()
	a, b, c := j.worker(j.nodes[0], "a"), j.worker(j.nodes[0], "b"), j.worker(j.nodes[0], "c")
	j.want("three sessions", []any{a.fetch(1), b.fetch(1), c.fetch(1)}, "[[] [] 133]")
	j.send(1)
	j.want("an earlier one", a.fetch(1), "[0-0#1]")
	a.conn.Close()
	j.await("after its connection", "[0-0#2]", func() any {
		c.epoch = 0
		return c.fetch(1)
	})
}

func TestShareGroupsAreAdministered(t *testing.T) {
	long.TestOrRace(t)
	inBothModes(t, func(j *jobs, n *testNode) {
		j.configure(config.ShareOffsetReset, "latest")
		j.send(3)
		j.subscribe()
		j.send(2)
		j.want("latest", j.progress(), "[3+2]")
		reset := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
			{Topic: "jobs", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 1}}}}}
		forget := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: "jobs"}}}
		remove, describe := &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}, &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{"g"}}
		for i := range j.nodes { // One of them forwards to the coordinator.
			j.c = client(j.t, j.nodes[i:i+1])
			j.want("with a member", []int16{answerOf(j, reset).ErrorCode, answerOf(j, forget).ErrorCode, answerOf(j, remove).Groups[0].ErrorCode}, "[68 68 68]")
			j.want("assignment", answerOf(j, describe).Groups[0].Members[0].Assignment.TopicPartitions[0].Topic, "jobs")
			j.want("fenced", answerOf(j, shareJoin(99)).ErrorCode, 110)
			j.want("progress", j.progress(), "[3+2]")
		}
		j.want("type", answerOf(j, &kmsg.ListGroupsRequest{}).Groups[0].GroupType, "share")
		j.want("a classic member", answerOf(j, &kmsg.JoinGroupRequest{Group: "g", SessionTimeoutMillis: 10_000, ProtocolType: "consumer",
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}).ErrorCode, 23)
		j.want("leaving", answerOf(j, shareJoin(-1)).MemberEpoch, -1)

		w := j.worker(n, "w")
		j.want("before the reset", w.fetch(9), "[3-4#1]")
		j.want("reset", answerOf(j, reset).Topics[0].Partitions[0].ErrorCode, 0)
		j.want("an ack from before it", w.ack(3, 4, share.Accept), 121)
		j.subscribe()
		j.want("after it", j.progress(), "[1+4]")
		_, err := kadm.NewClient(j.c).DeleteRecords(testContext(j.t), kadm.Offsets{"jobs": {0: {Topic: "jobs", At: 2}}})
		j.want("deleting records", err, nil)
		p, _ := leaderOf(j.t, j.nodes, "jobs", 0).core.Load().partitions.Lookup("jobs", 0)
		var stored share.Progress
		p.Shares().Read(func(st *share.State, _ uint64) { stored, _ = st.Progress("g", 0, 0) })
		j.want("the start before any fetch", stored.Start, 2)
		j.want("after that", w.fetch(9), "[2-4#1]")
		answerOf(j, shareJoin(-1))
		j.want("deleting offsets", answerOf(j, forget).Topics[0].ErrorCode, 0)
		j.want("without offsets", w.fetch(9), 3)
		j.subscribe()
		j.want("anew", j.progress(), "[5+0]")
		answerOf(j, shareJoin(-1))
		j.want("deleting the group", answerOf(j, remove).Groups[0].ErrorCode, 0)
		j.want("without the group", []any{w.fetch(9), answerOf(j, describe).Groups[0].ErrorCode}, "[3 69]")
	})
}

func TestShareRecordsExpireWaitAndGetDeadLetters(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	n := j.nodes[0]
	j.configure(config.DeadLetterTopic, "dlq.jobs")
	j.configure(config.DeadLetterCopy, "true")
	j.configure(config.ShareDeliveryLimit, "2")
	j.configure(config.ShareRedeliveryDelay, "300")
	j.subscribe()
	j.send(2)
	w := j.worker(n, "w")
	j.want("first", w.fetch(2), "[0-1#1]")
	j.configure(config.ShareLockDuration, "1000")
	released := time.Now()
	j.want("acks", w.ack(0, 1, share.Reject, share.Release), 0)
	w.wait = longPoll
	j.want("again", w.fetch(2), "[1-1#2]")
	j.want("after the delay", time.Since(released) >= 300*time.Millisecond, true)
	becomes(t, j.nodes, 2, "chronik_share_dead_letters_waiting")
	j.want("too late", w.ack(1, 1, share.Accept), 121)

	n.stop()
	n.start()
	createTopics(t, j.c, 1, 1, "dlq.jobs")
	j.await("while the topic does not agree", "[0+0]", j.progress)
	alter(t, j.nodes, "dlq.jobs", set(config.DeadLetterEnable, "true"))
	j.await("with letters", "[2+0]", j.progress)
	r := client(t, j.nodes, kgo.ConsumeTopics("dlq.jobs")).PollFetches(testContext(t)).Records()
	j.want("letters", fmt.Sprintf("%s, %s %s", r[0].Value, r[1].Value, r[1].Headers[2:5]),
		"job 0, job 1 [{__dlq.errors.offset 1} {__dlq.errors.group g} {__dlq.errors.delivery.count 2}]")
}

func TestALowerDelayReleasesJobsThatWait(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.configure(config.ShareRedeliveryDelay, "3600000")
	j.subscribe()
	j.send(1)
	w := j.worker(j.nodes[0], "w")
	j.want("releasing", []any{w.fetch(1), w.ack(0, 0, share.Release)}, "[[0-0#1] 0]")
	j.configure(config.ShareRedeliveryDelay, "500")
	w.wait = longPoll
	j.want("again", w.fetch(1), "[0-0#2]")
}

func TestShareGroupsDeadLettersOutliveIt(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.configure(config.DeadLetterTopic, "dlq.jobs")
	j.configure(config.DeadLetterCopy, "true")
	j.subscribe()
	j.send(1)
	w := j.worker(j.nodes[0], "w")
	j.want("rejecting", []any{w.fetch(1), w.ack(0, 0, share.Reject)}, "[[0-0#1] 0]")
	answerOf(j, shareJoin(-1))
	j.want("deleting the group", answerOf(j, &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}).Groups[0].ErrorCode, 0)
	j.nodes[0].stop()
	j.nodes[0].start()
	becomes(t, j.nodes, 1, "chronik_share_dead_letters_waiting")
	alter(t, j.nodes, "", set(config.DeadLetterAutoCreate, "true"))
	becomes(t, j.nodes, 0, "chronik_share_dead_letters_waiting")
	j.want("the letter", consume(t, j.nodes, "dlq.jobs", 0, 1)[0], "job 0")
}

func TestShareFetchDoesNotWaitForItsOwnLocks(t *testing.T) {
	long.TestOrRace(t)
	inBothModes(t, func(j *jobs, n *testNode) {
		j.configure(config.ShareMaxLocks, "100")
		j.subscribe()
		j.send(101)
		w := j.worker(n, "w")
		w.wait = longPoll
		j.want("all locks", w.fetch(500), "[0-99#1]")
		began := time.Now()
		j.want("fetching ahead", []any{w.fetch(500), time.Since(began) < 20*time.Second}, "[[] true]")
		j.want("after the acks", []any{w.ack(0, 99, share.Accept), w.fetch(500)}, "[0 [100-100#1]]")
	})
}

func TestShareFetchWaitsForMinBytes(t *testing.T) {
	long.TestOrRace(t)
	inBothModes(t, func(j *jobs, n *testNode) {
		j.subscribe()
		w := j.worker(n, "w")
		w.least, w.wait = 200, 150 // A batch has 73 bytes.
		j.send(1)
		began := time.Now()
		j.want("too few, after the wait", []any{w.fetch(9), time.Since(began) >= 150*time.Millisecond}, "[[0-0#1] true]")
		w.wait = longPoll
		w.beginFetch(9)
		j.send(3)
		j.want("enough bytes", w.fetched(), "[1-3#1]")
		j.send(1)
		j.want("enough records", w.fetch(1), "[4-4#1]")
	})
}

func TestShareGroupCreatesItsTopicForDeadLetters(t *testing.T) {
	long.TestOrRace(t)
	inBothModes(t, func(j *jobs, n *testNode) {
		j.configure(config.DeadLetterTopic, "failed.jobs")
		alter(j.t, j.nodes, "", set(config.DeadLetterPrefix, "failed."), set(config.DeadLetterAutoCreate, "true"))
		j.subscribe()
		j.send(1)
		w := j.worker(n, "w")
		j.want("rejecting", []any{w.fetch(1), w.ack(0, 0, share.Reject)}, "[[0-0#1] 0]")
		j.await("progress", "[1+0]", j.progress)
		j.want("a letter without a copy", consume(j.t, j.nodes, "failed.jobs", 0, 1)[0], "")
	})
}

func TestShareGroupGetsNoAbortedRecords(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.configure(config.ShareIsolation, "read_committed")
	j.subscribe()
	w, c := j.worker(j.nodes[0], "w"), client(t, j.nodes, kgo.TransactionalID("x"))
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		j.want("begin", c.BeginTransaction(), nil)
		produce(t, c, "jobs", 0, "x")
		j.want("open", w.fetch(9), "[]")
		j.want("end", c.EndTransaction(testContext(t), end), nil)
	}
	w.wait = longPoll
	j.want("committed", w.fetch(9), "[2-2#1]")
	j.want("ack", w.ack(2, 2, share.Accept), 0)
	j.await("markers count as done", "[4+0]", j.progress)
}

func TestShareStateMovesWithItsPartition(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 2, quickShares), 1)
	moveTo := func(id int32) *worker {
		reassign(t, j.nodes[0], "jobs", 0, id)
		poll.NoError(t, bound, func() error { return cmp.Or(onNodes(j.nodes, "jobs", 0, id), allLed(j.nodes, "jobs")) })
		return j.worker(leaderOf(t, j.nodes[id-1:id], "jobs", 0), "w")
	}
	w := moveTo(1)
	j.subscribe()
	j.send(4)
	j.want("first", w.fetch(9), "[0-3#1]")
	j.want("acks", w.ack(0, 2, share.Accept, share.Release, share.Accept), 0)
	j.want("from the snapshot", moveTo(2).fetch(9), "[1-1#2 3-3#1]")
	j.want("the former leader", w.ack(3, 3, share.Accept), 6)
}

func TestShareConsumersFinishAllJobsThroughFailovers(t *testing.T) {
	j := startJobs(t, newTestCluster(t, 3, quickShares), 3)
	var seen sync.Map
	var members sync.WaitGroup
	ctx, cancel := context.WithCancel(longContext(t))
	defer members.Wait()
	defer cancel()
	for range 4 {
		c := client(t, j.nodes, kgo.ShareGroup("g"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(200*time.Millisecond))
		members.Go(func() {
			for ctx.Err() == nil {
				c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
					seen.Store([2]int64{int64(r.Partition), r.Offset}, true)
					r.Ack(kgo.AckAccept)
				})
			}
		})
	}
	const each = 3000
	for round, lost := range []string{"", group.Topic, "jobs"} {
		var records []*kgo.Record
		for i := range int32(3 * each) {
			records = append(records, &kgo.Record{Topic: "jobs", Partition: i % 3, Value: []byte("job")})
		}
		j.want("producing", j.c.ProduceSync(ctx, records...).FirstErr(), nil)
		var down *testNode
		if lost != "" {
			down = leaderOf(t, j.nodes, lost, 0)
			down.stop()
			// The old client would go on asking the stopped coordinator for the offsets.
			others := slices.DeleteFunc(slices.Clone(j.nodes), func(n *testNode) bool { return n == down })
			for _, n := range others {
				j.await("a coordinator that runs", true, func() any {
					leader, _ := n.core.Load().view.Leader(n.image().Topics.At(group.Topic).Partitions[0].Group)
					return leader != down.cfg.ID()
				})
			}
			j.c = client(t, others)
		}
		j.await("progress", slices.Repeat([]string{fmt.Sprint((round+1)*each, "+0")}, 3), j.progress)
		if down != nil {
			down.start()
		}
	}
	n := 0
	for range seen.Range {
		n++
	}
	j.want("jobs seen", n, 9*each)
}

func TestShareRequestsNeedPermissions(t *testing.T) {
	long.TestOrRace(t)
	inBothModes(t, func(j *jobs, n *testNode) {
		j.subscribe()
		w, ctl, ctx := j.worker(n, "w"), n.core.Load().controller, testContext(j.t)
		j.send(2)
		j.want("without ACLs", w.fetch(1), "[0-0#1]")
		decided := func(err error) {
			_, late := ctl.Read(ctx)
			j.want("changing permissions", cmp.Or(err, late), nil)
		}
		allow := func(kind auth.ResourceType, name string) {
			decided(ctl.CreateACLs(ctx,
				[]auth.ACL{{Resource: auth.Resource{Type: kind, Name: name, Pattern: auth.Literal}, Principal: auth.Anonymous,
					Host: "*", Operation: auth.Read, Permission: auth.Allow}})[0].Err)
		}
		codes := func() []any {
			var joined kmsg.ShareGroupHeartbeatResponse
			var described kmsg.ShareGroupDescribeResponse
			var deleted kmsg.DeleteShareGroupOffsetsResponse
			w.write(shareJoin(0))
			w.read(&joined)
			w.write(&kmsg.ShareGroupDescribeRequest{GroupIDs: []string{"g"}})
			w.read(&described)
			w.write(&kmsg.DeleteShareGroupOffsetsRequest{GroupID: "g"})
			w.read(&deleted)
			w.epoch = 0
			return []any{joined.ErrorCode, described.Groups[0].ErrorCode, deleted.ErrorCode, w.fetch(1), w.ack(0, 0, share.Accept)}
		}
		decided(ctl.AlterConfigs(ctx, []controller.ConfigChange{{Resource: controller.Resource{Type: controller.ResourceBroker}, Ops: []config.Op{
			{Kind: config.OpSet, Name: config.SuperUsers, Value: new("User:root")},
			{Kind: config.OpSet, Name: config.AuthorizerMode, Value: new(config.AuthorizerEnforce)}}}}, false)[0].Err)
		j.want("with nothing", codes(), "[30 30 30 30 30]")
		allow(auth.Group, "g")
		j.want("with the group", codes(), "[29 29 30 29 29]")
		allow(auth.Topic, "jobs")
		j.want("with both", codes(), "[0 0 30 [1-1#1] 0]")
	})
}
