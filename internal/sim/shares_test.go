package sim

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// queueTrial has a topic with three records and the share group "g", led by node 1 of three.
type queueTrial struct {
	trial
	rules share.Rules
}

func newQueueTrial(t *testing.T) queueTrial {
	s := queueTrial{trial: newTrial(t, 3)}
	s.must(s.Topic("t", 1, 3, ""))
	s.lead(1, "t")
	s.put("a=1", "b=2", "c=3")
	s.must(s.create("g"))
	return s
}

func (s queueTrial) put(records ...string) {
	_, err := s.Put(1, "t", records...)
	s.must(err)
}

func (s queueTrial) on(node int32) *partition.Shares {
	return s.replica(s.w.Nodes[node-1], "t").Shares()
}

// outcome makes a call on a node, and waits for its result.
func (s queueTrial) outcome(node int32, call func(done func(error))) (err error) {
	s.t.Helper()
	over := false
	s.w.Nodes[node-1].Process.Callback(func() { call(func(e error) { err, over = e, true }) })
	s.await("an outcome", func() bool { return over })
	return err
}

func creation(group string) share.Op {
	return share.Op{Kind: share.Create, Group: group, Stamp: share.Stamp{Term: 1}}
}

func (s queueTrial) create(group string) error {
	return s.outcome(1, func(done func(error)) { s.on(1).Commit(creation(group), done) })
}

func (s queueTrial) sharer(id string) *partition.ShareMember {
	return &partition.ShareMember{Group: "g", ID: id, Settings: share.Settings{LockDuration: 10 * time.Second, DeliveryLimit: 5, MaxLocks: 3, Rules: s.rules}}
}

// takes locks records, which must be those that want lists as "first-last#count".
func (s queueTrial) takes(node int32, id string, most int64, want string) *partition.Delivery {
	s.t.Helper()
	d, err := s.on(node).Lock(s.sharer(id), &share.Acquisition{Member: id, Most: most, Exact: true}, 1<<20, nil)
	var got []string
	for _, m := range d.Locked {
		got = append(got, fmt.Sprintf("%d-%d#%d", m.First, m.End-1, m.Count))
	}
	if err != nil || strings.Join(got, " ") != want {
		s.t.Fatalf("%s gets %v (%v), want %q", id, got, err, want)
	}
	return &d
}

func (s queueTrial) ack(node int32, id string, offset int64, kind int8) error {
	return s.outcome(node, func(done func(error)) {
		s.on(node).Acknowledge(s.sharer(id), []share.Ack{{First: offset, Last: offset, Types: []int8{kind}}}, false, done)
	})
}

func TestShareAckNeedsAQuorum(t *testing.T) {
	s := newQueueTrial(t)
	s.takes(1, "a", 1, "0-0#1")
	s.Isolate(1, true)
	s.w.After(2*time.Second, func() { s.Isolate(1, false) })
	if s.ack(1, "a", 0, share.Accept) == nil {
		t.Error("a deposed leader confirms an acceptance that its successor lacks")
	}
}

func TestShareDeliveryNeedsAQuorum(t *testing.T) {
	s := newQueueTrial(t)
	s.Isolate(1, true)
	ticket := s.on(1).Ticket()
	d := s.takes(1, "a", 1, "0-0#1")
	if s.outcome(1, func(done func(error)) { s.on(1).Confirm(d, ticket, done) }) == nil {
		t.Error("an isolated leader delivers a record")
	}
}

func TestShareMemberThatNeverAnswersLosesItsLocks(t *testing.T) {
	s := newQueueTrial(t)
	s.takes(1, "hung", 2, "0-1#1")
	s.put("d=4", "e=5")
	s.takes(1, "a", 9, "2-2#1") // That is the last lock.
	w := partition.NewWaiter()
	waitsFor := func(what string, cause func()) {
		if s.on(1).Watch(s.sharer("a"), w); len(w.C()) > 0 {
			t.Fatal("a fetch wakes before", what)
		}
		cause()
		s.await("a fetch wakes for "+what, func() bool { return len(w.C()) > 0 })
		s.on(1).Unwatch("g", w)
		<-w.C()
	}
	waitsFor("a free lock", func() { s.must(s.ack(1, "a", 2, share.Accept)) })
	s.must(s.Run(time.Second))
	s.takes(1, "a", 9, "3-3#1")
	s.must(s.ack(1, "a", 3, share.Accept))
	s.takes(1, "a", 9, "4-4#1")
	waitsFor("expired locks", func() {})
	s.takes(1, "a", 9, "0-1#2")
	if err := s.ack(1, "hung", 0, share.Accept); !errors.Is(err, share.ErrNotLocked) {
		t.Errorf("a late ack: %v", err)
	}
	s.must(s.ack(1, "a", 0, share.Accept))
}

