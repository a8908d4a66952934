package partition

import (
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

var _ multiraft.ReaderAware = (*Partition)(nil)

// Unread implements multiraft.ReaderAware. The cluster's own topics always count as read.
func (p *Partition) Unread() bool { return !p.internal && !p.upkeep.polls.recent() }

// noteFollowerFetch marks the replica as read. The leader has withheld the commit index until now, so the first fetch asks
// for it.
func (p *Partition) noteFollowerFetch() {
	first := p.Unread()
	p.upkeep.polls.note()

	if r := p.role.Raft(); first && r != nil {
		r.RequestCommit()
	}
}

// pollMemory is the least time for which a follower counts as read after a fetch.
const pollMemory = 5 * time.Second

// followerPolls remembers whether consumers have recently asked a follower for records.
type followerPolls struct {
	current, previous atomic.Bool
	aged              time.Time // Only maintenance uses it.
}

func (f *followerPolls) note()        { f.current.Store(true) }
func (f *followerPolls) recent() bool { return f.current.Load() || f.previous.Load() }

// age forgets old fetches. It goes by the time, because maintenance can run twice between two fetches.
func (f *followerPolls) age(now time.Time) {
	if now.Sub(f.aged).Abs() >= pollMemory {
		f.aged = now
		f.previous.Store(f.current.Swap(false))
	}
}
