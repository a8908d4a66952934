package tier

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/bucket"
	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

// restore takes the next step of filling a partition from its origin. A tiered one gets the objects
// in its own folder, unless they are there. Any other gets the records in its files.
func (j *job) restore(ctx context.Context) error {
	from, err := j.originView(ctx)
	if err != nil {
		return err
	}
	src, end := from.List, j.p.HighWatermark()
	inPlace := j.inPlace()
	step := partition.Import{From: end, Start: src.Start}
	switch own := j.t.List(); {
	case src.Mode != remote.Tiered:
		err = j.download(from, &step)
	case !inPlace && (own.Version == 0 || own.End < src.End):
		return j.change(ctx, func(next *remote.List) error { return j.copyObjects(ctx, from, next) })
	default:
		step.SkipTo, step.Last = src.End, true
	}
	if err == nil && step.Last && inPlace && max(end, step.SkipTo) == src.End {
		err = j.change(ctx, func(next *remote.List) error {
			version := next.Version
			*next = *src
			next.Version, next.Cleaned = version, 0
			return nil
		})
	}
	if err != nil {
		return err
	}
	if step.Last && from.Folder == j.t.Folder() { // Under another id the topic has no groups.
		step.Shares = j.source.Shares
	}
	j.steps.Add(1)
	err = j.bounded(ctx, func(ctx context.Context) error { return j.t.Import(ctx, j.term, step) })
	if !j.t.Restoring() {
		j.log.Info("the partition is restored", "start", j.p.LogStart(), "end", j.p.HighWatermark())
		j.source = nil
		j.suspect.Store(true)
	}
	return err
}

// inPlace says that the objects of the origin are in the partition's own folder.
func (j *job) inPlace() bool {
	return !j.origin.Foreign && remote.FolderOf(j.origin.Topic, j.p.Index()) == j.t.Folder()
}

func (j *job) originView(ctx context.Context) (remote.View, error) {
	v := remote.View{Cache: j.s.Cache, Folder: remote.FolderOf(j.origin.Topic, j.p.Index())}
	if j.origin.Foreign {
		if v.Cache = j.s.Foreign; v.Cache == nil {
			return v, errors.New("its restore has not ended: start all nodes with --restore and --restore-from until it has")
		}
	}
	if j.source == nil {
		saved, err := remote.Get[remote.Saved](ctx, v.Cache.Store(), v.Folder.Key(j.origin.Lists[j.p.Index()]))
		if err != nil {
			return v, err
		}
		j.source = &saved
	}
	v.List = &j.source.List
	return v.Waiting(ctx), nil
}

// download puts the next batches into a step. The last step gets the markers that lay behind the
// list's end. All its transactions had ended, and those that it does not call aborted are
// committed.
func (j *job) download(from remote.View, step *partition.Import) error {
	got, err := from.Read(max(step.From, from.List.Start), math.MaxInt, false)
	if err != nil {
		return err
	}
	if first, err := record.ParseHeader(got.Bytes); err == nil {
		step.Batches, step.Holes, step.SkipTo = got.Bytes, from.List.Holes, min(first.BaseOffset, from.List.Start)
		return nil
	}
	if step.Last = true; step.From == 0 {
		step.SkipTo, step.Start = from.List.End, from.List.End
	}
	aborted, err := from.Unmarked()
	for i, x := range j.p.OpenTransactions() {
		m := record.Marker{ProducerID: x.ID, ProducerEpoch: x.Epoch, First: x.TransactionStart}
		m.Commit = !slices.ContainsFunc(aborted, func(a seal.Aborted) bool { return a.ProducerID == x.ID })
		batch, err := m.Batch(x.LastTime)
		if err != nil {
			return err
		}
		record.SetOffset(batch, step.From+int64(i), int32(j.term))
		step.Batches = append(step.Batches, batch...)
	}
	return err
}

// copyObjects copies one round of objects into the partition's folder. One that is missing is
// listed all the same: readers get an error there, and the records of the others.
func (j *job) copyObjects(ctx context.Context, from remote.View, next *remote.List) error {
	s, src := j.s, from.List
	if next.Mode != remote.Tiered {
		*next = next.Emptied(src.Start)
		next.Mode, next.Holes, next.Epochs = remote.Tiered, src.Holes, src.Epochs
	}
	var objects []remote.Object
	for at := next.End; at < src.End && len(objects) < roundObjects; {
		o, err := from.At(at)
		if err != nil {
			return err
		}
		objects, at = append(objects, o), o.To
	}
	err := remote.Parallel(s.Clock, len(objects), roundObjects, func(i int) error {
		if _, err := clock.Recv(s.Clock, ctx, s.buffers); err != nil {
			return err
		}
		defer func() { s.buffers <- nil }() // The download takes its place.
		data, err := remote.Load(ctx, from.Cache.Store(), from.Folder, objects[i])
		if objects[i].Stamp(next.Version); errors.Is(err, bucket.ErrMissing) {
			j.note(ctx, &j.loss, fmt.Errorf("%s in its origin: %w", remote.Lost, err)) // until mend says more
			return nil
		} else if err != nil {
			return err
		}
		return j.put(ctx, objects[i], data)
	})
	if err != nil {
		return err
	}
	return j.add(ctx, next, objects...)
}
