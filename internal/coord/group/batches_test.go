package group

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// longSubscription returns "t" and so many other names that a member's record has its own batch.
func longSubscription() []string {
	topics := []string{"t"}
	for i := range coord.BatchBytes / 200 {
		topics = append(topics, fmt.Sprintf("%0240d", i))
	}
	return topics
}

// eachCut runs a scenario once for each batch of its change. The scenario calls cut with a request
// that causes the change. That batch is refused, or the coordinator changes before it.
func eachCut(t *testing.T, scenario func(w *world, cut func(request func()))) {
	for _, fault := range []string{"moved", "refused"} {
		for n, reached := 0, true; reached; n++ {
			reached = false
			t.Run(fmt.Sprint(fault, n), func(t *testing.T) {
				w, _ := newConsumerWorld(t, 2, map[string]int{"t": 4})
				scenario(w, func(request func()) {
					w.log.hold = true
					request()
					for i := 0; len(w.log.held) > 0; i++ {
						reached = reached || i == n
						if i == n && fault == "moved" {
							w.move(1)
							break
						}
						var err error
						if i == n {
							err = multiraft.ErrOverloaded
						}
						next := w.log.held[0]
						w.log.held = w.log.held[1:]
						next(err)
					}
					w.log.hold = false
					w.settle()
				})
			})
		}
	}
}

// outlast lets a member send heartbeats until the sessions of all others have ended. It must have
// all partitions then.
func (w *world) outlast(id string, a ConsumerAnswer) {
	w.t.Helper()
	for range 12 {
		w.clock.Advance(5 * time.Second)
		a = w.consume(staying(id, a)).ok()
	}
	if len(a.Assignment) != 4 {
		w.t.Errorf("the only live member has %d of 4 partitions", len(a.Assignment))
	}
}

func TestUnfinishedJoinLeavesNoPartitionWithoutOwner(t *testing.T) {
	eachCut(t, func(w *world, cut func(func())) {
		a := w.consume(joining("a", "t")).ok()
		cut(func() { w.consume(joining("b", longSubscription()...)) })
		w.outlast("a", a)
	})
}

// staticPair returns a member "a", and the join of a static member "b" that has left for a while.
func staticPair(w *world, topics ...string) (a ConsumerAnswer, join consumer.Heartbeat) {
	join = joining("b", topics...)
	join.Instance = ptr("i")
	w.consume(join).ok()
	a = w.consume(joining("a", "t")).ok()
	w.consume(consumer.Heartbeat{Version: 1, Group: "g", Member: "b", Instance: join.Instance, Epoch: -2}).ok()
	return a, join
}

func TestUnfinishedReturnOfAStaticMemberLeavesNoPartitionWithoutOwner(t *testing.T) {
	eachCut(t, func(w *world, cut func(func())) {
		a, join := staticPair(w, longSubscription()...)
		join.Member = "b2"
		cut(func() { w.consume(join) })
		w.outlast("a", a)
	})
}

func TestStaticMemberReturnsWithTheIDOfAnotherMember(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 4})
	_, join := staticPair(w, "t")
	join.Member = "a"
	w.outlast("a", w.consume(join).ok())
}

func TestUnfinishedUpgradeGivesNoPartitionTwoOwners(t *testing.T) {
	eachCut(t, func(w *world, cut func(func())) {
		r := largeClassic(w)
		cut(func() { w.consume(joining("new", "t")) })
		w.keepsItsPartitions(r)
	})
}

// The records of an unfinished upgrade must not become members when the classic group is empty.
func TestUnfinishedUpgradeLeavesNoRecords(t *testing.T) {
	w, _ := newConsumerWorld(t, 2, map[string]int{"t": 4})
	ids, _ := classicPair(w)
	w.log.hold = true
	w.consume(joining("new", longSubscription()...))
	first := w.log.held[0]
	w.log.held = w.log.held[1:]
	first(nil)
	w.move(1)
	w.leave(LeaveMember{Member: ids[0]}, LeaveMember{Member: ids[1]})
	w.move(0)
	if list, err := w.list(nil, []string{TypeConsumer}); err != nil || len(list) > 0 {
		t.Errorf("consumer groups: %v, %v", list, err)
	}
}