// A follower gets the state of as many groups as a partition takes by a snapshot, and then leads.
func TestShareGroupsOfAFullPartitionSurviveASnapshot(t *testing.T) {
	long.Test(t)
	s := newQueueTrial(t)
	s.Kill(3)
	for i := range share.MaxGroups - 1 {
		s.on(1).Commit(creation(strconv.Itoa(i)), nil)
	}
	if err := s.create("one too many"); !errors.Is(err, share.ErrFull) {
		t.Fatalf("one group too many: %v", err)
	}
	s.takes(1, "a", 9, "0-2#1")
	s.must(errors.Join(s.ack(1, "a", 0, share.Release), s.ack(1, "a", 1, share.Accept)))
	for range 100 {
		s.put("k=" + strings.Repeat("x", 8<<10))
	}
	s.must(s.Run(time.Second))
	s.must(s.Start(3))
	s.must(s.AwaitCount("snapshot installed", 1))
	s.lead(3, "t")
	s.takes(3, "a", 2, "0-0#2 2-2#1")
	s.on(3).Read(func(st *share.State, _ uint64) {
		if n := len(st.Groups()); n != share.MaxGroups {
			t.Errorf("%d groups", n)
		}
	})
}

// scatteredRetries returns an operation that gives a new group as many ranges as it may have.
func scatteredRetries(created share.Op) share.Op {
	op := share.Op{Kind: share.Settle, Group: created.Group, Stamp: created.Stamp}
	for at := created.Start; len(op.Marks) < 200_000; at += 10 {
		op.Marks = append(op.Marks, share.Mark{First: at, End: at + 1, RecordState: share.RecordState{Count: 1}},
			share.Mark{First: at + 1, End: at + 10, RecordState: share.RecordState{Status: share.Done}})
	}
	return op
}

func TestScatteredRetriesSurviveASnapshotAndARestart(t *testing.T) {
	long.Test(t)
	s := newQueueTrial(t)
	s.Kill(3)
	created := creation("large")
	for _, op := range []share.Op{created, scatteredRetries(created)} {
		s.must(s.outcome(1, func(done func(error)) { s.on(1).Commit(op, done) }))
	}
	var want []byte
	s.on(1).Read(func(st *share.State, _ uint64) { want = st.Encode() })
	for range 100 {
		s.put("k=" + strings.Repeat("x", 8<<10))
	}
	s.must(s.Run(time.Second))
	s.must(s.Start(3))
	s.must(s.AwaitCount("snapshot installed", 1))
	s.must(s.Run(time.Second))
	s.Kill(3)
	s.must(s.Start(3))
	s.must(s.Run(time.Second))
	s.lead(3, "t")
	s.on(3).Read(func(st *share.State, _ uint64) {
		if got := st.Encode(); string(got) != string(want) || len(want) < 800_000 {
			t.Errorf("the state has %d bytes, and had %d", len(got), len(want))
		}
	})
}

func TestShareMembersUnderFaults(t *testing.T) {
	for seed, runs := uint64(firstShareSeed), 0; runs < long.Or(1, 2); seed++ {
		r := Run(Options{Seed: seed, Brief: true})
		if r.Violation != "" || seed > firstShareSeed+20 {
			t.Fatalf("seed %d, after %d with share groups: %s", seed, runs, r.Violation)
		}
		runs += min(r.Counts["shared records accepted"], 1)
	}
}

func TestShareRenewalNeedsAQuorum(t *testing.T) {
	s := newQueueTrial(t)
	s.takes(1, "a", 2, "0-1#1")
	// The first renewal waits for the commit of an acceptance, and the second one for none.
	s.must(s.outcome(1, func(done func(error)) {
		s.on(1).Acknowledge(s.sharer("a"), []share.Ack{{First: 0, Last: 1, Types: []int8{share.Renew, share.Accept}}}, false, done)
	}))
	s.must(s.ack(1, "a", 0, share.Renew))
	s.Isolate(1, true)
	if s.ack(1, "a", 0, share.Renew) == nil {
		t.Error("an isolated leader renews a lock of which its successor knows nothing")
	}
}
