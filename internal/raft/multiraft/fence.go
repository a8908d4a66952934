package multiraft

import (
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/chronik-go/chronik/internal/storage/wal"
)

// A fenced replica takes no further part in its Raft group: it handles no messages, does not vote
// and applies nothing. The other replicas of the node are not affected. It stays fenced until the
// process restarts. If its log is corrupt it is fenced again then, until it is replaced under a new
// replica id.
//
// A replica is fenced for one of these reasons:
//   - Its log was corrupt when the replica was registered (shard.start), or is found corrupt later
//     (Quarantine).
//   - Its log has lost entries that the replica has acknowledged (lineage.Checker).
//   - Its log has committed entries that the other replicas have lost (lineage.Checker).
//   - The log refuses its writes (logRefused).
//   - Its state machine returns an error, or raft or the state machine panics (guard, machine.do).

// DamagedError says that a replica's log was found corrupt. The replica is fenced and must be
// replaced.
type DamagedError struct {
	Group  uint64
	File   string // empty: its bytes are intact, but the log was marked (wal.Log.MarkDamaged)
	Offset int64
	Reason string
}

// Error implements error.
func (e *DamagedError) Error() string {
	if e.File == "" {
		return fmt.Sprintf("the log of group %d can't be trusted (%s): this replica takes no part until it is replaced under a new replica id", e.Group, e.Reason)
	}
	return fmt.Sprintf("the log of group %d is damaged at %s offset %d (%s): this replica takes no part until it is replaced under a new replica id",
		e.Group, e.File, e.Offset, e.Reason)
}

// Is makes a DamagedError match ErrFenced.
func (e *DamagedError) Is(target error) bool { return target == ErrFenced }

func damaged(raftGroup uint64, d wal.Damage) *DamagedError {
	return &DamagedError{Group: raftGroup, File: d.File, Offset: d.Offset, Reason: d.Reason}
}

// guard runs f on the shard and fences the replica if f panics. The raft library panics if an
// invariant is broken or its log can't be read.
func (d *driver) guard(f func()) {
	err := safely(func() error { f(); return nil })
	if err == nil {
		return
	}
	if damage := d.log.Damage(); damage != nil {
		err = damaged(d.replica.raftGroup, *damage)
	}
	d.replica.fence(err)
}

// safely returns f's error, or a panic of f as an error.
func safely(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return f()
}

// Fence fences the replica because its state machine has found, outside Apply, that it can't go on.
// It does not block, and takes effect on the shard.
func (r *Replica) Fence(err error) {
	r.post(func(*driver) { r.fence(err) })
}

// fence fences the replica, logs why, and answers all waiters.
func (r *Replica) fence(err error) {
	if r.fenced.Swap(true) {
		return
	}
	r.logger.Error("replica fenced: it takes no further part in its group", "error", err, "applied", r.applied.Load())
	r.waiters.Abandon()
	r.post(func(*driver) {}) // wakes the shard, which refuses the queued requests
	if f := r.svc.cfg.OnFence; f != nil {
		f(r, err)
	}
}

// logRefused handles a write that the log did not accept. If the log refuses only this replica,
// because it found corruption or does not know the replica, the replica is fenced. Otherwise it
// would go on leading without ever applying anything. If the whole log has failed or was closed,
// there is nothing to do here: the node ends.
func (r *Replica) logRefused(err error) {
	if errors.Is(err, wal.ErrDamaged) || errors.Is(err, wal.ErrOutOfOrder) || errors.Is(err, wal.ErrUnknownGroup) {
		r.fence(fmt.Errorf("the write-ahead log rejected a write: %w", err))
	}
}

// Quarantine fences the replica whose log was found corrupt on disk while the replica runs. log is
// the log's id. ok is false if there is no such replica.
//
// The replica may still have the corrupt entries in memory. But it must not vote any more, because
// after a restart it would lack them. If it leads, it first transfers the leadership, for which it
// does not have to read the log. It is fenced after two election timeouts at the latest.
func (s *Service) Quarantine(log uint64, damage wal.Damage) (ok bool) {
	r, ok := s.Log(log)
	if ok {
		r.post(func(d *driver) {
			d.corruption.quarantine(damaged(r.raftGroup, damage), d.tickCount+uint64(2*s.cfg.ElectionTicks))
			d.healthChanged()
		})
	}
	return ok
}

// quarantineTick fences a replica whose quarantine ends.
func (d *driver) quarantineTick() {
	if damage := d.corruption.due(d.view.isLeader, d.tickCount); damage != nil {
		d.replica.fence(fmt.Errorf("found while running: %w", damage))
	}
}

// fenceAsDamaged fences the replica because a leader's message shows that its log can't be trusted. That is recorded in
// the log, because after a restart there may be no leader to show it again.
func (r *Replica) fenceAsDamaged(reason string) {
	r.svc.cfg.Log.MarkDamaged(r.logID, wal.Damage{Reason: reason}, nil)
	r.fence(&DamagedError{Group: r.raftGroup, Reason: reason})
}
