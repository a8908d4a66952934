package coord

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// State is a coordinator's state in memory for one partition. A State is created for each replay of
// the log. Its methods are called with the shard's lock held.
type State interface {
	// Replay applies a committed record. offset is the record's offset in the log, and a nil value
	// is a tombstone. key and value are valid during the call only. If Replay returns an error, the
	// record is skipped and the error is logged, so that one unreadable record does not make the
	// whole partition unavailable.
	Replay(offset int64, key, value []byte) error
	// Loaded is called when the log has been replayed up to end. The State serves requests from
	// then on.
	Loaded(end int64)
	// Unloaded is called when the State is dropped, loaded or not: the leadership has ended, or the
	// log has to be replayed again. The State must answer every request that waits, and must not
	// change anything afterwards.
	Unloaded()
}

// Config configures a Runtime. Fields for which no default is named are required.
type Config struct {
	Clock  clock.Clock
	Logger *slog.Logger // default: none
	// Topic is the name of the internal topic.
	Topic string
	// Partitions returns how many partitions the topic has, 0 while it does not exist.
	Partitions func() int32
	// PartitionOf returns which of n partitions an id belongs to. The default is this package's
	// PartitionOf. It must be the same on all nodes of a cluster.
	PartitionOf func(id string, n int32) int32
	// Log returns this node's replica of a partition; false if there is none.
	Log func(partition int32) (Log, bool)
	// New returns an empty State for a shard whose log is about to be replayed. It is called with
	// the shard's lock held.
	New func(*Shard) State
	// LoadBytes is about how much one step of loading reads, in bytes; default 1 MiB.
	LoadBytes int
}

// Runtime runs a coordinator on the partitions that this node leads. It is safe for concurrent use.
type Runtime struct {
	cfg       Config
	base      time.Time // when the runtime was created; Now counts from this time
	wake      chan struct{}
	lockWaits *waits.Queue // may be nil

	changed atomic.Bool  // Wake was called since Run last called Observe
	leading atomic.Int32 // the shards that have a State
	readBuf []byte       // belongs to Step

	mu      sync.Mutex
	shards  map[int32]*Shard
	loading []*Shard // the shards that wait for Step to load their next chunk
	reading []*Shard // the shards that wait for Step to carry out their reads
}

// NewRuntime returns a Runtime. It works while Run runs, or a simulator calls Observe and Step.
func NewRuntime(cfg Config) (*Runtime, error) {
	if cfg.Clock == nil || cfg.Partitions == nil || cfg.Log == nil || cfg.New == nil {
		return nil, errors.New("coord: Clock, Partitions, Log and New are required")
	}

	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.PartitionOf == nil {
		cfg.PartitionOf = PartitionOf
	}
	defaults.Set(&cfg.LoadBytes, 1<<20)

	return &Runtime{cfg: cfg, base: cfg.Clock.Now(), wake: make(chan struct{}, 1), shards: map[int32]*Shard{}}, nil
}

// ReportWaitsTo reports the waits for the shards' locks to queue. It must be called before the Runtime is used.
func (r *Runtime) ReportWaitsTo(queue *waits.Queue) { r.lockWaits = queue }

// Now returns the time since the runtime was created. The deadlines of timers are on this clock.
func (r *Runtime) Now() time.Duration { return r.cfg.Clock.Now().Sub(r.base) }

// NextTick returns the next multiple of an interval on the clock of Now. Periodic work of a State is scheduled for that
// time, so that reloading the partition does not postpone it.
func (r *Runtime) NextTick(every time.Duration) time.Duration { return r.Now().Truncate(every) + every }

// WallTime returns the time in ms since 1970, for records.
func (r *Runtime) WallTime() int64 { return r.cfg.Clock.Now().UnixMilli() }

// EarliestTime returns the time in ms since 1970 against which stored deadlines are checked.
func (r *Runtime) EarliestTime() int64 { return clock.Earliest(r.cfg.Clock).UnixMilli() }

// ExpiryTime returns the time in ms since 1970 by which unused state expires.
func (r *Runtime) ExpiryTime() int64 { return clock.Expiry(r.cfg.Clock).UnixMilli() }

// Wake makes Run call Observe soon. It is called when leaderships or the topic may have changed,
// and does not block.
func (r *Runtime) Wake() {
	r.changed.Store(true)
	r.signal()
}

