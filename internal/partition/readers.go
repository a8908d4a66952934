package partition

import (
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

var _ multiraft.ReaderAware = (*Partition)(nil)

// Unread implements multiraft.ReaderAware. The cluster's own topics always count as read.
func (p *Partition) Unread() bool { return !p.internal && !p.upkeep.polls.recent() }

// followerPolls remembers whether consumers have asked a follower for records since the maintenance
// before the last one.
type followerPolls struct{ current, previous atomic.Bool }

func (f *followerPolls) note()        { f.current.Store(true) }
func (f *followerPolls) age()         { f.previous.Store(f.current.Swap(false)) }
func (f *followerPolls) recent() bool { return f.current.Load() || f.previous.Load() }
