package partition

import (
	"errors"
	"math"

	"github.com/chronik-go/chronik/internal/partition/reader"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// The request and the answer of Fetch. Package reader describes their fields.
type (
	FetchRequest = reader.Request
	FetchResult  = reader.Result
	Span         = reader.Span
)

// ErrNoSpan says that the records must be fetched without FetchRequest.SpanFrom. They are in object storage, need
// filtering, or are in a corrupt segment, or too many files are being sent.
var ErrNoSpan = reader.ErrNoSpan

// Fetch reads committed records. Errors: ErrFencedLeaderEpoch, ErrUnknownLeaderEpoch (checked
// first), multiraft.ErrNotLeader, *OffsetOutOfRangeError, ErrOffsetNotAvailable (followers only),
// ErrNoSpan, ErrStorage, *integrity.DamageError (which matches ErrStorage). While records are on their way
// from object storage, the error has a *objformat.Pending, and the result's offsets are valid.
//
// A network-partitioned replica may still believe that it leads, and refuse an offset that exists on
// the new leader. So the caller must call Confirm before it reports such an *OffsetOutOfRangeError
// to a client.
func (p *Partition) Fetch(req FetchRequest) (res FetchResult, err error) {
	if req.Follower {
		p.noteFollowerFetch()
	}

	for {
		if req.Measure == nil && p.mirror.mayHaveFillers(req.Offset) { // Only records that a cluster link has copied need filtering.
			res, err = fetchWithoutFillers(req, p.fetch)
		} else {
			res, err = p.fetch(req)
		}
		if !errors.Is(err, reader.ErrLogChanged) {
			return res, err
		}
	}
}

// fetch makes one attempt of Fetch. It returns reader.ErrLogChanged if the attempt must be repeated.
func (p *Partition) fetch(req FetchRequest) (FetchResult, error) {
	res := FetchResult{HighWatermark: noOffset, LastStable: noOffset, LogStart: noOffset}
	if err := p.reader.MayRead(req.CurrentLeaderEpoch, req.Follower); err != nil {
		return res, err
	}

	// The lower offsets are loaded first, so that a concurrent Apply can't make them overtake the higher ones.
	term := p.machine.Leading()
	res.LogStart = p.offsets.LogStart()
	res.LastStable = p.offsets.LastStable()
	res.HighWatermark = p.offsets.HighWatermark()

	if p.tier.onlyGapBetween(req.Offset, res.LogStart) {
		return fillUpToStart(&req, res), nil
	}

	diverging, err := p.reader.CheckOffset(&req, term, res.LogStart, res.HighWatermark)
	if err != nil || diverging != nil {
		res.Diverging = diverging
		return res, err
	}

	end := res.HighWatermark
	if req.Committed {
		end = res.LastStable
	}
	if req.Offset >= end {
		return res, nil
	}

	if req.Measure != nil {
		err = p.reader.Measure(&req, end, &res)
	} else {
		err = p.reader.Read(&req, end, &res)
	}

	switch {
	case err == nil, errors.Is(err, reader.ErrLogChanged), errors.Is(err, ErrNoSpan):
		return res, err
	case p.tier.lacks(err):
		return p.tier.fetch(req, res, end, p.fetch)
	}
	return res, p.reader.Explain(req.Offset, res.HighWatermark, err)
}

// onlyGapBetween reports whether an offset is below the log start, and the restore has skipped all offsets between them.
func (t *Tier) onlyGapBetween(offset, start int64) bool {
	return t.gap.From <= offset && offset < start && start <= t.gap.To
}

// fillUpToStart answers a fetch with a filler that leads towards the log start. The client has missed no record, so
// its offset must not be out of range: that would make it skip to the end.
func fillUpToStart(req *FetchRequest, res FetchResult) FetchResult {
	const noEpoch = -1
	next := min(res.LogStart, req.Offset+math.MaxInt32)
	filler := record.AppendFillers(nil, req.Offset, next, noEpoch)

	res.More = next < res.HighWatermark
	switch {
	case req.Measure != nil:
		res.Available = len(filler)
	case req.Exact && req.MaxBytes < len(filler):
		res.More = true
	default:
		res.Records = filler
	}
	return res
}
