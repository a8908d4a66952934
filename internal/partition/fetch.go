package partition

import (
	"errors"
	"fmt"
	"math"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// FetchRequest asks for records from an offset on.
type FetchRequest struct {
	Offset int64
	// MaxBytes bounds the answer, which has at least one batch, even if that batch is larger.
	MaxBytes int
	// Exact leaves out the first batch too if it is larger than MaxBytes.
	Exact bool
	// CurrentLeaderEpoch is the leader epoch that the client knows, -1 if it names none (KIP-320).
	CurrentLeaderEpoch int32
	// LastFetchedEpoch is the leader epoch of the client's last record, -1 if it names none
	// (KIP-595).
	LastFetchedEpoch int32
	// Committed leaves out the records above the last stable offset, and asks for the list of
	// aborted transactions.
	Committed bool
	// Follower allows a replica that does not lead to answer, with the records that it has applied
	// (docs/internals/raft.md, rule 22).
	Follower bool
	// Buf is used for the records if it is large enough.
	Buf []byte
	// SpanFrom, unless it is 0, asks for a Span if the records have this many bytes. Records that can't stay in a file
	// then give ErrNoSpan.
	SpanFrom int
	// VerifySpan makes the fetch read a Span's records from the disk, so that its caller can copy them without a wait.
	VerifySpan bool
	// Measure, unless it is nil, asks for the size of the records instead of the records. The caller keeps it between
	// fetches from the same offset, which then read nothing.
	Measure *segment.Position
	// CountDiskReads, unless it is nil, runs the functions with which a Span reads from the disk.
	CountDiskReads func(read func())
	// Class, Reserve and Recent are as in segment.Request.
	Class   iosched.Class
	Reserve func(bytes int) bool
	Recent  *segment.Recent
}

// Span has records that stay in their file until they are sent. *segment.Span describes the methods.
type Span interface {
	Len() int
	Send(socket uintptr) (int64, error)
	AppendNext(b []byte) ([]byte, error)
	Release()
}

// ErrNoSpan says that the records must be fetched without FetchRequest.SpanFrom. They are in object storage, need
// filtering, or are in a corrupt segment, or too many files are being sent.
var ErrNoSpan = segment.ErrNoSpan

// FetchResult is a partition's answer.
type FetchResult struct {
	// Records holds complete batches, the first of which contains the offset. It is empty if the
	// offset is the high watermark.
	Records []byte
	// Span has the records instead of Records if it is not nil. The caller must release it.
	Span Span
	// Available is the size of the records, if FetchRequest.Measure was set. Records in object storage are not counted,
	// and set More.
	Available int
	// More says that there are more records to be read after these, or after the offset if there
	// are none here.
	More bool
	// Aborted has the aborted transactions with records in the answer, if FetchRequest.Committed
	// was set.
	Aborted []segment.AbortedTxn
	// HighWatermark, LastStable and LogStart are offsets. The last stable offset is where the
	// oldest open transaction begins, or the high watermark.
	HighWatermark, LastStable, LogStart int64
	// Diverging is set if the client's log differs from this one: it says up to where they agree.
	// Records is empty then.
	Diverging *EpochEnd
}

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
			res, err = p.mirror.fetchWithoutFillers(req)
		} else {
			res, err = p.fetch(req)
		}
		if !errors.Is(err, errLogChanged) {
			return res, err
		}
	}
}

// errLogChanged makes Fetch try again. It says that the abortsVersion changed between reading the records and looking up
// the aborted transactions among them, or that the object list grew during the fetch.
var errLogChanged = errors.New("partition: the log was replaced during a read")

// abortsVersion lets a read_committed fetch detect that the log changed under it. The value changes before the log's
// list of aborted transactions stops matching the batches that the fetch has already read.
type abortsVersion struct {
	log      *segment.Log // a full copy replaces it
	replaced int          // the number of repairs, each of which may add or remove markers
	cleaned  int64        // Cleaned.ByAll, which rises after aborted records are removed and before their marker is
}

func (p *Partition) abortsVersionOf(l *segment.Log) abortsVersion {
	return abortsVersion{l, l.State().Repairs, p.checker.Cleaned.ByAll()}
}

// fetch makes one attempt of Fetch. It returns errLogChanged if the attempt must be repeated.
func (p *Partition) fetch(req FetchRequest) (FetchResult, error) {
	res := FetchResult{HighWatermark: noOffset, LastStable: noOffset, LogStart: noOffset}
	if err := p.mayRead(req.CurrentLeaderEpoch, req.Follower); err != nil {
		return res, err
	}

	// The lower offsets are loaded first, so that a concurrent Apply can't make them overtake the higher ones.
	term := p.leading.Load()
	res.LogStart = p.logStart.Load()
	res.LastStable = p.lastStable.Load()
	res.HighWatermark = p.highWatermark.Load()

	if p.tier.onlyGapBetween(req.Offset, res.LogStart) {
		return fillUpToStart(&req, res), nil
	}

	diverging, err := p.checkFetchOffset(&req, term, res.LogStart, res.HighWatermark)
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
		err = p.measure(&req, end, &res)
	} else {
		err = p.fetchLocal(&req, end, &res)
	}

	switch {
	case err == nil, errors.Is(err, errLogChanged), errors.Is(err, ErrNoSpan):
		return res, err
	case p.tier.lacks(err):
		return p.tier.fetch(req, res, end)
	}
	return res, p.readError(req.Offset, res.HighWatermark, err)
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

