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
	memory    map[int32]memory           // by node; older releases do not report it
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
	next := Usage{At: now, Disks: map[int32]Disk{}, Bytes: map[uint64]int64{}, Rate: map[uint64]int64{}, written: map[uint64]uint64{}}
	next.held, next.unhealthy = map[int32]map[uint64]int64{}, map[int32]map[uint64]bool{}
	next.heldBefore, next.bytesBefore = u.held, u.Bytes
	next.memory = map[int32]memory{}
	for id, r := range reports {
		if last, known := u.memory[id]; known {
			next.memory[id] = last
		}
		if r == nil {
			next.Disks[id], next.held[id], next.unhealthy[id] = u.Disks[id], u.held[id], u.unhealthy[id]
			continue
		}

		if r.MostReplicas > 0 {
			next.memory[id] = memory{int(min(r.ReplicaCapacity, math.MaxInt)), int(min(r.MostReplicas, math.MaxInt))}
		}
		if r.Hangs {
			next.hanging = append(next.hanging, id)
		}
		next.unhealthy[id] = map[uint64]bool{}
		for _, replica := range r.Unhealthy {
			next.unhealthy[id][replica] = true
		}
		next.held[id] = make(map[uint64]int64, len(r.Replicas))
		next.Disks[id] = Disk{Size: int64(r.DiskSize), Free: int64(r.DiskFree)}
		for _, x := range r.Replicas {
			next.held[id][x.RaftGroup] = int64(x.Bytes)
			next.Bytes[x.RaftGroup] = max(next.Bytes[x.RaftGroup], int64(x.Bytes))
			next.written[x.RaftGroup] = max(next.written[x.RaftGroup], x.Written)
		}
	}
	for _, held := range next.held {
		for g := range held {
			if _, reported := next.Bytes[g]; !reported {
				next.Bytes[g] = u.Bytes[g]
			}
		}
	}

	if passed := now.Sub(u.At).Seconds(); !u.At.IsZero() && passed > 0 {
		for g, n := range next.written {
			if was, ok := u.written[g]; ok && n >= was { // the highest figure falls when its node restarts
				rate := int64(float64(n-was) / passed)
				if old, ok := u.Rate[g]; ok {
					rate = (rate + 3*old) / 4 // a moving average, which smooths out bursts
				}
				next.Rate[g] = rate
			}
		}
	}
	*u = next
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
