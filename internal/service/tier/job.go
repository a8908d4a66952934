package tier

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// job does the object storage work for one partition during one term of its leader.
type job struct {
	service   *Service
	partition *partition.Partition
	tier      *partition.Tier
	term      uint64
	origin    *metadata.Origin // nil unless the topic was restored
	log       *slog.Logger

	queued atomic.Bool // a round is queued or runs
	// companion says that the partition is uploaded although it is not tiered. It holds committed offsets or schemas,
	// which a restore of the tiered topics needs.
	companion      atomic.Bool
	historyChecked atomic.Bool  // see checkHistory
	suspect        atomic.Bool  // listed objects may be missing; see reuploadMissing
	steps          atomic.Int64 // counts the objects that the job has stored or compared

	// Only the job's rounds use the following fields, so they need no lock.
	backoff      time.Duration    // the pause after the last round, or 0 if it succeeded
	retryAt      time.Time        // the end of that pause
	retainAt     time.Time        // when retention is applied next
	warnedTo     int64            // the end of the object that warnOfFuture has named last
	savedVersion int64            // the version of the list that this job has saved last
	goal         int64            // records below this offset are uploaded even if they fill no object
	lostTo       int64            // the end of the last object that is lost, or 0
	recheckAt    time.Time        // when the job checks whether lost objects are back
	source       *objformat.Saved // the list that a restore reads
	copySeen     bool             // a copy of the cluster has used the bucket in this term
	sweeping     sweepSchedule
	shares       savedShares
	pinning

	// Service.mu guards the rest.
	pin          *pinRequest
	dueSince     time.Time // since when records should have been uploaded, or zero
	failure      error     // the error of the latest rounds, if they keep failing
	sweepFailure error     // the error of the last sweep
	loss         error     // describes the records that neither the bucket nor this replica has
}

// quietTicks is the backoff, in ticks, from which failed rounds are reported.
const quietTicks = 4

// leads reports whether the job's term still lasts, as far as this replica knows.
func (j *job) leads() bool { return j.tier.Term() == j.term }

// wake queues a round, unless one is queued or runs.
func (j *job) wake() {
	if !j.queued.Swap(true) {
		j.service.rounds.push(j)
	}
}

// run does one round of uploads and deletions. After a failure it does nothing until retryAt.
func (j *job) run(ctx context.Context) {
	if !j.leads() || j.service.Clock.Now().Before(j.retryAt) {
		j.queued.Store(false)
		return
	}
	more, err := j.round(ctx)
	if err != nil {
		j.backOff(ctx, err)
		j.queued.Store(false)
		return
	}
	j.backoff = 0
	j.recordOutcome(ctx, &j.failure, nil)
	j.queued.Store(false)
	if more {
		j.wake()
	}
}

// backOff delays the next round after a failure, and reports a failure that lasts.
func (j *job) backOff(ctx context.Context, err error) {
	j.backoff = nextBackoff(j.backoff, j.service.Tick, j.service.Check)
	j.retryAt = j.service.Clock.Now().Add(j.backoff)
	j.sweeping.wanted = true // The round may have left objects that no list names.
	if errors.Is(err, objstore.ErrMissing) {
		j.suspect.Store(true)
	}
	if j.backoff >= quietTicks*j.service.Tick {
		j.recordOutcome(ctx, &j.failure, err)
	}
}

// nextBackoff doubles a pause, from one tick up to check. It always reaches quietTicks.
func nextBackoff(last, tick, check time.Duration) time.Duration {
	return clock.Backoff{Min: tick, Max: max(check, quietTicks*tick)}.Next(last)
}

// recordOutcome stores err in *last for status reports. It logs only the first of consecutive failures.
func (j *job) recordOutcome(ctx context.Context, last *error, err error) {
	j.service.mu.Lock()
	defer j.service.mu.Unlock()
	if err != nil && *last == nil && ctx.Err() == nil && j.leads() {
		j.log.Error("a partition's object storage task failed; retrying", "error", err)
	}
	*last = err
}

