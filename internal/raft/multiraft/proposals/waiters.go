package proposals

import (
	"math"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
)

// Waiters has the waiters for entries that this replica has proposed, by ascending index. A
// waiter names index and term of its entry (rule 3). The shard adds waiters, and the applier
// answers them.
type Waiters struct {
	// mu guards list and bytes. It is not held while a waiter is answered.
	mu sync.Mutex

	// Invariant: along list the indexes increase, and the terms never decrease.
	list []waiter

	// bytes is the size of the entries that were proposed here and are not applied yet.
	//
	// Invariant: it is the sum of the sizes in list.
	bytes int64

	former formerTerm // only the shard uses it, without mu
}

type waiter struct {
	index, term uint64
	size        int64
	bound       []Proposal  // of an entry with data
	single      func(error) // of a membership change or an empty entry
}

func (w *waiter) done(err error) {
	for _, p := range w.bound {
		p.Done(err)
	}
	if w.single != nil {
		w.single(err)
	}
}

// lostTo answers that the waiter's entry will never be committed, because the log of term has replaced it.
func (w *waiter) lostTo(term uint64) {
	w.done(&NotLeaderError{Term: term, LeaderNode: roster.NoNode})
}

// add appends a waiter. Its entry has replaced those of the waiters at or above its index, which
// are told that their entries are lost. This is certain: the no-op of the current term is committed
// below this index, so no entry of an older term can be committed here any more.
func (l *Waiters) add(w waiter) {
	l.mu.Lock()
	cut := len(l.list)
	for cut > 0 && l.list[cut-1].index >= w.index {
		cut--
		l.bytes -= l.list[cut].size
	}
	lost := append([]waiter(nil), l.list[cut:]...)

	l.list = append(l.list[:cut], w)
	l.bytes += w.size
	l.mu.Unlock()

	for i := range lost {
		lost[i].lostTo(w.term)
	}
}

// Count returns how many entries were proposed here and are not applied yet.
func (l *Waiters) Count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.list)
}

// Unapplied returns how many bytes of entries were proposed here and are not applied yet.
func (l *Waiters) Unapplied() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes
}

// LastIndex returns the index of the last waiter of a term, or 0.
func (l *Waiters) LastIndex(term uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.list); n > 0 && l.list[n-1].term == term {
		return l.list[n-1].index
	}
	return 0
}

// take removes and returns the waiters up to index, and those above it whose term is older than
// term. These are always the first of the list, because terms never fall along a log.
func (l *Waiters) take(index, term uint64) []waiter {
	l.mu.Lock()
	defer l.mu.Unlock()

	count := 0
	for count < len(l.list) {
		w := &l.list[count]
		mayStillCommit := w.index > index && w.term >= term
		if mayStillCommit {
			break
		}
		l.bytes -= w.size
		count++
	}
	if count == 0 {
		return nil
	}

	taken := slices.Clone(l.list[:count])
	l.list = slices.Delete(l.list, 0, count)
	return taken
}

// Applied answers the waiters of applied entries:
//   - The entry at the waiter's index has its term: success.
//   - It has another term: the waiter's entry is lost.
//   - The waiter is above the applied entries, with an older term than the last of them: its entry
//     is lost, too, because terms never fall along a log. In an idle Raft group nothing else would
//     tell the waiter.
func (l *Waiters) Applied(entries []*raftpb.Entry) {
	first := entries[0].GetIndex()
	last := entries[len(entries)-1]

	decided := l.take(last.GetIndex(), last.GetTerm())
	for _, w := range decided {
		switch {
		case w.index < first:
			w.done(ErrUnknownOutcome) // there is no entry to compare its term with
		case w.index > last.GetIndex():
			w.lostTo(last.GetTerm())
		case entries[w.index-first].GetTerm() == w.term:
			w.done(nil)
		default:
			w.lostTo(entries[w.index-first].GetTerm())
		}
	}
}

// Covered answers the waiters after a snapshot was installed. The outcome of entries that the
// snapshot covers is unknown. Entries above it that have an older term are lost.
func (l *Waiters) Covered(index, term uint64) {
	overtaken := l.take(index, term)
	for _, w := range overtaken {
		if w.index > index {
			w.lostTo(term)
		} else {
			w.done(ErrUnknownOutcome)
		}
	}
}

// Abandon answers all waiters with ErrUnknownOutcome, because the replica stops or is fenced.
func (l *Waiters) Abandon() {
	all := l.take(math.MaxUint64, 0)
	for _, w := range all {
		w.done(ErrUnknownOutcome)
	}
}
