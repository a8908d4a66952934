package state

import "sync/atomic"

// Kafka's protocol has -1 for a value that is absent or unknown.
const (
	noOffset    = -1
	noTimestamp = -1
	noNode      = -1
	noProducer  = -1
)

// Offsets are derived from the applied state, so that a fetch needs no lock to read them. Each is atomic on its own.
// They are stored in the order in which they are declared, and a reader that needs several loads them in the opposite
// order.
type Offsets struct {
	lastAbort     atomic.Int64
	filled        atomic.Int64
	highWatermark atomic.Int64
	lastStable    atomic.Int64
	logStart      atomic.Int64
}

// LastAbort returns the offset after the last marker of an aborted transaction, or 0. A read_committed fetch at or
// above it need not look for aborted transactions.
func (o *Offsets) LastAbort() int64 { return o.lastAbort.Load() }

// Filled returns the offset after the last filler, an empty batch that covers a gap in a mirror.
func (o *Offsets) Filled() int64 { return o.filled.Load() }

// HighWatermark returns the offset after the last record that is committed and applied here. Clients read below it
// only. It never decreases, because a partition rejects a snapshot that ends below it.
//
// Invariant: it equals the applied State.End whenever the machine's lock is free.
// Invariant: it is at most the end offset of the segments, because batches are appended first.
func (o *Offsets) HighWatermark() int64 { return o.highWatermark.Load() }

// LastStable returns the last stable offset: the first offset of the oldest open transaction, or the high watermark if
// none is open. It is raised to State.Start if that offset was deleted.
//
// Invariant: State.Start <= LastStable <= HighWatermark whenever the machine's lock is free.
func (o *Offsets) LastStable() int64 { return o.lastStable.Load() }

// LogStart returns the first offset that clients may read, from the segments or from object storage. It equals the
// applied State.Start with two exceptions:
//
//  1. It lags while an entry or a snapshot that moves the log start is being applied.
//  2. After a restart or a snapshot it may be ahead, because the files may be newer than the state. Later entries close
//     the gap: either State.Start advances, or an object list shows that the records are in object storage, and the
//     log start goes back (Machine.ApplyList).
//
// Invariant: LogStart <= HighWatermark.
func (o *Offsets) LogStart() int64 { return o.logStart.Load() }

// SetLogStart sets LogStart, which depends on the files as well as on the state. Only the applier may call it.
func (o *Offsets) SetLogStart(offset int64) { o.logStart.Store(offset) }

// Readable returns the last stable offset if committed is set, and otherwise the high watermark.
func (o *Offsets) Readable(committed bool) int64 {
	if committed {
		return o.LastStable()
	}
	return o.HighWatermark()
}

// publish stores the offsets that follow from a state alone.
func (o *Offsets) publish(s *State) {
	o.lastAbort.Store(s.Producers.LastAbort())
	o.filled.Store(s.mirror.Filled)
	o.highWatermark.Store(s.End)

	stable := s.Producers.LastStable(s.End, noProducer)
	start := min(s.Start, s.End)
	o.lastStable.Store(max(stable, start))
}
