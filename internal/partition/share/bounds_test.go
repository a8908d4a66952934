package share

import (
	"math"
	"slices"
	"strconv"
	"testing"
	"time"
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
			take := Take{Member: "m", Most: 500}
			q.Lock(&take, 0, 20_000, 0, nil)
			taken[q] = take.Taken
		}
	}
	types := slices.Repeat([]int8{Release, Accept}, 10_000)
	for q, n := range taken {
		if err := q.Acknowledge("m", []Ack{{0, n - 1, types[:n]}}, 1, new(Tally)); err != nil && s.Bytes() < maxBytes {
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
	scatter(t, &s, 140)
	if n := q.Ready(math.MaxInt32, 500); n != 500 {
		t.Errorf("a group without any range can lock %d records, want 500", n)
	}
	if queueWithDefaults(&s, "new") == nil {
		t.Error("a partition that is full refuses a new one")
	}
}