// largeClassic creates a classic group whose record has a batch of its own. Its only member has all
// partitions.
func largeClassic(w *world) JoinResult {
	join := w.join(subscribes("", nil, longSubscription()...))
	w.clock.Advance(3 * time.Second)
	r := join.ok()
	all := []Assignment{{r.Member, assignment(0, 1, 2, 3)}}
	w.sync(SyncRequest{Group: "g", Generation: r.Generation, Member: r.Member, Assignments: all}).ok()
	return r
}

// keepsItsPartitions checks that the member of largeClassic can commit, and that a new member gets
// none of its partitions.
func (w *world) keepsItsPartitions(r JoinResult) {
	w.t.Helper()
	if n := w.consume(joining("new", "t")).ok(); len(n.Assignment) > 0 {
		w.t.Errorf("the new member gets %d partitions of the classic member", len(n.Assignment))
	}
	commit := CommitRequest{Generation: r.Generation, Member: r.Member, Version: 8, Partitions: at("t", 0, 7)}
	if _, err := w.commit(commit).get(); err != nil {
		w.t.Errorf("a commit of the classic member: %v", err)
	}
}

func TestUnfinishedDowngradeGivesNoPartitionTwoOwners(t *testing.T) {
	eachCut(t, func(w *world, cut func(func())) {
		r := largeClassic(w)
		w.consume(joining("a", "t")).ok()
		cut(func() { w.consume(leaving("a")) })
		w.keepsItsPartitions(r)
	})
}

// The log refuses the tombstones of an unfinished upgrade. Its members must not come back later.
func TestUnfinishedUpgradeLeavesNoRecordsAfterARefusal(t *testing.T) {
	leave := func(w *world, ids []string) {
		w.leave(LeaveMember{Member: ids[0]}, LeaveMember{Member: ids[1]})
	}
	for name, c := range map[string]struct {
		then    func(w *world, ids []string)
		members int // of the consumer group in the end
	}{
		"the members leave": {leave, 0},
		"the group is deleted": {func(w *world, ids []string) {
			w.log.fail = multiraft.ErrOverloaded
			leave(w, ids)
			w.log.fail = nil
			w.delete("g")
		}, 0},
		"another upgrade": {func(w *world, ids []string) {
			w.leave(LeaveMember{Member: ids[0]})
			w.consume(joining("b", "t")) // The client may have to try again.
			w.consume(joining("b", "t")).ok()
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := newConsumerWorld(t, 2, map[string]int{"t": 4})
			ids, _ := classicPair(w)
			w.log.hold = true
			w.consume(joining("new", longSubscription()...))
			first := w.log.held[0]
			w.log.held = w.log.held[1:]
			first(nil)
			w.log.fail = multiraft.ErrOverloaded
			w.move(1)
			w.log.fail = nil
			c.then(w, ids)
			w.move(0)
			var members int
			w.lead().DescribeConsumer("g", func(d consumer.Description, _ error) { members = len(d.Members) })
			if members != c.members {
				t.Errorf("the consumer group has %d members, want %d", members, c.members)
			}
			if d, _ := w.describe("g").get(); len(d.Members) > 0 {
				t.Errorf("the classic group has %d members", len(d.Members))
			}
		})
	}
}

// liveKeys returns the keys whose last record in the log is no tombstone.
func (w *world) liveKeys() (keys []string) {
	live := map[string]bool{}
	for _, b := range w.log.batches {
		if err := record.Records(b, 64<<20, func(r record.Record) error {
			live[string(r.Key)] = r.Value != nil
			return nil
		}); err != nil {
			w.t.Fatal(err)
		}
	}
	maps.DeleteFunc(live, func(_ string, is bool) bool { return !is })
	return slices.Sorted(maps.Keys(live))
}

