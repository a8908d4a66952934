package share

import (
	"math"
	"slices"
	"strconv"
	"testing"
	"time"
	"unsafe"
)

// queueWithDefaults creates a group with Kafka's default settings. It returns nil if the partition
// refuses the group.
func queueWithDefaults(s *State, id string) *Queue {
	s.Apply(&Op{Kind: Create, Group: id, Stamp: Stamp{1, 1, 1}})
	q, err := NewQueue(s, id)
	if err == nil {
		q.Settings = Settings{LockDuration: 30 * time.Second, DeliveryLimit: 5, MaxLocks: 2000}
	}
	return q
}

// scatter lets many groups lock a batch of 20,000 records. Then each acknowledges what it got with
// two types in turn.
func scatter(t *testing.T, s *State, groups int) {
	taken := map[*Queue]int64{}
	for i := range groups {
		if q := queueWithDefaults(s, "hostile-"+strconv.Itoa(i)); q != nil {
			take := Acquisition{Member: "m", Most: 500}
			q.Lock(&take, 0, 20_000, 0, nil)
			taken[q] = take.Taken
		}
	}
	types := slices.Repeat([]int8{Release, Accept}, 10_000)
	for q, n := range taken {
		if err := q.Acknowledge("m", 0, []Ack{{0, n - 1, types[:n]}}, 1, new(Tally)); err != nil {
			t.Fatal(err)
		}
		op := q.Changes()
		s.Apply(&op)
		q.Applied(&op, 1)
	}
}

func TestStateIsBoundedIfAllGroupsLockBeforeTheyAcknowledge(t *testing.T) {
	var s State
	if scatter(t, &s, 300); s.Bytes() > 2*maxBytes {
		t.Fatalf("the state has %d MiB, and its bound is %d MiB", s.Bytes()>>20, maxBytes>>20)
	}
}

func TestLargeGroupsDoNotSlowASmallOne(t *testing.T) {
	var s State
	q := queueWithDefaults(&s, "honest")
	fill(&s)
	if n := q.Ready(math.MaxInt32, 500); n != 500 {
		t.Errorf("a group without any range can lock %d records, want 500", n)
	}
	if queueWithDefaults(&s, "new") == nil {
		t.Error("a partition that is full refuses a new one")
	}
}

// A member has finished every other one of its first jobs when other groups fill the partition.
func TestFullPartitionLetsAMemberFinishItsRecords(t *testing.T) {
	var s State
	q := queueWithDefaults(&s, "honest")
	q.Lock(&Acquisition{Member: "m", Most: 500}, 0, 500, 0, nil)
	if err := q.Acknowledge("m", 0, []Ack{{0, 199, slices.Repeat([]int8{Renew, Accept}, 100)}}, 1, new(Tally)); err != nil {
		t.Fatal(err)
	}
	commit(t, q, 1)
	fill(&s)
	for _, kind := range []int8{Renew, Accept} {
		if err := q.Acknowledge("m", 0, []Ack{{200, 499, []int8{kind}}}, 2, new(Tally)); err != nil {
			t.Errorf("type %d for the rest: %v", kind, err)
		}
	}
}

// Each group locks one batch, and renews every other record. That writes nothing to the State.
func TestLocksAreBoundedIfGroupsRenewEveryOtherRecord(t *testing.T) {
	var s State
	size := 0
	for i := range 200 {
		q, take := queueWithDefaults(&s, strconv.Itoa(i)), Acquisition{Member: "m", Most: 2000}
		q.Lock(&take, 0, 20_000, 0, nil)
		var acks []Ack
		for at := int64(0); at < take.Taken; at += 2 {
			acks = append(acks, Ack{at, at, []int8{Renew}})
		}
		_ = q.Acknowledge("m", 0, acks, 1, new(Tally))
		size += q.holds.runs * int(unsafe.Sizeof(run[hold]{}))
	}
	if size > 2*maxBytes {
		t.Fatalf("the locks of 200 groups take %d MiB, and the partition counts %d KiB", size>>20, s.Bytes()>>10)
	}
}

// One command at a time is committed, and acks go on arriving meanwhile.
func TestStateIsBoundedIfAllGroupsAcknowledgeBeforeACommit(t *testing.T) {
	var s State
	var pending []Op
	types := slices.Repeat([]int8{Release, Accept}, 10_000)
	for i := range 300 {
		q, take := queueWithDefaults(&s, strconv.Itoa(i)), Acquisition{Member: "m", Most: 2000}
		q.Lock(&take, 0, 20_000, 0, nil)
		_ = q.Acknowledge("m", 0, []Ack{{0, take.Taken - 1, types[:take.Taken]}}, 1, new(Tally))
		pending = append(pending, q.Changes())
	}
	for i := range pending {
		s.Apply(&pending[i])
	}
	if refused := queueWithDefaults(&s, "new") == nil; refused || s.Bytes() > 2*maxBytes {
		t.Fatalf("the state has %d MiB, its bound is %d MiB; a new group is refused: %v", s.Bytes()>>20, maxBytes>>20, refused)
	}
}

// fill lets other groups lock more records than a partition has room for.
func fill(s *State) {
	for i := range 140 {
		queueWithDefaults(s, strconv.Itoa(i)).Lock(&Acquisition{Member: "m", Most: 2000}, 0, 20_000, 0, nil)
	}
}
