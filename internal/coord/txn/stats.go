package txn

import (
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/coord"
)

// counters count the coordinator's transactions since start.
type counters struct {
	committed, aborted, timedOut atomic.Int64
	lasted                       atomic.Int64 // the total duration of all ended transactions, in ms
}

// Stats describes the transactions of the ids that this node coordinates.
type Stats struct {
	Open   int           // ongoing, or with markers to be written
	Oldest time.Duration // how long the oldest of these has been open

	Committed, Aborted int64         // since start
	TimedOut           int64         // how many of the aborted transactions timed out
	Lasted             time.Duration // the total duration of all ended transactions
}

// Stats returns the current statistics.
func (c *Coordinator) Stats() Stats {
	n := &c.counters
	s := Stats{
		Committed: n.committed.Load(),
		Aborted:   n.aborted.Load(),
		TimedOut:  n.timedOut.Load(),
		Lasted:    time.Duration(n.lasted.Load()) * time.Millisecond,
	}

	now := c.WallTime()
	c.Each(func(st coord.State) {
		for _, o := range st.(*shard).open {
			s.Open++
			s.Oldest = max(s.Oldest, time.Duration(now-o.started)*time.Millisecond)
		}
	})
	return s
}

// ended counts a transaction of which every partition has its marker.
func (n *counters) ended(m *txnMetadata, now int64) {
	if len(m.partitions) == 0 {
		return // There was nothing to end.
	}

	if m.committed() {
		n.committed.Add(1)
	} else {
		n.aborted.Add(1)
	}
	n.lasted.Add(max(now-m.started, 0))
}
