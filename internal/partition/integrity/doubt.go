package integrity

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/multiraft"
)

// attempts describes a segment's consecutive rebuilds that gave another sum than the old file had.
type attempts struct {
	count     int
	sources   []uint64          // at the end of each of them, sorted
	refused   bool              // a source was throttled, behind or damaged: it may have the batches later
	differing map[uint64]uint64 // Rebuild.Difference, by the source that supplied the rebuild alone
}

// restartIfChanged forgets the earlier rebuilds if the sources have changed since. A removed source
// has no vote, and a new one may not have been asked.
func (a *attempts) restartIfChanged(sources []multiraft.Peer) {
	var ids []uint64
	for _, x := range sources {
		ids = append(ids, x.Replica)
	}
	if slices.Sort(ids); !slices.Equal(ids, a.sources) {
		*a = attempts{sources: ids, refused: a.refused}
	}
}

// add counts a rebuild, and returns how many sources have supplied the same batches alone.
func (a *attempts) add(suppliers []uint64, difference uint64) (agreeing int) {
	if a.count++; a.differing == nil {
		a.differing = map[uint64]uint64{}
	}
	if len(suppliers) == 1 {
		a.differing[suppliers[0]] = difference
	}
	for _, other := range a.differing {
		if other == difference {
			agreeing++
		}
	}
	return agreeing
}

// doubt moves a replica to the end of the sources.
func (r *repair) doubt(replica uint64) { r.doubted = moveToEnd(r.doubted, replica) }

// doubtSupplier doubts the least doubted supplier of this rebuild, so that each gets its turn.
func (r *repair) doubtSupplier() {
	r.doubt(slices.MinFunc(r.suppliers, func(x, y uint64) int {
		return slices.Index(r.doubted, x) - slices.Index(r.doubted, y)
	}))
}

func moveToEnd(ids []uint64, id uint64) []uint64 {
	return append(slices.DeleteFunc(ids, func(x uint64) bool { return x == id }), id)
}

// triesOtherSource drops a complete rebuild if the new batches are not those that this replica had,
// and says whether it did. One of the replicas may have wrong records then, and a copy of a wrong
// source's could outvote the right ones at the next comparison.
//
// The first attempt may have mixed its sources, so each of them gets another one in which it is
// asked first. Other batches are accepted only if a majority of the replicas has sent the same
// ones, or if there is no second source. A silent source may have the last right copy.
func (r *repair) triesOtherSource(now time.Time) bool {
	peers := r.sources(nil)
	sources, a, difference := len(peers), r.attempts, r.build.Difference()
	if len(r.suppliers) == 0 || r.replacesDiverged() || difference == 0 || difference == r.correction {
		return false
	}
	sources += r.unlisted(peers)
	if sources > 0 && r.supplierRemoved() { // the attempt says nothing about the remaining sources
		r.reset()
		return true
	}
	if sources < 2 {
		return false
	}
	a.restartIfChanged(peers)
	if agreeing := a.add(r.suppliers, difference); 2*agreeing > sources+1 {
		return false
	}
	r.doubtSupplier()
	if a.count > sources {
		base, _ := r.build.Range()
		r.cfg.Logger.Warn("damaged records can't be fetched yet; trying again", "offset", base, "replicas_asked", sources)
		r.putOff(now, repairPause)
		r.inspectAgain(now) // a wrong source's epoch may have made sound records count as damaged
		return true
	}
	r.reset()
	r.attempts = a
	return true
}

// supplier returns the replica that sent the last chunk of this rebuild, or 0.
func (r *repair) supplier() uint64 {
	if len(r.suppliers) == 0 {
		return 0
	}
	return r.suppliers[len(r.suppliers)-1]
}

// supplierRemoved says whether a supplier of this rebuild is no longer a source.
func (r *repair) supplierRemoved() bool { return slices.ContainsFunc(r.suppliers, r.removed) }

// removed says whether a replica is no longer a source.
func (r *repair) removed(id uint64) bool {
	return !slices.ContainsFunc(r.sources(nil), func(x multiraft.Peer) bool { return x.Replica == id })
}

// replacesDiverged says whether the rebuild covers diverged records, so that the old sum is wrong.
func (r *repair) replacesDiverged() bool {
	base, end := r.build.Range()
	return slices.ContainsFunc(r.health.Damage(), func(d Damage) bool {
		return d.Diverged && d.From < end && base < d.To
	})
}

// unlisted counts the possible members that are not among the sources. The metadata may be
// outdated, and so may Raft's configuration unless this replica leads.
func (r *repair) unlisted(sources []multiraft.Peer) int {
	raft := r.cfg.Partition.Raft()
	if raft == nil {
		return 0
	}
	ids := map[uint64]bool{}
	for _, id := range raft.MemberIDs() {
		ids[id] = true
	}
	if r.cfg.Partition.Leading() == 0 {
		for _, peer := range raft.Peers() {
			ids[peer.Replica] = true
		}
	}
	for _, peer := range sources {
		delete(ids, peer.Replica)
	}
	delete(ids, raft.ID())
	return len(ids)
}
