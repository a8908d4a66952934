package integrity

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
)

// The records of a lost file are in no index, and the segment in front of it seems to hold their
// offsets. So answers from the indexes must be checked against the known damage. The damage is
// looked up first, because a repair may end meanwhile.

// Missing returns the first damage above an offset that may be a lost file, or the lost end of one.
// Records that were written before the time since, in ms, do not count. l is the log in use.
func (h *Health) Missing(l *segment.Log, offset, since int64) *DamageError {
	if !h.Unfit() {
		return nil
	}
	for _, d := range h.Damage() {
		if d.To > offset && !d.Rough && segment.EndsInGap(l, d.From, d.To, since) {
			return &DamageError{Topic: h.cfg.Topic, Partition: h.cfg.Index, Damage: d}
		}
	}
	return nil
}

// Aborted is segment.Log.Aborted. It fails if a lost file may have held a marker for the answer.
// lastAbort is the offset after the partition's last abort marker.
func (h *Health) Aborted(l *segment.Log, from, to, lastAbort int64) ([]segment.AbortedTxn, error) {
	if lost := h.Missing(l, from, 0); lost != nil && lost.Damage.From < lastAbort {
		before, err := l.Aborted(from, lost.Damage.From)
		decides := func(x segment.AbortedTxn) bool { return x.Last < lost.Damage.From && x.Stable >= to }
		if err != nil || !slices.ContainsFunc(before, decides) {
			return nil, lost
		}
	}
	return l.Aborted(from, to)
}

// RetentionStart is segment.Log.RetentionStart for an offset that all replicas will take. A lost
// file does not count as deleted, and its records are as young as the file behind it. The
// times of diverged records are not those of the right ones, which count as young as the verdict.
func (h *Health) RetentionStart(l *segment.Log, now time.Time, cfg segment.Config) (offset, unsure int64) {
	h.mu.Lock()
	if h.Diverged() && now.Sub(h.divergedAt) <= cfg.RetentionAge {
		cfg.RetentionAge = -1
	}
	h.mu.Unlock()
	start, first := h.cfg.Partition.LogStart(), l.StartOffset()
	lost := h.Missing(l, start, now.UnixMilli()-cfg.RetentionAge.Milliseconds())
	offset, unsure = l.RetentionStart(now, cfg)
	if lost != nil && offset > lost.Damage.From {
		cfg.RetentionAge = -1
		bySize, _ := l.RetentionStart(now, cfg)
		offset = max(bySize, lost.Damage.From)
	}
	if offset <= first {
		return start, unsure
	}
	return offset, unsure
}
