package tier

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

type restoreAction int

const (
	// downloadRecords appends the origin's next batches to the replicas' files.
	downloadRecords restoreAction = iota
	// copyObjects copies the origin's next objects into the partition's own folder.
	copyObjects
	// skipToEnd ends the restore of a partition whose folder has all objects.
	skipToEnd
)

// decideRestore returns the next step of a partition's restore. source is the list to restore from, and own is the
// partition's current list. inPlace says that both lists are in the same folder.
func decideRestore(source, own *objformat.List, inPlace bool) restoreAction {
	switch {
	case source.Mode != objformat.Tiered:
		return downloadRecords
	case !inPlace && (own.Version == 0 || own.End < source.End):
		return copyObjects
	}
	return skipToEnd
}

// restore takes the next step of filling a partition from its origin.
func (j *job) restore(ctx context.Context) error {
	if j.originList() == metadata.EmptyList {
		return j.importStep(ctx, partition.Import{From: j.partition.HighWatermark(), Last: true})
	}

	origin, err := j.originView(ctx)
	if err != nil {
		return err
	}
	source := origin.List
	step := partition.Import{From: j.partition.HighWatermark(), Start: source.Start}
	switch decideRestore(source, j.tier.List(), j.restoresInPlace()) {
	case copyObjects:
		return j.changeList(ctx, func(next *objformat.List) error { return j.copyNextObjects(ctx, origin, next) })
	case downloadRecords:
		if err := j.download(origin, &step); err != nil {
			return err
		}
	case skipToEnd:
		step.SkipTo = source.End
		step.Last = true
	}
	if step.Last && j.restoresInPlace() && max(step.From, step.SkipTo) == source.End {
		if err := j.adoptList(ctx, source); err != nil {
			return err
		}
	}
	if step.Last && origin.Folder == j.tier.Folder() { // A topic with a new id has no share groups.
		step.Shares = j.source.Shares
	}
	return j.importStep(ctx, step)
}

// addGap makes the last step of a restore skip the offsets of metadata.Origin.Skip.
func (j *job) addGap(step *partition.Import) error {
	if !step.Last || j.origin.Skip == 0 {
		return nil
	}

	end := max(step.From, step.SkipTo)
	_ = record.Each(step.Batches, func(h record.Header, _ []byte) error { // This job has built these batches.
		end = h.LastOffset() + 1
		return nil
	})
	next := end + j.origin.Skip
	step.Batches = record.AppendFillers(step.Batches, end, next, int32(j.term))
	if len(step.Shares) == 0 {
		return nil
	}

	groups, err := share.DecodeState(step.Shares)
	if err != nil {
		return err
	}
	groups.Skip(end, next)
	step.Shares = groups.Encode()
	return nil
}

// explainRestoreError adds advice to the errors of a restore that only an operator can end.
func (j *job) explainRestoreError(err error) error {
	if err != nil && j.tier.RecoveryList() != "" {
		return fmt.Errorf("its recovery waits for the records in the bucket: %w", err)
	}
	if errors.Is(err, objstore.ErrMissing) || errors.Is(err, objformat.ErrDamaged) {
		return fmt.Errorf("its restore waits: %w; bring that object back, "+
			"or delete the topic and restore another backup of it", err)
	}
	return err
}

// adoptList makes the origin's list the partition's own, under a new version.
func (j *job) adoptList(ctx context.Context, source *objformat.List) error {
	return j.changeList(ctx, func(next *objformat.List) error {
		version := next.Version
		*next = *source
		next.Version = version
		next.Cleaned = 0
		return nil
	})
}

// importStep commits a step of the restore.
func (j *job) importStep(ctx context.Context, step partition.Import) error {
	if err := j.addGap(&step); err != nil {
		return err
	}

	j.steps.Add(1)
	err := j.withTimeout(ctx, func(ctx context.Context) error { return j.tier.Import(ctx, j.term, step) })
	if !j.tier.Restoring() { // The last step may have been applied in spite of an error.
		j.log.Info("the partition is restored", "start", j.partition.LogStart(), "end", j.partition.HighWatermark())
		j.source = nil
		j.suspect.Store(true)
	}
	return err
}

// restoresInPlace reports whether the objects of the origin are in the partition's own folder.
func (j *job) restoresInPlace() bool {
	return !j.origin.Foreign && j.originFolder() == j.tier.Folder()
}

func (j *job) originFolder() objformat.Folder {
	return objformat.FolderOf(j.origin.Topic, j.partition.Index())
}

