// Package cleaner compacts a node's partitions with cleanup.policy=compact, one at a time, at a
// limited rate and with bounded memory. It corresponds to Kafka's log cleaner with one thread.
// internal/storage/segment decides which records a compaction keeps.
package cleaner

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
)

// idle is the longest wait between two steps, because the settings may change meanwhile.
const idle = time.Second

// minBackoff is the shortest pause after a round that changed nothing. Without a pause an idle
// cleaner would keep a core busy.
const minBackoff = 10 * time.Millisecond

// minStep is the least number of bytes that a step reads or writes.
const minStep = 4 << 10

// Settings are Kafka's configs log.cleaner.* as they are in force.
type Settings struct {
	// Enabled is log.cleaner.enable. Without it nothing is compacted.
	Enabled bool
	// BytesPerSecond is log.cleaner.io.max.bytes.per.second, for reading and writing together.
	BytesPerSecond float64
	// MapBytes is log.cleaner.dedupe.buffer.size, the memory for keys. A log with more keys takes
	// several passes.
	MapBytes int64
	// StepBytes is log.cleaner.io.buffer.size, about the bytes that one step reads or writes.
	StepBytes int64
	// Backoff is log.cleaner.backoff.ms, the pause after a round that changed nothing.
	Backoff time.Duration
}

// Partition is a partition that may be compacted.
type Partition interface {
	// CleanState returns how much there is to compact. ok is false if this is unknown at the
	// moment, or the partition is not compacted.
	CleanState(now time.Time) (st partition.CleanState, ok bool)
	// Clean begins a pass.
	Clean(keys *compact.OffsetMap, now time.Time) (Pass, error)
	// Name identifies the partition in log lines.
	Name() string
}

// Pass is a compaction under way.
type Pass interface {
	// Step continues by about this many bytes. The pass has ended when done is true or an error is
	// returned.
	Step(bytes int64) (done bool, err error)
	// Progress returns the work done so far.
	Progress() compact.Progress
	// Abort ends the pass early.
	Abort()
}

// Config configures a Cleaner.
type Config struct {
	Partitions func() []Partition
	Settings   func() Settings
	Clock      clock.Clock
	Logger     *slog.Logger
	// Full says that the disk has no space. A pass under way is given up then, because its unfinished file occupies
	// disk space. May be nil.
	Full func() bool
	// Memory is called with the bytes that keys take, whenever they change. It must not block. May
	// be nil.
	Memory func(bytes int64)
}

// Cleaner works in rounds. A round finds the partitions that are due, and makes a pass over each of
// them. One goroutine at a time may call Step and Close; Stats and Wake may be called at any time.
type Cleaner struct {
	cfg     Config
	keys    *compact.OffsetMap
	keysFor int64 // the setting MapBytes that keys was made for

	// The rate's token bucket: how many bytes may be read and written, as of a time.
	tokens   float64
	tokensAt time.Time

	// The round.
	due         []candidate // partitions that still need a pass in this round
	useful      bool        // the round has changed something
	pausedSince time.Time   // when the last round ended, if it changed nothing; otherwise zero

	// The pass under way. Nil: there is none.
	pass     Pass
	name     string // of its partition
	began    time.Time
	progress compact.Progress // as counted in stats

	woken atomic.Bool
	stats stats
}

type candidate struct {
	p  Partition
	st partition.CleanState
}

type stats struct {
	passes, failed, read, written, reclaimed, records, tombstones, opaque atomic.Int64
	due, mapBytes, lastKeys, lastMillis                                   atomic.Int64
	dirtiest                                                              atomic.Int64 // in millionths
}

// Stats counts the work done since start.
type Stats struct {
	Passes, Failed      int64 // over a partition
	Read, Written       int64 // bytes
	Reclaimed           int64 // bytes by which logs became smaller
	Records, Tombstones int64 // removed; records include tombstones
	Opaque              int64 // batches left as they are because their records can't be read

	Due      int64   // partitions that were due when the last round began
	Dirtiest float64 // the largest dirty ratio of any partition then
	MapBytes int64   // memory that keys take now
	Keys     int64   // keys of the pass that ended last
	LastPass time.Duration
}

// New makes a cleaner that begins with its first step.
func New(cfg Config) *Cleaner { return &Cleaner{cfg: cfg, tokensAt: cfg.Clock.Now()} }

// Stats returns the current statistics.
func (c *Cleaner) Stats() Stats {
	s := &c.stats
	return Stats{
		Passes: s.passes.Load(), Failed: s.failed.Load(), Read: s.read.Load(), Written: s.written.Load(), Reclaimed: s.reclaimed.Load(),
		Records: s.records.Load(), Tombstones: s.tombstones.Load(), Opaque: s.opaque.Load(),
		Due: s.due.Load(), Dirtiest: float64(s.dirtiest.Load()) / 1e6, MapBytes: s.mapBytes.Load(), Keys: s.lastKeys.Load(),
		LastPass: time.Duration(s.lastMillis.Load()) * time.Millisecond,
	}
}

// Wake ends the pause between two rounds at the next step, which is a second away at most.
func (c *Cleaner) Wake() { c.woken.Store(true) }

// Close aborts the pass under way. A later Step would begin others.
func (c *Cleaner) Close() {
	if c.pass != nil {
		c.pass.Abort()
		c.pass = nil
	}
}