// round does a bounded piece of each kind of work, and reports whether more can follow at once.
func (j *job) round(ctx context.Context) (more bool, err error) {
	usable := j.service.BucketState().Err == nil
	if j.tier.Restoring() {
		if !usable {
			return false, nil
		}
		return true, j.explainRestoreError(j.restore(ctx))
	}
	cfg := j.tier.Config()
	pin, err := j.pendingPin(ctx)
	if err != nil {
		return false, err
	}
	if pin == nil && !j.usesBucket(&cfg) {
		return false, nil
	}

	// Retention goes on while the bucket is unusable, and the plan shows how late the uploads are.
	retentionErr := j.applyRetention(ctx, &cfg)
	plan := j.planUpload(&cfg, pin)
	if !usable {
		j.noticeCopy()
		return false, nil // Refresh has reported the unusable bucket.
	}
	if err := j.checkHistory(ctx); err != nil {
		return false, err
	}
	if err := j.reuploadMissing(ctx); err != nil {
		return false, err
	}

	// Retention and these three tasks are independent, so the failure of one stops no other.
	modeErr := j.switchMode(ctx, &cfg)
	listErr := j.advanceList(ctx, &cfg, plan, pin)
	sweepErr := j.scheduleSweep(ctx, &cfg, pin)
	if plan.due && listErr == nil {
		return true, nil // The failures of other tasks must not slow the uploads down.
	}
	return false, cmp.Or(listErr, retentionErr, modeErr, sweepErr)
}

// usesBucket reports whether the partition has something to upload, or may have objects.
func (j *job) usesBucket(cfg *partition.TopicConfig) bool {
	uploads := j.partition.HighWatermark() > 0 && (cfg.Tiering.Enabled || j.companion.Load())
	return uploads || j.origin != nil || j.tier.List().Version != 0
}

// advanceList brings the object list up to date with the log. Then it saves the list, and pins it if a backup asks.
func (j *job) advanceList(ctx context.Context, cfg *partition.TopicConfig, plan uploadPlan, pin *pinRequest) error {
	var err error
	switch {
	case plan.due:
		err = j.upload(ctx, cfg, plan.limit)
	case j.tier.List().Serves() || pin != nil:
		err = j.trimList(ctx)
	}
	if err := j.saveAfter(ctx, err); err != nil {
		return err
	}
	switch {
	case pin != nil:
		return j.finishPin(ctx, pin)
	case cfg.Tiering.Enabled:
		return j.saveShares(ctx)
	}
	return nil
}

// view returns a view of a list in the partition's folder.
func (j *job) view(ctx context.Context, l *objformat.List) objformat.View {
	return j.service.view(ctx, j.tier.Folder(), l)
}

// localState returns the state of the replica's files.
func (j *job) localState() (st segment.State, err error) {
	err = j.tier.Local(func(l *segment.Log) error {
		st = l.State()
		return nil
	})
	return st, err
}

// changeList lets edit change a copy of the list, and commits the result. The copy already has its
// new version, which new objects must bear. If edit fails, the copy is dropped.
func (j *job) changeList(ctx context.Context, edit func(next *objformat.List) error) error {
	base := j.tier.List()
	next := *base
	next.Version = max(base.Version, j.service.BucketState().Owner.FirstVersion()) + 1
	if err := edit(&next); err != nil {
		return err
	}
	return j.withTimeout(ctx, func(ctx context.Context) error { return j.tier.Commit(ctx, j.term, base.Version, next) })
}

// withTimeout calls f, which waits for the partition's Raft group, for at most callTimeout.
func (j *job) withTimeout(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := clock.WithTimeout(ctx, j.service.Clock, callTimeout)
	defer cancel()
	return f(ctx)
}

// saveAfter writes the applied list to the bucket after a change, and returns changeErr or else its own error. It
// writes the list even if the change has failed, because an earlier change may not be saved yet.
func (j *job) saveAfter(ctx context.Context, changeErr error) error {
	saveErr := j.saveList(ctx)
	return cmp.Or(changeErr, saveErr)
}

// saveList writes the applied list to the bucket, unless this job has already done so.
func (j *job) saveList(ctx context.Context) error {
	if j.tier.List().Version == j.savedVersion {
		return nil
	}
	saved := j.tier.Saved()
	shares, err := j.sharesFor(ctx, saved)
	if err != nil {
		return err
	}
	saved.Shares = shares
	return j.putList(ctx, saved)
}

// putList writes a committed list to the bucket.
func (j *job) putList(ctx context.Context, saved objformat.Saved) error {
	version := saved.List.Version
	if err := objformat.Put(ctx, j.service.store, j.tier.Folder().Key(objformat.Lists+objformat.Numbered(version)), saved); err != nil {
		return err
	}
	if version/listsPerSweep != j.savedVersion/listsPerSweep {
		j.sweeping.wanted = true
	}
	j.savedVersion = version
	j.shares = savedShares{checksum: sha256.Sum256(saved.Shares), comparedAt: j.service.Clock.Now()}
	return nil
}
