package request

import "github.com/chronik-go/chronik/internal/partition"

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