// Step does the next piece of work, if the rate allows it, and returns how long to wait before the
// next step.
func (c *Cleaner) Step() (wait time.Duration) {
	set, now := c.cfg.Settings(), clock.Expiry(c.cfg.Clock)
	set.Backoff = max(set.Backoff, minBackoff)
	rate := max(set.BytesPerSecond, 1)
	if c.cfg.Full != nil && c.cfg.Full() {
		c.Close()
		c.releaseKeys()
		c.tokensAt = now
		return idle
	}
	if !set.Enabled {
		c.tokensAt = now
		return idle
	}
	// At most one second's bytes are saved up.
	c.tokens = min(rate, c.tokens+throttle.Earned(max(0, now.Sub(c.tokensAt)), rate))
	c.tokensAt = now
	if c.tokens <= 0 {
		return max(time.Millisecond, min(idle, time.Duration(-c.tokens/rate*float64(time.Second))))
	}
	switch {
	case c.pass != nil:
		c.continuePass(set, now)
	case len(c.due) > 0:
		c.beginPass(set, now)
	case !c.pausedSince.IsZero() && now.Sub(c.pausedSince) < set.Backoff && !c.woken.Swap(false):
		return min(idle, set.Backoff-now.Sub(c.pausedSince))
	default:
		c.beginRound(now)
		c.endRoundIfDone(now)
	}
	return 0
}

// beginRound finds the partitions that are due. As in Kafka, those that have waited longer than
// they may come first, then the dirtiest.
func (c *Cleaner) beginRound(now time.Time) {
	c.due, c.useful = nil, false
	dirtiest := 0.0
	for _, p := range c.cfg.Partitions() {
		st, ok := p.CleanState(now)
		if !ok {
			continue
		}
		dirtiest = max(dirtiest, st.Ratio())
		if st.Due {
			c.due = append(c.due, candidate{p, st})
		}
	}
	slices.SortStableFunc(c.due, func(a, b candidate) int {
		if a.st.Urgent != b.st.Urgent {
			if a.st.Urgent {
				return -1
			}
			return 1
		}
		return cmp.Compare(b.st.Ratio(), a.st.Ratio())
	})
	c.stats.due.Store(int64(len(c.due)))
	c.stats.dirtiest.Store(int64(dirtiest * 1e6))
}

// endRoundIfDone ends the round if no partition is left. If the round has changed a log, the next round begins at once,
// because more partitions may be due by now. Otherwise the cleaner frees the key map and pauses.
func (c *Cleaner) endRoundIfDone(now time.Time) {
	if len(c.due) > 0 {
		return
	}
	c.pausedSince = time.Time{}
	if !c.useful {
		c.pausedSince = now
		c.releaseKeys()
	}
}

// releaseKeys frees the memory for keys. The next pass allocates it again.
func (c *Cleaner) releaseKeys() {
	if c.keys != nil {
		c.keys.Release()
		c.reportMemory()
	}
}

func (c *Cleaner) reportMemory() {
	n := c.keys.Bytes()
	if c.stats.mapBytes.Swap(n) != n && c.cfg.Memory != nil {
		c.cfg.Memory(n)
	}
}

// beginPass begins a pass over the next partition that is due.
func (c *Cleaner) beginPass(set Settings, now time.Time) {
	next := c.due[0]
	c.due = slices.Delete(c.due, 0, 1)
	if c.keys == nil || c.keysFor != set.MapBytes {
		c.keys, c.keysFor = compact.NewOffsetMap(set.MapBytes), set.MapBytes
	}
	// The partition may have changed while others were compacted.
	if st, ok := next.p.CleanState(now); !ok || !st.Due {
		c.endRoundIfDone(now)
		return
	}
	pass, err := next.p.Clean(c.keys, now)
	if err != nil {
		c.failed(next.p.Name(), err)
		c.endRoundIfDone(now)
		return
	}
	c.pass, c.name, c.began, c.progress = pass, next.p.Name(), now, compact.Progress{}
	c.reportMemory()
}

func (c *Cleaner) continuePass(set Settings, now time.Time) {
	done, err := c.pass.Step(max(set.StepBytes, minStep))
	p := c.pass.Progress()
	c.count(p)
	if err != nil {
		c.failed(c.name, err)
	}
	if done {
		s := &c.stats
		s.passes.Add(1)
		s.reclaimed.Add(max(0, p.Before-p.After))
		s.lastKeys.Store(int64(p.Keys))
		s.lastMillis.Store(now.Sub(c.began).Milliseconds())
		c.cfg.Logger.Info("compacted", "partition", c.name, "to", p.To, "keys", p.Keys, "removed", p.Records, "tombstones", p.Tombstones,
			"before", p.Before, "after", p.After, "segments", p.Segments, "took", now.Sub(c.began))
	}
	if done || err != nil {
		c.pass = nil
		c.endRoundIfDone(now)
	}
}

// count adds the pass's work since the last call to the statistics, and charges it to the rate limit.
func (c *Cleaner) count(p compact.Progress) {
	last, s := c.progress, &c.stats
	read, written := p.Read-last.Read, p.Written-last.Written
	c.tokens -= float64(read + written)
	s.read.Add(read)
	s.written.Add(written)
	s.records.Add(p.Records - last.Records)
	s.tombstones.Add(p.Tombstones - last.Tombstones)
	s.opaque.Add(p.Opaque - last.Opaque)
	c.useful = c.useful || p.Swaps > last.Swaps
	c.progress = p
}

// failed counts and logs a pass that failed. The next round tries it again.
func (c *Cleaner) failed(name string, err error) {
	c.stats.failed.Add(1)
	if errors.Is(err, segment.ErrReplaced) {
		c.cfg.Logger.Debug("a compaction is started again, because the log was changed meanwhile", "partition", name)
		return
	}
	c.cfg.Logger.Error("a compaction failed", "partition", name, "error", err)
}
