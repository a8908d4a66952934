package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/bucket"
	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/remote"
)

// job is the work for one partition in one term of its leader.
type job struct {
	s      *Service
	p      *partition.Partition
	t      *partition.Tier
	term   uint64
	origin *metadata.Origin
	log    *slog.Logger

	queued atomic.Bool
	// accompanies says that a restore of tiered topics needs this partition, which is not tiered.
	accompanies atomic.Bool
	begun       atomic.Bool  // see begin
	suspect     atomic.Bool  // listed objects may be missing
	steps       atomic.Int64 // objects that it has stored or compared

	// Only turns use these.
	saved             int64 // the version of the list that this job has saved last
	goal              int64 // records below this offset go to the bucket even if they fill no object
	pause             time.Duration
	retryAt, retainAt time.Time
	lostTo            int64         // the end of the last object that mend has missed, or 0
	mendAt            time.Time     // when it looks for that again
	warnedTo          int64         // the end of the object that warnOfFuture has named last
	source            *remote.Saved // of a restore
	cleaning          cleaning
	copied            bool // a copy of the cluster has used the bucket in this term

	// Service.mu guards the rest.
	pin      *pinning
	dueSince time.Time // zero unless records should be in the bucket, and are not
	// failure is that of the last turns, sweepFailure that of the last sweep, and loss that of
	// mend.
	failure, sweepFailure, loss error
}

// quietFailures is how many ticks the pause after failed turns must have until they are reported.
const quietFailures = 4

func (j *job) wake() {
	if !j.queued.Swap(true) {
		j.s.turns.push(j)
	}
}

// run is a turn, unless the last one has failed a moment ago.
func (j *job) run(ctx context.Context) {
	s, more := j.s, false
	if j.t.Term() == j.term && !s.Clock.Now().Before(j.retryAt) {
		var err error
		if more, err = j.turn(ctx); err == nil {
			j.pause = 0
		} else {
			j.pause, j.cleaning.wanted = min(max(2*j.pause, s.Tick), max(s.Check, quietFailures*s.Tick)), true
			j.retryAt, more = s.Clock.Now().Add(j.pause), false
			if errors.Is(err, bucket.ErrMissing) {
				j.suspect.Store(true)
			}
		}
		if err == nil || j.pause >= quietFailures*s.Tick {
			j.note(ctx, &j.failure, err)
		}
	}
	if j.queued.Store(false); more {
		j.wake()
	}
}

// note keeps the outcome of some work for reports, and logs the first of consecutive failures.
func (j *job) note(ctx context.Context, last *error, err error) {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	if err != nil && *last == nil && ctx.Err() == nil && j.t.Term() == j.term {
		j.log.Error("a partition's work in the bucket fails; it is tried again", "error", err)
	}
	*last = err
}

// report adds to the figures of the partition. Service.mu is held.
func (j *job) report(u *remote.Usage) {
	if !j.dueSince.IsZero() {
		u.Overdue = int64(j.s.Clock.Now().Sub(j.dueSince) / time.Second)
	}
	if err := cmp.Or(j.loss, j.failure, j.sweepFailure); err != nil {
		u.Problems = []string{fmt.Sprintf("%s-%d: %v", j.p.Topic(), j.p.Index(), err)}
	}
	if j.loss != nil {
		u.Losses = u.Problems
	}
}

