package request

import (
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/partition"
)

// LocalPartitions returns the partitions of a partition.Manager, for Config.Partitions.
func LocalPartitions(m *partition.Manager) Partitions { return localPartitions{m} }

type localPartitions struct{ m *partition.Manager }

// Replica implements Partitions.
func (l localPartitions) Replica(raftGroup uint64) (Partition, bool) {
	p, ok := l.m.Group(raftGroup)
	if !ok {
		return nil, false
	}
	return p, true
}

// NewPoll implements Partitions.
func (l localPartitions) NewPoll() Poll { return localPoll{partition.NewWaiter()} }

type localPoll struct{ w *partition.Waiter }

// Wait implements Poll.
func (l localPoll) Wait(p Partition, offset int64, committed bool) *atomic.Bool {
	return p.(*partition.Partition).Wait(offset, committed, l.w)
}

// C implements Poll.
func (l localPoll) C() <-chan struct{} { return l.w.C() }

// Cancel implements Poll.
func (l localPoll) Cancel() { l.w.Cancel() }
