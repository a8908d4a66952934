package group

import (
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// of returns an offset of partition 0 of a topic.
func of(name string, id byte, offset int64) []CommitPartition {
	return []CommitPartition{{Topic: name, TopicID: uuid.UUID{id}, Offset: offset, LeaderEpoch: -1}}
}

// A commit in a transaction waits for the transaction's coordinator. Meanwhile its topic is
// deleted, a new topic with the same name is created, and a consumer of the new topic commits an
// offset. This offset must stay.
func TestACommitForADeletedTopicDoesNotReplaceThatOfTheNextOne(t *testing.T) {
	img := named("t", 1)
	w := newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return img } })
	var join func(int64, error)
	w.asked = func(_ partition.JoinRequest, done func(int64, error)) { join = done }
	late := w.commitTransactional(inTxn(of("t", 1, 1000)))
	late.waits()

	img = named("t", 2)
	w.lead().DropTopics(map[uuid.UUID]string{{1}: "t"})
	w.commit(outside(of("t", 2, 7))).ok()
	w.is("before the late commit", 0, "7", "7")

	join(1, nil)
	late.get()
	w.end(7, 1, true).ok()
	w.is("after the late commit", 0, "7", "7")
	w.move(1)
	w.is("with the next coordinator", 0, "7", "7")
}

// Release e197422 wrote offsets with the name of their topic alone. The next coordinator's metadata
// are a moment old: they still have the deleted topic that had the name before. The offset was
// committed for the present topic, and must stay when the node learns of that.
func TestOffsetsWithoutATopicIDSurviveACoordinatorWithOldMetadata(t *testing.T) {
	img := named("t", 1)
	w := newWorld(t, 2, func(c *Config) {
		c.Image = func() *metadata.Image { return img }
		c.Read = func(done func(error)) { img = named("t", 2); done(nil) }
	})
	w.log.commit(batchOf(t, 0, offsetRecord("g", record.TopicPartition{Topic: "t", Partition: 0}, &offset{offset: 7, expires: -1, leaderEpoch: -1})))
	w.move(1)
	img = named("t", 2)
	w.is("once the metadata are known", 0, "7", "7")
	w.lead().DropTopics(map[uuid.UUID]string{{1}: "t"}) // as package reconcile does with the new image
	w.is("after the deleted topic's offsets were dropped", 0, "7", "7")
}

// A member's heartbeat waits while a change of its group is being written, and its session would
// end meanwhile. The heartbeat came in time, so the member stays.
func TestAHeartbeatThatWaitsForAWriteKeepsItsMember(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 2})
	a := w.consume(joining("a", "t")).ok()
	w.clock.Advance(44 * time.Second)
	w.log.hold = true
	b := w.consume(joining("b", "t"))
	beat := w.consume(staying("a", a))
	beat.waits()
	w.clock.Advance(2 * time.Second)
	w.log.release(nil)
	b.ok()
	beat.ok()
}

// The same for a member that gives up partitions just in time.
func TestPartitionsGivenUpDuringAWriteKeepTheirMember(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 2})
	a := w.consume(joining("a", "t")).ok()
	w.consume(joining("b", "t")).ok()
	a = w.consume(staying("a", a)).ok() // It must give up a partition within 10 s.
	if len(a.Assignment) != 1 {
		t.Fatalf("%+v", a)
	}
	w.clock.Advance(9 * time.Second)
	w.log.hold = true
	w.consume(joining("c", "t"))
	gives := w.consume(staying("a", a))
	gives.waits()
	w.clock.Advance(2 * time.Second)
	w.log.release(nil)
	gives.ok()
}

// A static member's heartbeat is under way when its consumer is closed, and both wait for a write
// of the group. Then the restarted consumer takes its place.
func TestAStaticMemberThatLeavesDuringAWriteCanReturn(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 2, "u": 2})
	instance := "i"
	as := func(hb consumer.Heartbeat) consumer.Heartbeat { hb.Instance = &instance; return hb }
	a := w.consume(as(joining("a", "t"))).ok()
	w.log.hold = true
	b := w.consume(joining("b", "u"))
	w.consume(as(staying("a", a)))
	leaves := leaving("a")
	leaves.Epoch = -2
	left := w.consume(as(leaves))
	w.log.release(nil)
	b.ok()
	left.ok()
	w.consume(as(joining("a2", "t"))).ok()
}

// A group has not committed since the cluster was upgraded from release e197422, and its offsets
// were loaded since, when their topic was still there. Then the topic is deleted and created again
// while the group has no coordinator. The next one must not take the old offset for one of the new
// topic.
func TestAnOffsetThatWasLoadedOnceBelongsToItsTopic(t *testing.T) {
	img := named("t", 1)
	w := newWorld(t, 2, func(c *Config) { c.Image = func() *metadata.Image { return img } })
	w.log.commit(batchOf(t, 0, offsetRecord("g", record.TopicPartition{Topic: "t", Partition: 0}, &offset{offset: 1000, expires: -1, leaderEpoch: -1})))
	w.move(1)
	w.is("in the topic for which it was committed", 0, "1000", "1000")
	img = named("t", 2)
	w.move(0)
	w.is("in a new topic with the name", 0, "none", "none")
}

// A member takes its step of a rebalance in time, and its request waits for a write until its
// rebalance timeout has passed. The member must keep the partitions that it gets in the answer.
func TestAStepThatWaitsForAWriteKeepsItsMember(t *testing.T) {
	start := func(t *testing.T) (*world, ConsumerAnswer) {
		w, _ := newConsumerWorld(t, 1, map[string]int{"t": 6})
		return w, w.consume(joining("a", "t")).ok()
	}
	// slowly sends requests one second before a timeout, and ends their writes one second after it.
	slowly := func(w *world, timeout time.Duration, send func()) {
		w.clock.Advance(timeout - time.Second)
		w.log.hold = true
		send()
		w.clock.Advance(2 * time.Second)
		w.log.release(nil)
	}
	join := func(w *world, id string) *call[JoinResult] {
		req := subscribes(id, nil, "t")
		req.RebalanceTimeout = 5000
		return w.join(req)
	}
	sync := func(w *world, j JoinResult) *call[SyncResult] {
		return w.sync(SyncRequest{Group: "g", Generation: j.Generation, Member: j.Member})
	}
	t.Run("sync", func(t *testing.T) {
		w, a := start(t)
		j := join(w, "").ok()
		slowly(w, 5*time.Second, func() {
			w.consume(staying("a", a))
			sync(w, j).waits()
		})
		if err := w.beat(j.Member, j.Generation); err != nil {
			t.Error(err)
		}
	})
	t.Run("join", func(t *testing.T) {
		w, a := start(t)
		j := join(w, "").ok()
		w.consume(joining("b", "t")).ok()
		sync(w, j).is(ErrRebalanceInProgress)
		var again *call[JoinResult]
		slowly(w, 5*time.Second, func() {
			w.consume(staying("a", a))
			again = join(w, j.Member)
			again.waits()
		})
		sync(w, again.ok()).ok()
	})
	t.Run("further partitions to give up", func(t *testing.T) {
		w, a := start(t)
		w.consume(joining("b", "t")).ok()
		a = w.consume(staying("a", a)).ok()
		var gives *call[ConsumerAnswer]
		slowly(w, 10*time.Second, func() {
			w.consume(joining("c", "t"))
			gives = w.consume(staying("a", a))
			gives.waits()
		})
		w.consume(staying("a", gives.ok())).ok()
	})
}
