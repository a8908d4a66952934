package controller

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// stallLimit is how long all reassignments may go without progress before they stop counting toward
// maxConcurrentMoves.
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
	for group, ref := range img.Groups.All() {
		p := ref.Partition
		if p.Change == nil {
			continue
		}

		move, known := s.moves[group]
		filled := use.filled(p)
		began := !known || move.number != p.Change.Number
		advanced := filled > move.filled && use.catchingUp(p)
		if began || advanced {
			move = moveProgress{number: p.Change.Number, filled: filled}
			s.since = now
		}
		moves[group] = move
	}
	if len(moves) < len(s.moves) { // A move has ended.
		s.since = now
	}
	s.moves = moves

	stalled := map[uint64]bool{}
	for group, move := range moves {
		if move.stalled || use.At.Sub(s.since) >= stallLimit {
			move.stalled = true
			moves[group] = move
			stalled[group] = true
		}
	}
	return stalled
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

// catchingUp reports whether a new replica is still catching up: it has grown since the previous reports, and not
// merely by about the size of the newly produced records. Usage.filled alone can't show this. It also rises for a
// replica that has caught up, as long as another replica is larger, for example because of deleted records in its first
// segment.
func (u *Usage) catchingUp(p *metadata.Partition) bool {
	produced := u.Bytes[p.Group] - u.bytesBefore[p.Group]
	tolerance := produced / 8

	return slices.ContainsFunc(p.Target(), func(r metadata.Replica) bool {
		isNew := !slices.Contains(p.Replicas, r)
		grown := u.held[r.Node][p.Group] - u.heldBefore[r.Node][p.Group]
		onlyKeepsPace := max(grown-produced, produced-grown) <= tolerance
		return isNew && grown > 0 && !onlyKeepsPace
	})
}
