package partition

import (
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// olderEntriesPause is how long one leader must have led before its entries are
// trusted. It is far longer than an election timeout: by then, followers have stopped regarding a node that was
// restarted with another release as their leader.
const olderEntriesPause = time.Minute

// olderEntries tracks whether this replica may still have to apply entries from a leader of an older release. Such a
// leader does not compare a header's largest timestamp with the records, so that the records must be read.
//
// These entries may come long after that leader was upgraded, because a replica can be behind.
// Entries are applied in the order of their terms. So none is left once this replica has applied an
// entry of a leader that runs the present release.
type olderEntries struct {
	expected atomic.Bool

	// Only settle uses these fields. They hold the current term and leader, and the time since which both are unchanged.
	term, leader uint64
	since        time.Time
}

// possible reports whether the entries being applied may come from a leader of an older release.
func (o *olderEntries) possible() bool { return o.expected.Load() }

// settle is called at each flush and maintenance, and decides whether entries from a leader of an older release may still arrive.
// applied is the term of the last applied entry.
func (o *olderEntries) settle(s multiraft.Status, applied uint64, now time.Time) (possible bool) {
	if !o.possible() {
		return false
	}
	if s.Term != o.term || s.Leader != o.leader {
		o.term, o.leader, o.since = s.Term, s.Leader, now
		return true
	}
	if s.Leader == 0 || applied != s.Term || now.Sub(o.since) < olderEntriesPause {
		return true
	}
	o.expected.Store(false)
	return false
}