// turn does a bounded piece of each kind of work, and says whether more can follow at once.
func (j *job) turn(ctx context.Context) (more bool, err error) {
	usable := j.s.Sight().Err == nil
	if j.t.Restoring() {
		if usable {
			err = j.restore(ctx)
		}
		if errors.Is(err, bucket.ErrMissing) || errors.Is(err, remote.ErrDamaged) {
			err = fmt.Errorf("its restore waits: %w; bring that object back, or delete the topic and restore another backup of it", err)
		}
		return usable, err
	}
	cfg := j.t.Config()
	pin, err := j.pending(ctx)
	uploads := j.p.HighWatermark() > 0 && (cfg.Tiering.Enabled || j.accompanies.Load())
	if err != nil || !uploads && j.origin == nil && j.t.List().Version == 0 && pin == nil {
		return false, err
	}
	retained := j.retain(ctx, &cfg)
	limit, due := j.plan(&cfg, pin)
	if !usable {
		if errors.Is(j.s.Sight().Err, errCopied) { // The newest list may be the copy's.
			j.copied = true
			j.begun.Store(false)
		}
		return false, nil // Look has reported it.
	}
	if err := j.begin(ctx); err != nil {
		return false, err
	}
	if err := j.mend(ctx); err != nil {
		return false, err
	}
	switched := j.switchMode(ctx, &cfg)
	if due {
		err = j.upload(ctx, &cfg, limit)
	} else if j.t.List().Serves() || pin != nil {
		err = j.trim(ctx)
	}
	if err = cmp.Or(err, j.save(ctx)); err == nil && pin != nil {
		err = j.finishPin(ctx, pin)
	}
	cleaned := j.clean(ctx, &cfg, pin)
	if due && err == nil { // Other failures must not slow the uploads down.
		return true, nil
	}
	return false, cmp.Or(err, retained, switched, cleaned)
}

// view returns a view of a list in the partition's folder.
func (j *job) view(ctx context.Context, l *remote.List) remote.View {
	return remote.View{Cache: j.s.Cache, Folder: j.t.Folder(), List: l}.Waiting(ctx)
}

// change commits what edit makes of a copy of the list. The copy has its new version already, and
// new objects must bear it.
func (j *job) change(ctx context.Context, edit func(next *remote.List) error) error {
	base := j.t.List()
	next := *base
	next.Version = max(base.Version, j.s.Sight().Owner.FirstVersion()) + 1
	if err := edit(&next); err != nil {
		return err
	}
	return j.bounded(ctx, func(ctx context.Context) error { return j.t.Commit(ctx, j.term, base.Version, next) })
}

func (j *job) bounded(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := clock.WithTimeout(ctx, j.s.Clock, callTimeout)
	defer cancel()
	return f(ctx)
}

// strangerGap is by how many versions a list passes one of another history.
const strangerGap = 1 << 20

// begin commits the job's first list. If the bucket has a later one than this leader, that is from
// another history: a recovery has lost it, or a copy of the cluster is running. Its objects may be
// the only copy of records, so nothing is deleted for a while. The same holds for the list of a
// cluster that this one has taken over, and after a copy was found, which may still run.
func (j *job) begin(ctx context.Context) error {
	if j.begun.Load() {
		return nil
	}
	highest, err := remote.Highest(ctx, j.s.store, j.t.Folder().Key(remote.Lists))
	if err != nil {
		return err
	}
	stranger := false
	err = j.change(ctx, func(next *remote.List) error {
		if stranger = highest >= next.Version; stranger {
			next.Version = highest + strangerGap
		}
		if stranger || j.copied || 0 < highest && highest < j.s.Sight().Owner.FirstVersion() {
			next.Hold = j.s.Clock.Now().Add(j.s.Regret).UnixMilli()
		}
		return nil
	})
	if err == nil && stranger {
		j.log.Warn("the bucket has a later state of this partition than its replicas: that is right after a recovery; otherwise a copy of the cluster is running, and must stop",
			"no_deletions_until", time.UnixMilli(j.t.List().Hold).UTC())
	}
	if stranger || highest == 0 { // Without any list, the bucket may be a new one.
		j.suspect.Store(true)
	}
	j.cleaning.wanted = true
	j.begun.Store(err == nil)
	return err
}

// save writes the applied list to the bucket, unless it is there.
func (j *job) save(ctx context.Context) error {
	if j.t.List().Version == j.saved {
		return nil
	}
	saved := j.t.Saved()
	err := remote.Put(ctx, j.s.store, j.t.Folder().Key(remote.Lists+remote.Numbered(saved.List.Version)), saved)
	if err == nil {
		j.saved, j.cleaning.wanted = saved.List.Version, j.cleaning.wanted || j.saved/listsPerSweep != saved.List.Version/listsPerSweep
	}
	return err
}
