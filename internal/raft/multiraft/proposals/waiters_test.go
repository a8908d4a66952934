package proposals

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// A proposal at an index that a snapshot covers may be in the snapshot. It must not be reported as
// lost, because the producer would write it again.
func TestProposalUnderASnapshotIsUnknown(t *testing.T) {
	var l Waiters
	got := map[uint64]error{}
	l.list = []waiter{{index: 5, term: 2}, {index: 6, term: 2}, {index: 9, term: 2}, {index: 10, term: 4}}
	for i := range l.list {
		index := l.list[i].index
		l.list[i].single = func(err error) { got[index] = err }
	}
	l.Covered(6, 3)
	for _, index := range []uint64{5, 6} {
		if !errors.Is(got[index], ErrUnknownOutcome) {
			t.Errorf("index %d, below the snapshot: %v", index, got[index])
		}
	}
	if !errors.Is(got[9], ErrNotLeader) {
		t.Errorf("index 9 of term 2, above a snapshot of term 3: %v", got[9])
	}
	if err, ok := got[10]; ok {
		t.Errorf("index 10 of term 4 may yet be committed: %v", err)
	}
}

func TestWhatAWaiterIsTold(t *testing.T) {
	applied := func(index, term uint64) func(*Waiters) {
		return func(l *Waiters) { l.Applied([]*raftpb.Entry{{Index: &index, Term: &term}}) }
	}
	lost := func(loss Loss, waited uint64) func(*Waiters) {
		loss.Now = 100
		loss.ElectionTicks = 50
		return func(l *Waiters) {
			l.LeadershipLost(loss)
			l.Tick(loss.Now + waited)
		}
	}

	// The waiter's entry has index 5 and term 2.
	for name, c := range map[string]struct {
		event func(*Waiters)
		want  error
	}{
		"its entry is applied":             {applied(5, 2), nil},
		"an earlier entry is applied":      {applied(4, 2), errUnanswered},
		"another term has its index":       {applied(5, 3), ErrNotLeader},
		"a later term has a lower index":   {applied(4, 3), ErrNotLeader},
		"its index was skipped":            {applied(6, 2), ErrUnknownOutcome},
		"a new waiter has its index":       {func(l *Waiters) { l.add(waiter{index: 5, term: 3}) }, ErrNotLeader},
		"the replica stops":                {(*Waiters).Abandon, ErrUnknownOutcome},
		"the former leader waits":          {lost(Loss{Term: 2}, 49), errUnanswered},
		"the former leader gives up":       {lost(Loss{Term: 2}, 50), ErrUnknownOutcome},
		"an earlier term is given up":      {lost(Loss{Term: 1}, 50), errUnanswered},
		"an isolated leader does not wait": {lost(Loss{Term: 2, Isolated: true}, 0), ErrUnknownOutcome},
		"a stalled leader waits briefly":   {lost(Loss{Term: 2, Stalled: true}, 1), errUnanswered},
		"a stalled leader gives up": {
			lost(Loss{Term: 2, Stalled: true}, leadership.SuccessionTicks), ErrUnknownOutcome,
		},
	} {
		var l Waiters
		r := &request{}
		l.add(waiter{index: 5, term: 2, size: 10, bound: []Proposal{r}})

		c.event(&l)

		if !errors.Is(r.outcome(), c.want) || (l.Unapplied() == 10) != (len(r.answers) == 0) {
			t.Errorf("%s: told %v, want %v; %d bytes are unapplied", name, r.answers, c.want, l.Unapplied())
		}
	}
}
