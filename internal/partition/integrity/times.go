package integrity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/segment"
)

// timesBytes is read by one step.
const timesBytes = 4 << 20

// TimeChecks reads the timestamps of records in segments that an older release has written. The
// time indexes of those segments were made from batch headers, which may disagree with the records.
// So before such a segment decides a lookup, retention or the lag of a compaction, its records are
// read, once (segment.CheckTimes). The scrubber does the same on its way, so that this is rare.
type TimeChecks struct {
	cfg    *Config
	health *Health

	mu     sync.Mutex
	closed bool
	queue  []*timeCheck // the first is under way
}

// timeCheck is a segment whose records are to be read for their timestamps.
type timeCheck struct {
	base    int64
	gen     *store.Generation // that job reads
	job     *segment.Scrubber
	waiters []chan error
}

// NewTimeChecks returns a queue without a segment to read.
func NewTimeChecks(cfg *Config, health *Health) *TimeChecks {
	return &TimeChecks{cfg: cfg, health: health}
}

// Want has the records of the segment that begins at base read in the background.
func (t *TimeChecks) Want(base int64) { t.want(base, nil) }

// want is Want; wait, if set, is told the outcome.
func (t *TimeChecks) want(base int64, wait chan error) {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		if wait != nil {
			wait <- multiraft.ErrStopped
		}
		return
	}
	i := slices.IndexFunc(t.queue, func(c *timeCheck) bool { return c.base == base })
	if i < 0 {
		i = len(t.queue)
		t.queue = append(t.queue, &timeCheck{base: base})
	}
	if wait != nil {
		t.queue[i].waiters = append(t.queue[i].waiters, wait)
	}
	t.mu.Unlock()
	t.cfg.Partition.Schedule(ReadTimes, 0)
}

// Lookup runs a lookup by time. Where that needs the timestamps of a segment that has yet to be
// read, it waits for them, as long as ctx allows, and runs it again.
func (t *TimeChecks) Lookup(ctx context.Context, lookup func(l *segment.Log) error) error {
	for checked := int64(-1); ; {
		err := t.cfg.Store.With(lookup)
		var unsure *segment.UnsureError
		if !errors.As(err, &unsure) {
			return err
		}
		if d, damaged := t.health.firstFrom(checked); damaged && unsure.Base == checked {
			return t.health.error(d) // the check has ended at damage, and so would the next one
		}
		checked = unsure.Base
		read := make(chan error, 1)
		t.want(unsure.Base, read)
		err, late := clock.Recv(t.cfg.Node.Clock, ctx, read)
		if late != nil {
			return fmt.Errorf("waiting for the times of stored records: %w", late)
		}
		if err != nil {
			return err
		}
	}
}

// Step reads a piece of the first segment in the queue. It says whether there is more to read, and
// whether the segment has got an exact time index.
func (t *TimeChecks) Step() (more, timed bool) {
	t.mu.Lock()
	if len(t.queue) == 0 {
		t.mu.Unlock()
		return false, false
	}
	c := t.queue[0]
	t.mu.Unlock()
	out, err := t.read(c)
	if !out.Done && err == nil {
		return true, out.Timed
	}
	t.mu.Lock()
	var waiters []chan error
	if i := slices.Index(t.queue, c); i >= 0 { // else Close has told them
		waiters, t.queue = c.waiters, slices.Delete(t.queue, i, i+1)
	}
	more = len(t.queue) > 0
	t.mu.Unlock()
	for _, w := range waiters {
		w <- err
	}
	return more, out.Timed && err == nil
}

func (t *TimeChecks) read(c *timeCheck) (out segment.Scrubbed, err error) {
	g := t.cfg.Store.Acquire()
	defer t.cfg.Store.Release()
	if g == nil {
		return out, multiraft.ErrStopped
	}
	if c.job == nil || c.gen != g {
		g.Appending.Lock()
		c.job, err = g.CheckTimes(c.base)
		g.Appending.Unlock()
		if err != nil {
			return out, err
		}
		c.gen = g
	}
	out, err = c.job.Step(timesBytes)
	t.health.scrubbed(g.Log, &out)
	return out, err
}

// Close tells the waiters that the partition is closed.
func (t *TimeChecks) Close() {
	t.mu.Lock()
	queue := t.queue
	t.queue, t.closed = nil, true
	t.mu.Unlock()
	for _, c := range queue {
		for _, w := range c.waiters {
			w <- multiraft.ErrStopped
		}
	}
}