// signal makes Run call Step soon.
func (r *Runtime) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Run loads the partitions that this node comes to lead, and carries out their reads, until ctx ends. Then it answers
// every request that waits.
func (r *Runtime) Run(ctx context.Context) {
	r.changed.Store(true)
	for {
		changed := r.changed.Swap(false)
		if changed {
			r.Observe()
		}

		more := r.Step()
		if more && ctx.Err() == nil {
			continue
		}
		if _, err := clock.Recv(r.cfg.Clock, ctx, r.wake); err != nil || ctx.Err() != nil {
			r.Close()
			return
		}
	}
}

// Close drops all states. Requests that wait get ErrNotCoordinator.
func (r *Runtime) Close() {
	for _, s := range r.all() {
		s.do(func() {
			s.unload()
			s.closed = true
		})
	}
}

// Observe finds out which partitions this node leads now. It begins to load those that it did not
// lead before, and drops the States of those that it does not lead any more.
func (r *Runtime) Observe() {
	n := r.cfg.Partitions()
	for i := range n {
		if s := r.shard(i); s != nil {
			s.do(s.checkLeadership)
		}
	}
}

// Step carries out some reads (Shard.Read), and loads one chunk of one partition. It returns whether there is more to do.
// Only one goroutine may call it.
func (r *Runtime) Step() (more bool) {
	r.stepReads()
	r.stepLoad()

	r.mu.Lock()
	defer r.mu.Unlock()
	more = len(r.loading) > 0 || len(r.reading) > 0
	if !more && cap(r.readBuf) > idleBufferBytes {
		r.readBuf = nil
	}
	return more
}

// idleBufferBytes is the largest buffer that a Runtime keeps while it has nothing to read.
const idleBufferBytes = 32 << 10

// stepLoad loads one chunk of the partition whose turn it is.
func (r *Runtime) stepLoad() {
	r.mu.Lock()
	if len(r.loading) == 0 {
		r.mu.Unlock()
		return
	}
	s := r.loading[0]
	r.loading = slices.Delete(r.loading, 0, 1)
	r.mu.Unlock()

	var more bool
	s.do(func() { more = s.loadChunk() })
	if more {
		r.mu.Lock()
		r.loading = append(r.loading, s) // last in the queue, so that a large partition does not delay the others
		r.mu.Unlock()
	}
}

// scheduleLoad adds a shard to the queue of Step. A load that has already begun continues where it
// stopped.
func (r *Runtime) scheduleLoad(s *Shard) {
	r.mu.Lock()
	if !slices.Contains(r.loading, s) {
		r.loading = append(r.loading, s)
	}
	r.mu.Unlock()
	r.Wake()
}

// shard returns the shard of a partition, nil if this node has never had a replica of it.
func (r *Runtime) shard(partition int32) *Shard {
	r.mu.Lock()
	defer r.mu.Unlock()

	s := r.shards[partition]
	log, ok := r.cfg.Log(partition)
	if !ok {
		return s // The replica no longer leads, so checkLeadership drops the shard's State, if any.
	}

	if s == nil {
		s = newShard(r, partition)
		r.shards[partition] = s
	}
	if old := s.replica.Load(); old == nil || *old != log {
		s.replica.Store(&log)
	}
	return s
}

// all returns the shards in order of their partitions. Nothing may depend on the order of a map, so
// that simulations repeat exactly.
func (r *Runtime) all() []*Shard {
	r.mu.Lock()
	defer r.mu.Unlock()

	out := make([]*Shard, 0, len(r.shards))
	for _, s := range r.shards {
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b *Shard) int { return cmp.Compare(a.partition, b.partition) })
	return out
}

// Leading returns how many partitions this node coordinates, including those that are still loading.
func (r *Runtime) Leading() int32 { return r.leading.Load() }

// PartitionOf returns which of n partitions an id belongs to in this cluster.
func (r *Runtime) PartitionOf(id string, n int32) int32 { return r.cfg.PartitionOf(id, n) }

// EachServing calls f with every loaded State, in partition order and with that shard's lock held. It is for metrics:
// the state of a partitioned node may be stale. Client requests use AskAll.
func (r *Runtime) EachServing(f func(State)) {
	r.Observe()
	for _, s := range r.all() {
		s.do(func() {
			if s.ready() == nil {
				f(s.run.state)
			}
		})
	}
}

// Each is like EachServing, but includes the States that are still loading.
func (r *Runtime) Each(f func(State)) {
	for _, s := range r.all() {
		s.do(func() {
			if s.run != nil {
				f(s.run.state)
			}
		})
	}
}