func TestUnfinishedDeletionLeavesNoRecordsWhenItIsRepeated(t *testing.T) {
	eachCut(t, func(w *world, cut func(func())) {
		a := w.consume(joining("a", "t")).ok()
		// The first batch has the tombstones of these offsets and of the target's epoch, and no
		// room for that of the group.
		offsets := []CommitPartition{{Topic: "t", Partition: 0}}
		size := func(key []byte) int { return consumer.Record{Key: key}.Size() }
		budget := coord.BatchBytes - size(groupKey("g")) - size(offsetKey("g", record.TopicPartition{Topic: "t"}))
		for budget > 0 {
			n := min(budget, 30_000)
			name := strings.Repeat("u", n-size(offsetKey("g", record.TopicPartition{})))
			offsets = append(offsets, CommitPartition{Topic: name, TopicID: uuid.UUID{1}, Partition: int32(len(offsets))})
			budget -= n
		}
		w.commit(CommitRequest{Generation: a.Epoch, Member: "a", Version: 9, Partitions: offsets}).ok()
		w.consume(leaving("a")).ok()
		cut(func() { w.delete("g") })
		w.delete("g")
		if keys := w.liveKeys(); len(keys) > 0 {
			w.t.Errorf("the log keeps %.20q", keys)
		}
	})
}

// Release e197422 sends the batches of a change or of a deletion together. If the log refuses one
// and takes the next, records remain without their member or their group.
func TestALoadDeletesRecordsWithoutMemberOrGroup(t *testing.T) {
	const kindGroup, kindMember = 3, 5
	for name, kinds := range map[string][]int16{"member": {kindMember}, "group": {kindGroup, kindMember}} {
		t.Run(name, func(t *testing.T) {
			w, _ := newConsumerWorld(t, 2, map[string]int{"t": 4})
			join := joining("a")
			join.Regex = ptr("t.*")
			w.consume(join).ok()
			// The log is as compaction leaves it after the tombstones of these kinds.
			var kept []coord.Record
			if err := record.Records(w.log.batches[0], 1<<20, func(r record.Record) error {
				if kind, _ := kindOf(r.Key); !slices.Contains(kinds, kind) {
					kept = append(kept, coord.Record{Key: r.Key, Value: r.Value})
				}
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			w.log.batches, w.log.end = nil, 0
			w.log.commit(batchOf(t, 0, kept...))
			w.move(1)
			w.delete("g")
			if keys := w.liveKeys(); len(keys) > 0 {
				t.Errorf("the log keeps %q", keys)
			}
		})
	}
}

// A member's subscription is within the group's limit, but its record fits into no batch. The
// refusal must not disturb the other groups of the partition.
func TestAMemberThatFitsIntoNoBatchIsRefusedWithoutALoad(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 4})
	other := w.join(request("", func(r *JoinRequest) { r.Group = "other" }))
	source := rand.NewChaCha8([32]byte{})
	noise := func() string {
		b := make([]byte, 32<<10-16)
		_, _ = source.Read(b)
		return string(b)
	}
	join := joining("a")
	join.ClientID = noise()
	for range 512 {
		join.Topics = append(join.Topics, noise())
	}
	refused := w.consume(join)
	other.waits()
	refused.is(ErrGroupTooLarge)
	if keys := w.liveKeys(); len(keys) > 0 {
		t.Errorf("the log has %q", keys)
	}
}