// measure fills res with the size of the batches below the offset end.
func (p *Partition) measure(req *FetchRequest, end int64, res *FetchResult) error {
	return p.store.With(func(l *segment.Log) error {
		q := segment.Request{Offset: req.Offset, Limit: end, MaxBytes: req.MaxBytes, Class: req.Class}
		bytes, continues, err := l.Measure(q, req.Measure)
		if err != nil {
			return err
		}

		res.Available = int(min(bytes, int64(req.MaxBytes)))
		res.More = continues || bytes > int64(req.MaxBytes)
		return nil
	})
}

// checkFetchOffset returns an error if the fetch offset is outside of the log, or else where the client's log diverges
// from this one, if it does. term is the term in which this replica leads, or notLeading.
func (p *Partition) checkFetchOffset(req *FetchRequest, term uint64, start, hw int64) (*EpochEnd, error) {
	switch {
	case req.Offset < start:
		return nil, &OffsetOutOfRangeError{Offset: req.Offset, Start: start, End: hw}
	case req.Offset > hw && term == notLeading:
		return nil, fmt.Errorf("%w: %d is above this follower's high watermark %d", ErrOffsetNotAvailable, req.Offset, hw)
	}

	if req.LastFetchedEpoch >= 0 {
		diverging, err := p.diverging(req, term, hw)
		if err != nil || diverging != nil {
			return diverging, err
		}
	}

	// The offsets of batches in flight are valid, because a follower may have served them before the leader applies them.
	if req.Offset > hw && req.Offset > p.EndOffset() {
		if err := p.stillLeads(term); err != nil {
			return nil, err // EndOffset no longer includes this replica's proposals.
		}
		return nil, &OffsetOutOfRangeError{Offset: req.Offset, Start: start, End: hw}
	}
	return nil, nil
}

// fetchLocal fills res with batches below the offset end from the segments, and with the aborted transactions among them.
func (p *Partition) fetchLocal(req *FetchRequest, end int64, res *FetchResult) error {
	var before abortsVersion
	if req.Committed {
		_ = p.store.With(func(l *segment.Log) error { // If the store is closed, the read below fails too.
			before = p.abortsVersionOf(l)
			return nil
		})
	}

	var records []byte
	var span *segment.Span
	var next int64
	err := p.store.With(func(l *segment.Log) (err error) {
		records, span, next, err = l.ReadSpan(segment.Request{
			Offset: req.Offset, Limit: end, MaxBytes: req.MaxBytes, Exact: req.Exact,
			Buf: req.Buf, Reserve: req.Reserve, Class: req.Class, Recent: req.Recent,
		}, req.SpanFrom)
		return err
	})
	if err != nil {
		return p.health.Explain(err) // If the read has met corruption, this makes the replica ineligible to lead.
	}

	if span != nil && req.VerifySpan {
		err := span.Verify()
		if err != nil {
			span.Release()
			_ = p.health.Explain(err) // A read into memory gets the batches before the fault, or reports it.
			return ErrNoSpan
		}
	}

	mayHaveAborts := req.Committed && next > req.Offset && p.lastAbort.Load() > req.Offset
	if mayHaveAborts {
		res.Aborted, err = p.abortedBetween(req.Offset, next, before)
		if err != nil {
			if span != nil {
				span.Release()
			}
			return err
		}
	}

	if span != nil {
		span.Verifying = p.spanReads(req.CountDiskReads)
		res.Span = span
	}
	res.Records = records
	res.More = next < end
	return nil
}

// spanReads returns a segment.Span.Verifying with which corruption makes the replica ineligible to lead, as in a fetch.
// count may be nil.
func (p *Partition) spanReads(count func(read func())) func(read func() error) error {
	return func(read func() error) (err error) {
		if count == nil {
			return p.health.Explain(read())
		}

		count(func() { err = read() })
		return p.health.Explain(err)
	}
}

// abortedBetween lists the aborted transactions with records in [from, to). It returns errLogChanged unless the log still
// has the version from before those records were read.
func (p *Partition) abortedBetween(from, to int64, before abortsVersion) (aborted []segment.AbortedTxn, err error) {
	err = p.store.With(func(l *segment.Log) (err error) {
		aborted, err = l.Aborted(from, to)
		if p.abortsVersionOf(l) != before {
			return errLogChanged
		}
		return err
	})
	return aborted, err
}

// readError translates an error of the segments to this package's.
func (p *Partition) readError(offset, hw int64, err error) error {
	err = p.health.Explain(err)
	if errors.Is(err, multiraft.ErrStopped) || errors.Is(err, ErrDamaged) {
		return err
	}
	if outside, ok := errors.AsType[*segment.OffsetError](err); ok {
		return &OffsetOutOfRangeError{Offset: offset, Start: max(outside.Start, p.logStart.Load()), End: hw}
	}

	p.logger.Error("reading records", "offset", offset, "error", err)
	return fmt.Errorf("%w: %w", ErrStorage, err)
}

// mayRead checks the client's leader epoch, and then whether this replica answers at all. A
// follower with corrupt records does not, since the leader has the same records.
func (p *Partition) mayRead(epoch int32, follower bool) error {
	if err := p.checkEpoch(epoch); err != nil {
		return err
	}
	if err := p.health.Refusal(); err != nil {
		return err
	}

	servesAsFollower := follower && !p.health.Ineligible() && !p.tier.Restoring()
	err := p.refusal()
	if servesAsFollower && errors.Is(err, multiraft.ErrNotLeader) {
		if knowsLeader := p.Status().Leader != 0; knowsLeader {
			return nil
		}
	}
	return err
}
