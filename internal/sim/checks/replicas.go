package checks

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// Time limits after healing. Cluster.Bound adds election timeouts to them.
const (
	WritableWithin = 10 * time.Second // for every partition to accept a write
	EqualWithin    = 60 * time.Second // for all replicas to catch up and hold the same data
)

// ReplicasEqual returns whether all nodes have the same metadata, and all replicas of every partition have applied the
// same entries.
func (w *Model) ReplicasEqual() bool {
	var img *metadata.Image
	for _, n := range w.Members {
		if n.Unrecoverable {
			continue
		}
		if !n.Up() || !n.Process.Registered {
			return false
		}
		if i := n.Image(); img == nil {
			img = i
		} else if i.Index != img.Index {
			return false
		}
	}
	for _, t := range img.Topics.All() {
		for _, p := range t.Partitions {
			if !w.equalReplicas(t, p) {
				return false
			}
		}
	}
	return true
}

func (w *Model) equalReplicas(t *metadata.Topic, p *metadata.Partition) bool {
	var first *partition.Partition
	var applied uint64
	if p.Change != nil && !w.AnyUnrecoverable() {
		return false
	}
	for _, r := range p.Replicas {
		if w.Nodes[r.Node-1].Unrecoverable || w.wasRemoved(p, r) {
			continue
		}
		if w.Nodes[r.Node-1].Standing != engine.Member {
			return false
		}
		core := w.Nodes[r.Node-1].Process.Core
		v, ok := core.Partitions().Lookup(t.Name, p.Index)
		raft, ok2 := core.RaftGroups().Group(p.Group)
		if !ok || !ok2 || v.Group() != p.Group || v.ReplicaID() != r.ID || len(v.Damage()) > 0 || raft.Fenced() {
			return false
		}
		if raft.Status().LeaderNode < 0 && !w.AnyUnrecoverable() {
			return false // A replica can't be read during an election.
		}
		if first == nil {
			first, applied = v, raft.AppliedIndex()
			continue
		}
		if v.HighWatermark() != first.HighWatermark() || v.LogStart() != first.LogStart() || raft.AppliedIndex() != applied {
			return false
		}
	}
	return true
}

// wasRemoved returns whether a replica was removed from its Raft group while its node still holds
// it. The node deletes it when the change of replicas ends, which never happens if the change waits
// for an unrecoverable node. Such a replica hears of no leader, and its records are old.
func (w *Model) wasRemoved(p *metadata.Partition, r metadata.Replica) bool {
	if p.Change == nil || slices.Contains(p.Change.Target, r.ID) {
		return false
	}
	raft, ok := w.Nodes[r.Node-1].Process.Core.RaftGroups().Group(p.Group)
	return ok && raft.ID() == r.ID && raft.Status().LeaderNode < 0
}

// CheckMetadata compares the metadata of all nodes byte by byte, and then checks the history of
// topics.
func (w *Model) CheckMetadata() {
	var first []byte
	for _, n := range w.Members {
		if n.Unrecoverable {
			continue
		}
		b, err := controller.EncodeImage(n.Image())
		if err != nil {
			w.Fail("node %d: its metadata does not encode: %v", n.ID, err)
			return
		}
		if first == nil {
			first = b
		} else if !bytes.Equal(first, b) {
			w.Fail("node %d holds other metadata than node %d", n.ID, w.IntactNode().ID)
			return
		}
	}
	w.checkHistory(w.IntactNode().Image())
}

