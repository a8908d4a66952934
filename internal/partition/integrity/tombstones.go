package integrity

import "github.com/chronik-go/chronik/internal/partition/catchup"

// Release e197422 removed tombstones and markers while another replica might still have had the
// records that they deleted. This happened below the offset segment.CleanPoint.Horizon. Until all
// replicas have compacted beyond it (Cleaned), a repair can't combine records of two replicas
// there, and takes all of them from one replica. Once no log of that release can be left, this file
// can be deleted, with Horizon and catchup.Stager.lacksTombstones.

// single is the replica that supplies everything from the log start up to an offset.
type single struct {
	replica uint64
	below   int64
	horizon int64 // its Horizon when it was chosen
}

// lacksTombstones reports whether a chunk can't be used because one of the two replicas has removed
// tombstones that the other may not have: deleted records would stay here for good, or come back
// from the source. The repair then begins again, and takes everything below them from this source.
// The old segments stay in use until all of the new ones are complete.
//
// Nor may another replica fill in for the single source, even one with all tombstones: it may send
// a record whose tombstone the single source lacks. The repair begins again with that replica. It
// also does if the single source loses tombstones meanwhile, whose records it may have sent.
func (r *repair) lacksTombstones(c *catchup.Chunk) bool {
	horizon := max(c.Horizon, r.gen.CleanPoint().Horizon)
	unchanged := r.single.replica == r.source.Replica && c.Horizon <= max(r.single.horizon, c.From)
	if max(horizon, r.single.below) <= c.From || unchanged && horizon <= r.single.below {
		return false
	}
	if r.single.below > 0 { // the single source could not go on
		defer r.pause(r.cfg.Node.Clock.Now(), repairPause)
	}
	r.cfg.Logger.Warn("the source and this replica may have removed different tombstones: everything below them is fetched again", "source", r.source.Node, "removed_below", horizon)
	r.reset()
	r.single = single{replica: r.source.Replica, below: horizon, horizon: c.Horizon}
	return true
}
