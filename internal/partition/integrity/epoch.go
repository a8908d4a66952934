package integrity

import (
	"errors"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment"
)

// olderEpoch is a source's answer whose leader epoch is below that of an earlier batch.
type olderEpoch struct {
	replica uint64
	err     error
	first   record.Header // of the answer's first batch
}

// epochsOutvoted says whether a majority of the replicas, or the only source, has contradicted the
// leader epochs here. One source may have wrong records of an earlier term, and the batches that it
// contradicts may be the last right copies.
func (r *repair) epochsOutvoted() bool {
	sources := r.sources(nil)
	n, others := len(r.older), len(sources)+r.unlisted(sources)
	return 2*n > others+1 || n == 1 && others == 1
}

// Replicas that believe the same raised leader epoch refuse the later batches, so the sound ones
// may be too few for epochsOutvoted. The repair then probes one of those: it asks for the batch at
// which the epoch begins here. If only the epoch differs, the source's copy replaces no record.

// startProbe sends that request, once all sources have been asked. It says whether it did.
func (r *repair) startProbe(now time.Time) bool {
	if r.probed == len(r.older) {
		return false
	}
	older, sources := r.older[r.probed], r.sources(nil)
	r.probed++
	i := slices.IndexFunc(sources, func(x multiraft.Peer) bool { return x.Replica == older.replica })
	epochs, ok := errors.AsType[*segment.EpochError](older.err)
	if i < 0 || !ok {
		return false
	}
	r.probe = epochs
	r.openSession(sources[i], epochs.From, now)
	return true
}

// takeProbe reports the probed batch as damaged if the source can correct its epoch.
func (r *repair) takeProbe(c *catchup.Chunk, next int64, now time.Time) (more bool, err error) {
	if c.Status == catchup.Deferred {
		r.late.Store(true) // the answer before each probe may use up the throttle again
		return true, nil   // the batch follows in this session
	}
	b, _ := r.gen.ReadRetained(c.From, maxOffset, 1, nil) // an unreadable batch proves nothing
	own, err := record.Check(b)
	if err != nil || !r.correctsEpoch(c, own, next) {
		return r.askNext(next, now)
	}
	r.noteCorrection(c, own, next)
	r.health.Report(Damage{From: c.From, To: own.LastOffset() + 1, File: r.gen.Dir(), Reason: r.probe.Reason})
	more = r.putOff(now, repairPause)
	for _, x := range r.sources(nil) {
		if x.Replica != r.source.Replica { // it may send the raised epoch again
			r.doubt(x.Replica)
		}
	}
	return more, nil
}

// noteCorrection notes how the source's epoch changes the sum of the batch own, if this replica's
// later batches contradict the raised one too. The file's sum may include the raised epoch. A
// rebuild that differs by just this amount has the same records, and needs no second source.
func (r *repair) noteCorrection(c *catchup.Chunk, own record.Header, next int64) {
	other, _ := record.ParseHeader(c.Batches) // correctsEpoch has checked it
	corrected := own
	corrected.LeaderEpoch = other.LeaderEpoch
	if r.hasLowerEpoch(next, own.LeaderEpoch) {
		r.correction = record.Sum(corrected) - record.Sum(own)
	}
}

// correctsEpoch says whether a chunk begins with the batch own, apart from either replica's
// compaction, and has a lower leader epoch. Compacted batches can't be compared, and the source's
// may be a wrong one. Then this replica's batches from next on must contradict the epoch too.
func (r *repair) correctsEpoch(c *catchup.Chunk, own record.Header, next int64) bool {
	other, err := record.Check(c.Batches)
	if err != nil || other.LeaderEpoch >= own.LeaderEpoch {
		return false
	}
	removed := other.BaseOffset > own.LastOffset()
	compactedThere := c.From < c.Holes && (removed || mayCompactTo(own, other))
	compactedHere := c.From < r.gen.CleanPoint().Holes && mayCompactTo(other, own)
	other.LeaderEpoch = own.LeaderEpoch
	return other == own || (compactedThere || compactedHere) && r.hasLowerEpoch(next, own.LeaderEpoch)
}

// mayCompactTo says whether compaction may have changed one batch into the other. It removes
// records, and gives tombstones and markers a delete horizon from the replica's own clock.
// An emptied batch keeps the largest timestamp of the records that the replica removed last.
func mayCompactTo(before, after record.Header) bool {
	_, hasHorizon := after.DeleteHorizon()
	return after.BaseOffset == before.BaseOffset && after.LastOffset() == before.LastOffset() &&
		(after.Count < before.Count || after.Count == before.Count && (hasHorizon || after.Count == 0))
}

// hasLowerEpoch says whether this replica's batches from next on contradict a leader epoch. The
// damage may have lowered the epoch at next, so that batch counts only if the probed source has
// sent the same one. Otherwise the first later batch with a right CRC decides.
func (r *repair) hasLowerEpoch(next int64, epoch int32) bool {
	for offset, read := next, 0; read < inspectBytes; {
		b, _ := r.gen.Read(offset, maxOffset, 1, nil) // the other reads refuse such a batch
		h, err := record.ParseHeader(b)
		if err != nil || h.LastOffset() < offset {
			return false
		}
		if _, err := record.Check(b); err == nil && offset > next || h == r.older[r.probed-1].first {
			return h.LeaderEpoch < epoch
		}
		if offset > next { // one large batch must not end the search
			read += len(b)
		}
		offset = h.LastOffset() + 1
	}
	return false
}
