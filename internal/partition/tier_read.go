package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/partition/reader"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

var errNoBucket = errors.New("these records are in the bucket, and this node was started without --remote-url")

func (t *Tier) view() (objformat.View, error) {
	b := t.p.manager.cfg.Bucket
	if b == nil {
		return objformat.View{}, errNoBucket
	}
	return objformat.View{Cache: b.Cache, Folder: t.Folder(), List: t.List()}, nil
}

// lacks reports whether a local read has failed because its offset is below the local files but not below the log start
// offset. Object storage then has the records.
func (t *Tier) lacks(err error) bool {
	oe, ok := errors.AsType[*segment.OffsetError](err)
	belowFiles := ok && oe.Offset < oe.Start && oe.Offset >= t.p.LogStart()
	return belowFiles && (t.List().Serves() || t.Config().Tiering.Offloads)
}

// fetch completes the answer to a fetch below the local start. No failure of the store becomes
// ErrOffsetOutOfRange, because consumers would skip records.
func (t *Tier) fetch(req FetchRequest, res FetchResult, end int64) (FetchResult, error) {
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
		return t.p.fetch(req)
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
	offset, ts, epoch, err = t.p.reader.FindTime(timestamp, committed)
	start, local := t.p.offsets.LogStart(), t.LocalStart()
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
	p, list := t.p, t.List()
	offset, epoch = p.offsets.LogStart(), -1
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
	_ = p.store.With(func(l *segment.Log) error {
		if hw := p.offsets.HighWatermark(); offset < hw {
			epoch = p.reader.Epochs(l).At(offset)
		} else if e := p.LeaderEpoch(); offset == hw && e > 0 {
			epoch = e // there is no record yet: the next one has this epoch
		}
		return nil
	})
	return offset, epoch
}
