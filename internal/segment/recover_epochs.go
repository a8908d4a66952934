package segment

import (
	"math"

	"github.com/chronik-go/chronik/internal/record"
)

// rebuildEpochs reads the leader epochs of the trusted part of the log from its batches, because
// leader-epoch-checkpoint can't be used. A stop after a trim or a repair is enough for that. The
// trusted part ends at byte pos of the segment with the index from.
func (r *recovery) rebuildEpochs(from int, pos int64) error {
	l := r.l
	l.logger.Warn("the file of leader epochs is missing or damaged; reading them from the batches", "dir", l.dir)
	// Changed headers are mended first, because mend believes the known epochs.
	for _, s := range l.segs[:from] {
		if _, _, err := mendOrDrift(l, s); err != nil {
			return err
		}
	}
	last := l.segs[from]
	if _, _, err := mendByPoint(last, l, r.point); err != nil {
		return err
	}
	for i, s := range l.segs[:from] {
		if err := r.readEpochsOf(s, s.size, l.segs[i+1].base); err != nil {
			return err
		}
	}
	return r.readEpochsOf(last, pos, r.point.offset)
}

// readEpochsOf notes the epochs in a segment's first size bytes, which end at the offset end. If a
// header is damaged, it reads them again with CRCs, and takes the epochs of all sound batches.
func (r *recovery) readEpochsOf(s *segment, size, end int64) error {
	r.dropEpochsOfOverlap(s)
	before := r.l.epochs
	err := walk(&s.log, 0, size, -1, math.MaxInt64, func(h record.Header, _ int64) (bool, error) {
		r.noteEpoch(h)
		return false, nil
	})
	damaged := damageOf(err)
	if damaged == nil {
		return err
	}
	r.noteDamage(damaged.File, damaged.Offset, damaged.Reason)
	r.l.epochs = before
	f := r.l.batchFile(s, size, end).lenient()
	var buf []byte
	for at, next := int64(0), s.base; at < size; {
		h, pos, grown, sound, err := f.next(at, next, buf)
		if err != nil || !sound {
			return err
		}
		r.noteEpoch(h)
		at, next, buf = pos+int64(h.Size()), h.LastOffset()+1, grown
	}
	return nil
}
