package partition

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/partition/reader"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

var errNoBucket = errors.New("these records are in the bucket, and this node was started without --remote-url")

func (t *Tier) view() (objformat.View, error) {
	b := t.bucket
	if b == nil {
		return objformat.View{}, errNoBucket
	}
	return objformat.View{Cache: b.Cache, Folder: t.Folder(), List: t.List()}, nil
}

// lacks reports whether a local read has failed because its offset is below the local files but not below the log start
// offset. Object storage then has the records.
func (t *Tier) lacks(err error) bool {
	oe, ok := errors.AsType[*segment.OffsetError](err)
	belowFiles := ok && oe.Offset < oe.Start && oe.Offset >= t.offsets.LogStart()
	return belowFiles && (t.List().Serves() || t.Config().Tiering.Offloads)
}

// fetch completes the answer to a fetch below the local start. No failure of the store becomes
// ErrOffsetOutOfRange, because consumers would skip records. refetch starts the fetch again at a later offset.
func (t *Tier) fetch(
	req FetchRequest, res FetchResult, end int64, refetch func(FetchRequest) (FetchResult, error),
) (FetchResult, error) {
	switch {
	case req.Measure != nil:
		res.More = true
		return res, nil
	case req.SpanFrom > 0:
		return res, ErrNoSpan
	}

	v, err := t.view()
	if err != nil {
		return res, fmt.Errorf("%w: %w", ErrStorage, err)
	}
	if req.Offset >= v.List.End { // A full copy has brought files that are newer than the list.
		return res, fmt.Errorf("%w: offset %d is not in this replica's object list yet", ErrOffsetNotAvailable, req.Offset)
	}
	got, err := v.Read(req.Offset, req.MaxBytes, req.Exact)
	switch {
	case err != nil:
		t.missed.CompareAndSwap(false, errors.Is(err, objstore.ErrMissing))
		return res, fmt.Errorf("%w: %w", ErrStorage, err)
	case len(got.Bytes) == 0 && got.Next > req.Offset: // The list ends in a gap.
		req.Offset, req.LastFetchedEpoch = got.Next, -1
		return refetch(req)
	case got.Next > end: // The list has grown since the fetch began.
		return res, reader.ErrLogChanged
	}

	if len(got.Bytes) > req.MaxBytes && req.Reserve != nil {
		reserved := req.Reserve(len(got.Bytes))
		if !reserved {
			res.More = true
			return res, nil
		}
	}
	if req.Committed {
		res.Aborted = got.Aborted
	}
	res.Records, res.More = append(req.Buf[:0], got.Bytes...), got.Next < end
	return res, nil
}

// findTime is reader.Reader.FindTime for both tiers. It searches the local files first, because they
// may be deleted meanwhile.
func (t *Tier) findTime(ctx context.Context, timestamp int64, committed bool) (offset, ts int64, epoch int32, err error) {
	offset, ts, epoch, err = t.reader.FindTime(timestamp, committed)
	start, local := t.offsets.LogStart(), t.LocalStart()
	if err != nil || local <= start || !t.List().Serves() {
		return offset, ts, epoch, err
	}
	v, err := t.view()
	if err != nil {
		return -1, -1, -1, fmt.Errorf("%w: %w", ErrStorage, err)
	}
	older := *v.List // Only objects that matter are searched, so a recent record is found without object storage.
	older.Objects = slices.DeleteFunc(slices.Clone(older.Objects), func(o objformat.Object) bool {
		return o.From >= local || timestamp == TimestampMax && o.Newest < ts
	})
	v.List = &older
	var found objformat.Found
	if timestamp == TimestampMax {
		found, err = v.Waiting(ctx).Newest(start)
	} else {
		found, err = v.Waiting(ctx).FirstSince(timestamp, start)
	}
	switch {
	case err != nil:
		return -1, -1, -1, fmt.Errorf("%w: %w", ErrStorage, err)
	case found.Offset < 0, timestamp == TimestampMax && found.Timestamp < ts:
		return offset, ts, epoch, nil
	}
	return found.Offset, found.Timestamp, found.Epoch, nil
}

// border answers ListOffsets for the special timestamps that name a border of the log or of its
// tiers (KIP-405, KIP-1023). Both results are -1 if there is none.
func (t *Tier) border(timestamp int64) (offset int64, epoch int32) {
	list := t.List()
	offset, epoch = t.offsets.LogStart(), -1
	switch enabled := t.Config().Tiering.Enabled; {
	case timestamp == TimestampEarliest:
	case timestamp == TimestampEarliestLocal:
		offset = t.LocalStart()
	case timestamp == TimestampEarliestPendingUpload && enabled:
		offset = max(offset, list.End)
	case timestamp == TimestampLatestTiered && enabled && list.End > offset:
		offset = list.End - 1
	default:
		return -1, -1
	}
	_ = t.store.With(func(l *segment.Log) error {
		if hw := t.offsets.HighWatermark(); offset < hw {
			epoch = t.reader.Epochs(l).At(offset)
		} else if e := t.role.LeaderEpoch(); offset == hw && e > 0 {
			epoch = e // there is no record yet: the next one has this epoch
		}
		return nil
	})
	return offset, epoch
}

// startUnder returns the log start that a retention asks for, as far as that is known without
// waiting for object storage.
func (t *Tier) startUnder(r Retention) (start int64) {
	now := t.clock.Now()
	view, noBucket := t.view()
	_ = t.store.With(func(l *segment.Log) error {
		if noBucket == nil && l.State().Start > t.offsets.LogStart() {
			start, _ = view.Retained(r.InBucket(now, segment.Uploads{Log: l}.BytesFrom(view.List.End)))
		} else {
			start = l.RetentionStart(now, segment.Config{RetentionBytes: r.Bytes, RetentionAge: r.Age, Scheduled: math.MaxInt64})
		}
		return nil
	})
	return start
}
