package controller

import (
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Usage describes the nodes' disks and partitions, as far as they have reported them. The zero
// value knows nothing.
type Usage struct {
	// At is when the last reports were added.
	At    time.Time
	Disks map[int32]Disk // by node
	// Bytes is the size of a partition's replica, and Rate the bytes a second that are written to
	// it, by Raft group.
	Bytes, Rate map[uint64]int64

	written   map[uint64]uint64          // total bytes written, by Raft group; the maximum over its replicas
	held      map[int32]map[uint64]int64 // the bytes of each replica, by node and Raft group
	unhealthy map[int32]map[uint64]bool  // by node and replica id (gossip.Report.Unhealthy)
	memory    map[int32]memory           // by node
	hanging   []int32                    // the nodes whose write-ahead log is stalled

	// heldBefore and bytesBefore are the values of held and Bytes from the previous round of reports.
	heldBefore  map[int32]map[uint64]int64
	bytesBefore map[uint64]int64

	stalled map[uint64]bool // the Raft groups whose reassignments are stalled; Balance sets it
	absent  []int32         // the undrained nodes that have been offline for too long; Balance sets it
}

// memory has the fields of placement.Node with the same names.
type memory struct{ replicaCapacity, mostReplicas int }

// Disk is the disk of a node, in bytes.
type Disk struct{ Size, Free int64 }

// Add replaces the figures by the nodes' current reports. The rates follow from the difference to
// the reports before. A node whose report is nil keeps its last figures, because an unknown disk
// would get any number of replicas.
func (u *Usage) Add(now time.Time, reports map[int32]*gossip.Report) {
	next := Usage{
		At:          now,
		Disks:       map[int32]Disk{},
		Bytes:       map[uint64]int64{},
		Rate:        map[uint64]int64{},
		written:     map[uint64]uint64{},
		held:        map[int32]map[uint64]int64{},
		unhealthy:   map[int32]map[uint64]bool{},
		memory:      map[int32]memory{},
		heldBefore:  u.held,
		bytesBefore: u.Bytes,
	}

	for node, report := range reports {
		if last, known := u.memory[node]; known {
			next.memory[node] = last
		}
		if report != nil {
			next.addReport(node, report)
			continue
		}
		next.Disks[node] = u.Disks[node]
		next.held[node] = u.held[node]
		next.unhealthy[node] = u.unhealthy[node]
	}

	// A partition keeps its last size if all of its replicas are on nodes without a report.
	for _, held := range next.held {
		for group := range held {
			if _, reported := next.Bytes[group]; !reported {
				next.Bytes[group] = u.Bytes[group]
			}
		}
	}

	next.deriveRates(u)
	*u = next
}

// addReport records the figures of one node.
func (u *Usage) addReport(node int32, report *gossip.Report) {
	u.Disks[node] = Disk{Size: int64(report.DiskSize), Free: int64(report.DiskFree)}
	if report.MostReplicas > 0 {
		u.memory[node] = memory{
			replicaCapacity: int(min(report.ReplicaCapacity, math.MaxInt)),
			mostReplicas:    int(min(report.MostReplicas, math.MaxInt)),
		}
	}
	if report.Hangs {
		u.hanging = append(u.hanging, node)
	}

	u.unhealthy[node] = map[uint64]bool{}
	for _, replica := range report.Unhealthy {
		u.unhealthy[node][replica] = true
	}

	u.held[node] = make(map[uint64]int64, len(report.Replicas))
	for _, replica := range report.Replicas {
		group := replica.RaftGroup
		u.held[node][group] = int64(replica.Bytes)
		u.Bytes[group] = max(u.Bytes[group], int64(replica.Bytes))
		u.written[group] = max(u.written[group], replica.Written)
	}
}

// deriveRates fills u.Rate from the bytes that were written since the previous round of reports.
func (u *Usage) deriveRates(previous *Usage) {
	seconds := u.At.Sub(previous.At).Seconds()
	if previous.At.IsZero() || seconds <= 0 {
		return
	}

	for group, written := range u.written {
		// The total falls when the node that has reported the highest one restarts.
		before, known := previous.written[group]
		if !known || written < before {
			continue
		}

		rate := int64(float64(written-before) / seconds)
		if oldRate, ok := previous.Rate[group]; ok {
			rate = (rate + 3*oldRate) / 4 // A moving average smooths out bursts.
		}
		u.Rate[group] = rate
	}
}

// unhealthyNodes returns the nodes that have reported their replica of a partition as unhealthy.
func (u *Usage) unhealthyNodes(p *metadata.Partition) (nodes []int32) {
	for _, r := range p.All() {
		if u.unhealthy[r.Node][r.ID] {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}
