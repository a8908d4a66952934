// Package scrub periodically reads and verifies a node's write-ahead log and the segments of all
// partitions, at a limited rate. It detects corruption while other replicas still have intact
// copies.
package scrub

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// chunk is how many bytes one step reads: few enough that other reads and writes of the disk are
// hardly delayed.
const chunk = 256 << 10

// saturatedShare divides the rate while writes saturate the disk. The scrubber always has work, and its rate can be a
// large part of a slow volume's throughput.
const saturatedShare = 32

// idle is how long to wait after a step that had nothing to do.
const idle = time.Second

// aheadPause is how long to wait for followers that have yet to compare the ranges read before.
const aheadPause = 10 * time.Millisecond

// A replica has checkpointPatience for a checkpoint that covers its corrupt entries. The scrubber looks for that every
// checkpointPause.
const (
	checkpointPatience = 10 * time.Second
	checkpointPause    = 100 * time.Millisecond
)

// Config configures a Scrubber.
type Config struct {
	Log        *wal.Log
	Partitions func() []*partition.Partition
	// Partition finds one of them by its Raft group, unless it was deleted meanwhile.
	Partition func(raftGroup uint64) (*partition.Partition, bool)
	Clock     clock.Clock
	Logger    *slog.Logger
	// Rate returns the configured bytes to read in a second; 0 pauses the scrubber.
	Rate func() int64
	// Interval returns the least time from the beginning of a pass to the beginning of the next.
	Interval func() time.Duration
	// OnLog takes reports of corruption of the write-ahead log.
	OnLog func(wal.Hit)
	// AskCheckpoint asks the replica with a log for a checkpoint, and says whether to wait for it. It must not block.
	AskCheckpoint func(log uint64) bool
}

// Scrubber makes one pass over the disk after another. One goroutine at a time may call Step; Stats
// may be called at any time.
type Scrubber struct {
	cfg Config
	// first selects the partition at which passes begin, as a fraction of the partition count. It
	// differs with each start, because a node may be restarted more often than a pass completes.
	first float64

	// The rate's token bucket: how many bytes may be read, as of a time.
	tokens   float64
	tokensAt time.Time

	// The pass under way, or the last one.
	inPass     bool
	began      time.Time
	log        *wal.Scrubber    // nil: the write-ahead log has been read
	partition  *integrity.Scrub // being read
	partitions []uint64         // still to be read, by Raft group: a deleted partition must not stay in memory until its turn comes

	// Corruption of applied entries, which is reported once checkpoints cover these, or at the deadline.
	held     []wal.Hit
	deadline time.Time

	bytes, passes, logHits, pass, size atomic.Int64 // as in Stats
	lastPass                           atomic.Int64
}

// Stats counts the scrubber's work.
type Stats struct {
	Bytes    int64 // since start
	Passes   int64 // completed
	LogHits  int64 // places in the write-ahead log found corrupt
	Pass     int64 // bytes read in the pass under way
	Size     int64 // bytes that this pass has to read, approximately
	LastPass int64 // when the last pass was completed, in Unix seconds; 0: none was
}

// New makes a scrubber that begins with its first step.
func New(cfg Config) *Scrubber {
	now := cfg.Clock.Now()
	return &Scrubber{cfg: cfg, tokensAt: now, first: rand.New(rand.NewPCG(uint64(now.UnixNano()), 0)).Float64()}
}

// Stats returns the current statistics.
func (s *Scrubber) Stats() Stats {
	return Stats{Bytes: s.bytes.Load(), Passes: s.passes.Load(), LogHits: s.logHits.Load(), Pass: s.pass.Load(), Size: s.size.Load(), LastPass: s.lastPass.Load()}
}

// Step reads one chunk, if the rate allows it, and returns how long to wait before the next step.
func (s *Scrubber) Step() (wait time.Duration) {
	now := s.cfg.Clock.Now()
	s.reportHeld(now)
	if len(s.held) > 0 {
		return checkpointPause
	}

	rate := float64(s.cfg.Rate())
	if rate <= 0 {
		s.tokensAt = now
		return idle
	}
	if _, saturated := s.cfg.Log.Backlog(); saturated {
		rate /= saturatedShare
	}
	s.tokens = min(rate, s.tokens+throttle.Earned(max(0, now.Sub(s.tokensAt)), rate))
	s.tokensAt = now
	if s.tokens <= 0 {
		return max(time.Millisecond, min(idle, time.Duration(-s.tokens/rate*float64(time.Second))))
	}
	if !s.inPass {
		if left := s.began.Add(s.cfg.Interval()).Sub(now); !s.began.IsZero() && left > 0 {
			return min(left, idle)
		}
		s.begin(now)
	}
	n, wait, done := s.read()
	s.tokens -= float64(n)
	s.bytes.Add(n)
	s.pass.Add(n)
	if done {
		s.inPass = false
		s.passes.Add(1)
		s.lastPass.Store(now.Unix())
	}
	return wait
}

// found reports corruption of the write-ahead log, unless a checkpoint may make it harmless. The entries of a quiet
// partition stay live for minutes, but the replica has their records, and can write them to its segments.
func (s *Scrubber) found(h wal.Hit) {
	s.logHits.Add(1)
	if !h.Applied || !s.cfg.AskCheckpoint(h.Group) {
		s.cfg.OnLog(h)
		return
	}

	s.held = append(s.held, h)
	s.deadline = s.cfg.Clock.Now().Add(checkpointPatience)
}

// reportHeld reports the held corruption that no replica needs any more, or all of it at the deadline.
func (s *Scrubber) reportHeld(now time.Time) {
	s.held = slices.DeleteFunc(s.held, func(h wal.Hit) bool {
		h = s.cfg.Log.Recheck(h)
		settled := h.Group == 0 || !now.Before(s.deadline)
		if settled {
			s.cfg.OnLog(h)
		}
		return settled
	})
}

// begin begins a pass.
func (s *Scrubber) begin(now time.Time) {
	s.began = now
	s.inPass = true
	s.log = s.cfg.Log.Scrub()
	s.partitions = nil
	s.partition = nil
	size := s.cfg.Log.Stats().Bytes
	all := s.cfg.Partitions()
	first := int(s.first * float64(len(all)))
	for _, p := range slices.Concat(all[first:], all[:first]) {
		s.partitions = append(s.partitions, p.Group())
		size += p.Size()
	}
	s.pass.Store(0)
	s.size.Store(size)
}

// read reads the next chunk. A file that can't be read is logged and skipped here: the code that
// writes to that disk gets the error, too, and stops the node.
func (s *Scrubber) read() (n int64, wait time.Duration, done bool) {
	switch {
	case s.log != nil:
		out, err := s.log.Step(chunk)
		for _, h := range out.Hits {
			s.found(h)
		}
		if err != nil {
			s.cfg.Logger.Error("scrubbing the write-ahead log", "error", err)
		}
		if out.Done || err != nil {
			s.log = nil
		}
		return out.Bytes, 0, false
	case s.partition != nil:
		out, err := s.partition.Step(chunk)
		if errors.Is(err, integrity.ErrAhead) {
			return 0, aheadPause, false
		}
		if err != nil {
			s.cfg.Logger.Error("scrubbing a partition", "error", err)
		}
		if out.Done || err != nil {
			s.partition = nil
		}
		return out.Bytes, 0, false
	case len(s.partitions) > 0:
		if p, ok := s.cfg.Partition(s.partitions[0]); ok {
			s.partition = p.Scrub()
		}
		s.partitions = s.partitions[1:]
		return 0, 0, false
	}
	return 0, 0, true
}
