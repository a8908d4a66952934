// Package reader answers clients' reads from a replica's segments: whether the replica may answer, whether an offset
// and a leader epoch fit its log, and which records and aborted transactions are there. It changes neither the records
// nor the applied state. Records that are only in object storage are left to its caller.
package reader

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Kafka's protocol has -1 for a value that is absent or unknown.
const (
	noOffset    = -1
	noEpoch     = -1
	noTimestamp = -1
)

// ErrOffsetNotAvailable says that a follower has not applied an offset yet.
var ErrOffsetNotAvailable = errors.New("offset not available yet")

// ErrLogChanged says that a fetch must be repeated, because the log was replaced or repaired between reading the
// records and looking up the aborted transactions among them, or because the object list has grown.
var ErrLogChanged = errors.New("partition: the log was replaced during a read")

// Reader reads from one replica. It has no state of its own, and is safe for concurrent use.
//
// Invariant: it returns no record at or above the end offset that its caller has loaded, although the segments may
// hold more.
// Invariant: corruption that a read meets has made the replica ineligible before the error is returned.
type Reader struct {
	machine *state.Machine
	role    *role.Role
	store   *store.Store
	health  *integrity.Health
	cleaned *integrity.Cleaned
	logger  *slog.Logger
}

// Config has the parts of a replica that a Reader consults.
type Config struct {
	Machine *state.Machine
	Role    *role.Role
	Store   *store.Store
	Health  *integrity.Health
	Cleaned *integrity.Cleaned
	Logger  *slog.Logger
}

// New returns a reader.
func New(cfg Config) *Reader {
	return &Reader{
		machine: cfg.Machine, role: cfg.Role, store: cfg.Store, health: cfg.Health, cleaned: cfg.Cleaned,
		logger: cfg.Logger,
	}
}

// MayRead checks the client's leader epoch, and then whether this replica answers at all. A
// follower with corrupt records does not, since the leader has the same records.
func (r *Reader) MayRead(epoch int32, follower bool) error {
	if err := r.role.CheckEpoch(epoch); err != nil {
		return err
	}
	if err := r.health.Refusal(); err != nil {
		return err
	}

	servesAsFollower := follower && !r.health.Ineligible() && !r.machine.Restoring()
	err := r.role.Refusal()
	if servesAsFollower && errors.Is(err, multiraft.ErrNotLeader) {
		if knowsLeader := r.role.Status().Leader != 0; knowsLeader {
			return nil
		}
	}
	return err
}

// abortsVersion lets a read_committed fetch detect that the log changed under it. The value changes before the log's
// list of aborted transactions stops matching the batches that the fetch has already read.
type abortsVersion struct {
	log      *segment.Log // a full copy replaces it
	replaced int          // the number of repairs, each of which may add or remove markers
	cleaned  int64        // Cleaned.ByAll, which rises after aborted records are removed and before their marker is
}

func (r *Reader) abortsVersionOf(l *segment.Log) abortsVersion {
	return abortsVersion{l, l.State().Repairs, r.cleaned.ByAll()}
}

// Measure fills res with the size of the batches below the offset end.
func (r *Reader) Measure(req *Request, end int64, res *Result) error {
	return r.store.With(func(l *segment.Log) error {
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

// Read fills res with batches below the offset end, and with the aborted transactions among them.
func (r *Reader) Read(req *Request, end int64, res *Result) error {
	var before abortsVersion
	if req.Committed {
		_ = r.store.With(func(l *segment.Log) error { // If the store is closed, the read below fails too.
			before = r.abortsVersionOf(l)
			return nil
		})
	}

	var records []byte
	var span *segment.Span
	var next int64
	err := r.store.With(func(l *segment.Log) (err error) {
		records, span, next, err = l.ReadSpan(segment.Request{
			Offset: req.Offset, Limit: end, MaxBytes: req.MaxBytes, Exact: req.Exact,
			Buf: req.Buf, Reserve: req.Reserve, Class: req.Class,
		}, req.SpanFrom)
		return err
	})
	if err != nil {
		return r.health.Explain(err) // If the read has met corruption, this makes the replica ineligible to lead.
	}

	if span != nil && req.VerifySpan {
		err := span.Verify()
		if err != nil {
			span.Release()
			_ = r.health.Explain(err) // A read into memory gets the batches before the fault, or reports it.
			return ErrNoSpan
		}
	}

	mayHaveAborts := req.Committed && next > req.Offset && r.machine.Offsets().LastAbort() > req.Offset
	if mayHaveAborts {
		res.Aborted, err = r.abortedBetween(req.Offset, next, before)
		if err != nil {
			if span != nil {
				span.Release()
			}
			return err
		}
	}

	if span != nil {
		span.Verifying = r.spanReads(req.CountDiskReads)
		res.Span = span
	}
	res.Records = records
	res.More = next < end
	return nil
}

// spanReads returns a segment.Span.Verifying with which corruption makes the replica ineligible to lead, as in a fetch.
// count may be nil.
func (r *Reader) spanReads(count func(read func())) func(read func() error) error {
	return func(read func() error) (err error) {
		if count == nil {
			return r.health.Explain(read())
		}

		count(func() { err = read() })
		return r.health.Explain(err)
	}
}

// abortedBetween lists the aborted transactions with records in [from, to). It returns ErrLogChanged unless the log
// still has the version from before those records were read.
func (r *Reader) abortedBetween(from, to int64, before abortsVersion) (aborted []segment.AbortedTxn, err error) {
	err = r.store.With(func(l *segment.Log) (err error) {
		aborted, err = l.Aborted(from, to)
		if r.abortsVersionOf(l) != before {
			return ErrLogChanged
		}
		return err
	})
	return aborted, err
}

// Explain translates an error of the segments to one for clients.
func (r *Reader) Explain(offset, hw int64, err error) error {
	err = r.health.Explain(err)
	if errors.Is(err, multiraft.ErrStopped) || errors.Is(err, store.ErrDamaged) {
		return err
	}
	if outside, ok := errors.AsType[*segment.OffsetError](err); ok {
		start := max(outside.Start, r.machine.Offsets().LogStart())
		return &state.OffsetOutOfRangeError{Offset: offset, Start: start, End: hw}
	}

	r.logger.Error("reading records", "offset", offset, "error", err)
	return fmt.Errorf("%w: %w", store.ErrStorage, err)
}

// TimestampMax is the timestamp with which ListOffsets asks for the record with the largest one.
const TimestampMax = -3

// FindTime searches the local records for the first one at or after a timestamp, or with
// TimestampMax for the one with the largest timestamp. All results are -1 if there is none.
func (r *Reader) FindTime(timestamp int64, committed bool) (offset, ts int64, epoch int32, err error) {
	hw := r.machine.Offsets().Readable(committed)
	var found segment.Found
	err = r.store.With(func(l *segment.Log) (err error) {
		if timestamp == TimestampMax {
			found, err = l.MaxTimestamp(hw)
		} else {
			found, err = l.OffsetForTimestamp(timestamp, hw)
		}
		return err
	})
	if err != nil {
		return noOffset, noTimestamp, noEpoch, r.Explain(noOffset, hw, err)
	}
	return found.Offset, found.Timestamp, found.Epoch, nil
}
