package controller

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// stallLimit is how long all reassignments may go without progress before they stop counting toward
// movesAtOnce.
const stallLimit = time.Minute

// stallDetector finds reassignments that are stalled for a reason that the controller can't see, such as a
// broken link between two other nodes, or a replica that the Raft group has removed for an earlier target.
//
// It evaluates all reassignments together, because a single one may pause while its leader copies other
// partitions first.
type stallDetector struct {
	since time.Time               // when a move last began, advanced or ended
	moves map[uint64]moveProgress // by Raft group
}

// moveProgress is how far a change of a partition's replicas has come.
type moveProgress struct {
	number  uint64 // metadata.Change.Number
	filled  int64  // the result of Usage.filled when the change last advanced
	stalled bool   // the change was found stalled, and has not advanced since
}

// observe compares the reassignments with those of the last call, and returns the Raft groups whose
// reassignments are stalled. Only reports taken after stallLimit has passed can show a stall.
func (s *stallDetector) observe(img *metadata.Image, use *Usage, now time.Time) map[uint64]bool {
	moves := map[uint64]moveProgress{}
	for id, ref := range img.Groups.All() {
		p := ref.Partition
		if p.Change == nil {
			continue
		}
		m, known := s.moves[id]
		filled := use.filled(p)
		if !known || m.number != p.Change.Number || filled > m.filled && use.copies(p) {
			m, s.since = moveProgress{number: p.Change.Number, filled: filled}, now
		}
		moves[id] = m
	}
	if len(moves) < len(s.moves) {
		s.since = now
	}
	s.moves = moves
	standing := map[uint64]bool{}
	for id, m := range moves {
		if m.stalled || use.At.Sub(s.since) >= stallLimit {
			m.stalled = true
			moves[id], standing[id] = m, true
		}
	}
	return standing
}

// filled measures the progress of a reassignment. It sums the sizes of the new replicas, each in millionths of the
// partition's size.
func (u *Usage) filled(p *metadata.Partition) (sum int64) {
	for _, r := range p.Target() {
		if size := u.Bytes[p.Group]; size > 0 && !slices.Contains(p.Replicas, r) {
			sum += int64(float64(u.held[r.Node][p.Group]) / float64(size) * 1e6)
		}
	}
	return sum
}

// copies reports whether a new replica is still catching up: it has grown since the previous reports, and not merely
// by about the size of the newly produced records. Usage.filled alone can't show this. It also rises for a replica
// that has caught up, as long as another replica is larger, for example because of deleted records in its first
// segment.
func (u *Usage) copies(p *metadata.Partition) bool {
	written := u.Bytes[p.Group] - u.bytesBefore[p.Group]
	return slices.ContainsFunc(p.Target(), func(r metadata.Replica) bool {
		grown := u.held[r.Node][p.Group] - u.heldBefore[r.Node][p.Group]
		follows := max(grown-written, written-grown) <= written/8
		return !slices.Contains(p.Replicas, r) && grown > 0 && !follows
	})
}