// originList returns the name of the list from which the partition is restored or recovered.
func (j *job) originList() string {
	if name := j.tier.RecoveryList(); name != "" {
		return name
	}
	return j.origin.Lists[j.partition.Index()]
}

// originView returns a view of the list from which the partition is restored.
func (j *job) originView(ctx context.Context) (objformat.View, error) {
	cache := j.service.Cache
	if j.origin.Foreign {
		cache = j.service.Foreign
	}
	if cache == nil {
		return objformat.View{}, errors.New("its restore has not ended: " +
			"start all nodes with --restore and --restore-from until it has")
	}
	folder := j.originFolder()
	if j.source == nil {
		saved, err := objformat.Get[objformat.Saved](ctx, cache.Store(), folder.Key(j.originList()))
		if err != nil {
			return objformat.View{}, err
		}
		j.source = &saved
	}
	return objformat.View{Cache: cache, Folder: folder, List: &j.source.List}.Waiting(ctx), nil
}

// download puts the origin's next batches into step. If no batch is left, it marks step as the last.
func (j *job) download(origin objformat.View, step *partition.Import) error {
	source := origin.List
	got, err := origin.Read(max(step.From, source.Start), math.MaxInt, false)
	if err != nil {
		return err
	}
	if first, err := record.ParseHeader(got.Bytes); err == nil {
		step.Batches = got.Bytes
		step.Holes = source.Holes
		step.SkipTo = min(first.BaseOffset, source.Start)
		return nil
	}
	step.Last = true
	if step.From == 0 { // The origin has no records, so the log begins at its end.
		step.SkipTo = source.End
		step.Start = source.End
	}
	step.Batches, err = j.missingMarkers(origin, step.From)
	return err
}

// missingMarkers returns the transaction markers that lay beyond the end of the origin's list, with offsets from the
// given one on. Only stable records are uploaded, so all listed transactions had ended. A transaction was committed
// unless the origin lists it as aborted.
func (j *job) missingMarkers(origin objformat.View, offset int64) ([]byte, error) {
	aborted, err := origin.Unmarked()
	if err != nil {
		return nil, err
	}
	var batches []byte
	for i, open := range j.partition.OpenTransactions() {
		commit := !slices.ContainsFunc(aborted, func(a index.Aborted) bool { return a.ProducerID == open.ID })
		batch, err := markerFor(open, commit, offset+int64(i), int32(j.term))
		if err != nil {
			return nil, err
		}
		batches = append(batches, batch...)
	}
	return batches, nil
}

// copyNextObjects copies up to objectsPerCommand objects into the partition's folder, and adds
// them to next.
func (j *job) copyNextObjects(ctx context.Context, origin objformat.View, next *objformat.List) error {
	source := origin.List
	if next.Mode != objformat.Tiered { // This is the first step.
		*next = next.Emptied(source.Start)
		next.Mode = objformat.Tiered
		next.Holes = source.Holes
		next.Epochs = source.Epochs
	}
	var objects []objformat.Object
	for at := next.End; at < source.End && len(objects) < objectsPerCommand; {
		o, err := origin.At(at)
		if err != nil {
			return err
		}
		objects = append(objects, o)
		at = o.To
	}
	err := objformat.Parallel(j.service.Clock, len(objects), objectsPerCommand, func(i int) error {
		return j.copyObject(ctx, origin, &objects[i], next.Version)
	})
	if err != nil {
		return err
	}
	return j.addObjects(ctx, next, objects...)
}

// copyObject copies an object of the origin, and gives o its new name for the list of a version.
// A missing object is no error. It is listed all the same, so that readers get an error at its
// offsets, and still get the records of the other objects.
func (j *job) copyObject(ctx context.Context, origin objformat.View, o *objformat.Object, version int64) error {
	if _, err := clock.Recv(j.service.Clock, ctx, j.service.buffers); err != nil {
		return err
	}
	defer func() { j.service.buffers <- nil }() // The buffer is dropped, because the download uses its memory budget.

	data, err := objformat.Load(ctx, origin.Cache.Store(), origin.Folder, *o)
	o.Stamp(version)
	if errors.Is(err, objstore.ErrMissing) {
		// After the restore, reuploadMissing replaces this report with one that has the offsets.
		j.recordOutcome(ctx, &j.loss, fmt.Errorf("objects are missing in its origin: %w", err))
		return nil
	}
	if err != nil {
		return err
	}
	return j.put(ctx, *o, data)
}