// CheckPartition reads every replica of a partition from its log start to its end, compares them,
// and checks their records.
func (w *Model) CheckPartition(p *Partition) {
	if w.Failed != nil {
		return
	}
	t := w.IntactNode().Image().Topics.At(p.Topic)
	if t == nil || int(p.Index) >= len(t.Partitions) {
		w.Fail("%s is missing in the metadata", p)
		return
	}
	var first []byte
	var firstNode int32
	var firstStart, firstHW int64
	for _, r := range t.Partitions[p.Index].Replicas {
		if w.Nodes[r.Node-1].Unrecoverable || w.wasRemoved(t.Partitions[p.Index], r) {
			continue
		}
		v, _ := w.Nodes[r.Node-1].Process.Core.Partitions().Lookup(p.Topic, p.Index)
		if len(v.Damage()) > 0 {
			w.Counts["damage that stays"]++
			continue
		}
		start, hw := v.LogStart(), v.HighWatermark()
		if p.ReadEnd > hw {
			w.Fail("%s on node %d: the log ends at %d, and a consumer has read up to %d", p, r.Node, hw, p.ReadEnd)
			return
		}
		raw, err := ReadTiers(w.Config.Store, v)
		if err != nil {
			w.Fail("%s on node %d: reading from %d to %d: %v", p, r.Node, start, hw, err)
			return
		}
		if p.Compacted == nil && first != nil && start == firstStart && hw == firstHW && bytes.Equal(first, raw) {
			w.Counts["bytes compared"] += len(raw)
			continue // the same bytes were checked on another replica
		}
		end, ok := w.CheckRecords(p, start, raw, fmt.Sprint("node ", r.Node, " in the end"))
		if !ok {
			return
		}
		if end != hw {
			w.Fail("%s on node %d: the log ends at %d, its high watermark is %d", p, r.Node, end, hw)
			return
		}
		if p.Compacted != nil {
			w.Audit(p, start, hw, raw, fmt.Sprint("node ", r.Node, " in the end"))
			w.checkEveryOffset(p, v, r.Node, start, hw)
			w.Counts["bytes compared"] += len(raw)
			w.checkOverlaps(p, hw)
			continue
		}
		if first == nil {
			first, firstNode, firstStart, firstHW = raw, r.Node, start, hw
		} else if !bytes.Equal(first, raw) {
			w.Fail("%s: node %d holds other bytes than node %d", p, r.Node, firstNode)
			return
		}
		w.CheckAcked(p, r.Node, start, hw)
		w.Counts["bytes compared"] += len(raw)
		w.checkOverlaps(p, hw)
	}
}

// CheckAcked checks that a replica, which was read completely, has every acknowledged batch. It
// returns how many there are.
func (w *Model) CheckAcked(p *Partition, node int32, start, hw int64) (found int) {
	for _, b := range p.batches {
		if !b.acked || b.offset+int64(b.Count) <= start {
			continue
		}
		if s := p.stored[b.offset]; b.offset+int64(b.Count) > hw || s.id != b.ID || s.sum == 0 {
			w.Fail("%s on node %d: acknowledged batch %d is not at offset %d (log from %d to %d)", p, node, b.ID, b.offset, start, hw)
			return found
		}
		found++
	}
	return found
}

// checkOverlaps checks that no two batches contain the same offset, among all that were ever seen.
func (w *Model) checkOverlaps(p *Partition, hw int64) {
	last := int64(-1)
	for off := int64(0); off < hw; off++ {
		s, ok := p.stored[off]
		if !ok {
			continue
		}
		if off < last {
			w.Fail("%s: batch %d at offset %d begins before the previous one ends, at %d", p, s.id, off, last)
			return
		}
		last = s.end
	}
}

// CheckBatches checks that every batch of an idempotent producer was acknowledged, and that they
// are in order.
func (w *Model) CheckBatches() {
	last := map[*Sender]int64{}
	for id := uint64(1); id <= w.next; id++ {
		b := w.sent[id]
		if !b.idempotent {
			continue
		}
		if !b.acked {
			w.Fail("%s: batch %d of producer %d was never acknowledged", b.part, id, b.producer)
			return
		}
		if before, ok := last[b.sender]; ok && b.offset <= before {
			w.Fail("%s: batch %d of producer %d is at offset %d, the one before at %d", b.part, id, b.producer, b.offset, before)
			return
		}
		last[b.sender] = b.offset
	}
}
