package tier

import (
	"context"
	"errors"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/segment/manifest"
)

// mirrors reports whether the list of a log must be replaced as a whole. Parts of a compacted log
// from different times do not fit together: a record's successor may be missing, or a deleted value
// may lack its tombstone.
func mirrors(list *remote.List, cfg *partition.TopicConfig, st segment.State) bool {
	return !list.Serves() && (cfg.Compaction.Enabled || st.Holes > st.Start)
}

// fingerprint changes with each pass of compaction that has an effect.
func fingerprint(c manifest.Cleaning) int64 {
	return (c.Holes*1_000_003+c.Clean)*1_000_003 + c.DeleteAt
}

// mirror makes next equal to the whole local log. It reads the log from the oldest record on while
// no pass begins, as a coordinator does: so it finds the tombstone of each record that it has read.
func (j *job) mirror(ctx context.Context, next *remote.List) error {
	defer j.p.PauseCompaction()()
	for read := false; ; read = true {
		st, err := j.state()
		end, changed := j.p.LastStable(), fingerprint(st.Cleaning) != next.Cleaned
		switch {
		case err != nil:
			return err
		case st.Holes > end:
			return errors.New("the replica's files are ahead of its applied state")
		case read && !changed: // A pass that was under way has not moved on.
			next.Uploaded = j.s.Clock.Now().UnixMilli()
			return j.describe(next)
		case changed && st.Holes > next.Start:
			if err := j.refresh(ctx, next); err != nil {
				return err
			}
		}
		next.Cleaned = fingerprint(st.Cleaning)
		if err := j.extend(ctx, next, end); err != nil {
			return err
		}
	}
}

// refresh keeps the objects that equal the local log, and uploads the ranges between them again.
func (j *job) refresh(ctx context.Context, next *remote.List) error {
	old := *next
	*next, j.cleaning.wanted = old.Emptied(old.Start), true
	var buf []byte
	return j.view(ctx, &old).Each(func(o remote.Object) error {
		var sum uint64
		j.steps.Add(1)
		err := j.t.Local(func(l *segment.Log) (err error) {
			for at := max(o.From, old.Start); at < o.To && err == nil; {
				if buf, at, err = l.Read(segment.Request{Offset: at, Limit: o.To, MaxBytes: 1 << 20, Buf: buf}); err == nil {
					err = record.Each(buf, func(h record.Header, _ []byte) error {
						sum += record.Sum(h)
						return nil
					})
				}
			}
			return err
		})
		// A small object joins the changed range before it, so that their number does not grow.
		if err != nil || int64(sum) != o.Sum || next.End < o.From && o.Bytes < j.s.ObjectBytes/4 {
			return err
		}
		if err := j.extend(ctx, next, o.From); err != nil {
			return err
		}
		return j.add(ctx, next, o)
	})
}

// extend uploads all records from the end of next up to an offset.
func (j *job) extend(ctx context.Context, next *remote.List, end int64) (err error) {
	for next.End < end && err == nil {
		err = j.round(ctx, next, end, func(_, _ int64) bool { return true })
	}
	return err
}