// The log refuses a write of a classic group while the upgrade is being written, and takes the
// upgrade. No timer of that classic group may cut short a rebalance after the next downgrade.
func TestARefusalDuringAnUpgradeLeavesNoTimer(t *testing.T) {
	for _, refused := range []string{"generation", "assignment"} {
		t.Run(refused, func(t *testing.T) {
			w, _ := newConsumerWorld(t, 1, map[string]int{"t": 4})
			join := w.join(subscribes("", nil, "t"))
			w.log.hold = refused == "generation"
			w.clock.Advance(3 * time.Second)
			if w.log.hold = true; refused == "assignment" {
				w.sync(SyncRequest{Group: "g", Generation: 1, Member: join.ok().Member})
			}
			upgrade := w.consume(joining("a", "t"))
			first := w.log.held[0]
			w.log.held = w.log.held[1:]
			first(&multiraft.NotLeaderError{LeaderNode: -1}) // A transfer of the leadership is given up.
			w.log.release(nil)
			a, id := upgrade.ok(), join.value.Member
			generation, _ := w.rejoin(id, nil)
			for range 11 { // The rebalance timeout is 60 s.
				w.clock.Advance(5 * time.Second)
				a = w.consume(staying("a", a)).ok()
				if err := w.beat(id, generation); err != nil {
					t.Fatal(err)
				}
			}
			w.consume(leaving("a")).ok()
			w.clock.Advance(6 * time.Second)
			if err := w.beat(id, generation); !errors.Is(err, ErrRebalanceInProgress) {
				t.Errorf("a heartbeat 6 s after the downgrade: %v", err)
			}
		})
	}
}

// The log refuses the first batch of a deletion, so it has none of the tombstones. The refusal must
// not disturb the other groups of the partition.
func TestARefusedDeletionCausesNoLoad(t *testing.T) {
	w := newWorld(t, 1)
	w.commit(outside(at("t", 0, 7))).ok()
	other := w.join(request("", func(r *JoinRequest) { r.Group = "other" }))
	w.log.fail = multiraft.ErrOverloaded
	w.delete("g").is(ErrNotAvailable)
	w.log.fail = nil
	other.waits()
	if got := w.fetch("g"); len(got) != 1 {
		t.Errorf("offsets after the refusal: %+v", got)
	}
	w.delete("g").ok()
	if keys := w.liveKeys(); len(keys) > 0 {
		t.Errorf("the log keeps %q", keys)
	}
}

// oldOffsetsStay checks an offset of "t" whose last commit is older than the retention time. The
// group's only member leaves with the epoch stop, and joins again. The log takes only the first
// batch of that join, and the check for expired offsets comes before the member's next attempt.
func oldOffsetsStay(t *testing.T, topics map[string]int, join consumer.Heartbeat, stop int32) {
	c := &catalog{}
	c.set(topics)
	w := newWorld(t, 2, func(cfg *Config) {
		cfg.Image, cfg.Settings.OffsetsRetention, cfg.Settings.RetentionInterval = c.image, time.Minute, 10*time.Second
	})
	a := w.consume(join).ok()
	w.commit(CommitRequest{Generation: a.Epoch, Member: a.Member, Version: 9, Partitions: at("t", 0, 5)}).ok()
	for range 4 {
		w.clock.Advance(20 * time.Second)
		a = w.consume(staying(a.Member, a)).ok()
	}
	w.consume(consumer.Heartbeat{Version: 1, Group: "g", Member: a.Member, Instance: join.Instance, Epoch: stop}).ok()
	w.log.hold, join.Member = true, "restarted"
	w.consume(join)
	first := w.log.held[0]
	w.log.held = w.log.held[1:]
	first(nil)
	if len(w.log.held) == 0 {
		t.Fatal("the join has only one batch")
	}
	w.move(1)
	w.clock.Advance(10 * time.Second)
	if got := w.fetch("g"); len(got) != 1 || got[0].Offset != 5 {
		t.Errorf("the offsets are %+v", got)
	}
}

func TestUnfinishedJoinLetsNoOffsetExpire(t *testing.T) {
	t.Run("the log lacks the topics of a regular expression", func(t *testing.T) {
		topics := map[string]int{}
		for _, name := range longSubscription() {
			topics[name] = 0
		}
		topics["t"] = 1
		join := joining("a")
		join.Regex = ptr(".*")
		oldOffsetsStay(t, topics, join, -1)
	})
	t.Run("the log lacks both incarnations of a static member", func(t *testing.T) {
		join := joining("a", longSubscription()...)
		join.Instance = ptr("i")
		oldOffsetsStay(t, map[string]int{"t": 1}, join, -2)
	})
}
