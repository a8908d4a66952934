package reconcile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// LogDamaged handles corruption that was found in the write-ahead log while the node runs. The replica whose log is
// corrupt is fenced, because after a restart it would lack votes that it has given and entries that it has
// acknowledged.
func (r *Reconciler) LogDamaged(h wal.Hit) {
	d := h.Damage
	switch h.Group {
	case 0:
		r.cfg.Logger.Error("the write-ahead log is corrupt in a part that no Raft group needs any more; "+
			"if this is logged again after the file has been reused, replace the disk",
			"file", d.File, "offset", d.Offset, "reason", d.Reason)
	case metadata.MetadataGroup:
		r.cfg.Fail(damagedMetadata(&d))
	default:
		r.cfg.Logger.Error("the write-ahead log is corrupt: fencing this node's replica of the Raft group",
			"group", h.Group, "file", d.File, "offset", d.Offset, "reason", d.Reason)
		r.cfg.Quarantine(h.Group, d)
	}
}

// Fenced is called when a replica was fenced (package multiraft), with the reason. A corrupt replica will be replaced.
// If it is the metadata replica, the node stops. Fenced does not block.
func (r *Reconciler) Fenced(raftGroup, replica uint64, err error) {
	if raftGroup == metadata.MetadataGroup {
		r.cfg.Fail(fmt.Errorf("the cluster's metadata on this node can't be trusted any more: %w; restart the node, and if it says so again, "+
			"start it with an empty --data-dir", err))
		return
	}
	if beyondRepair(err) {
		r.replacer.add(raftGroup, replica)
	}
}

func damagedMetadata(d *wal.Damage) error {
	return fmt.Errorf("the cluster's metadata on this node is corrupt (%s offset %d: %s): its vote can't be trusted; "+
		"restart the node, and if it says so again, keep its directory and start it with an empty --data-dir", d.File, d.Offset, d.Reason)
}

// beyondRepair says whether an error means that a replica must be replaced, because its log, or the record of its
// applied state, was corrupt after it had been made durable.
func beyondRepair(err error) bool {
	var log *multiraft.DamagedError
	var files *store.UnusableError
	return errors.As(err, &log) || errors.As(err, &files) || errors.Is(err, wal.ErrDamaged)
}

const (
	// replaceInterval is the time between two requests to replace the same replica, and
	// replaceTimeout bounds one of them.
	replaceInterval = 2 * time.Second
	replaceTimeout  = 10 * time.Second
)

// replacer asks the controller to replace this node's replicas that are beyond repair. The next
// image then gives the node a new replica of the same partition, which starts empty.
type replacer struct {
	cfg  *Config
	wake chan struct{}

	mu      sync.Mutex
	damaged []damagedReplica
}

type damagedReplica struct {
	raftGroup, replica uint64
	marked             bool   // keepFenced has durably marked the log as corrupt
	refusal            string // the error that was logged last
}

func (d damagedReplica) same(other damagedReplica) bool {
	return d.raftGroup == other.raftGroup && d.replica == other.replica
}

// add queues a replica for replacement. It does not block.
func (r *replacer) add(raftGroup, replica uint64) {
	d := damagedReplica{raftGroup: raftGroup, replica: replica}
	r.mu.Lock()
	if !slices.ContainsFunc(r.damaged, d.same) {
		r.damaged = append(r.damaged, d)
	}
	r.mu.Unlock()
	wake(r.wake)
}

func (r *replacer) run(ctx context.Context) {
	for {
		if r.step(ctx) {
			if clock.Sleep(ctx, r.cfg.Clock, replaceInterval) != nil {
				return
			}
			continue
		}
		if _, err := clock.Recv(r.cfg.Clock, ctx, r.wake); err != nil {
			return
		}
	}
}

// step makes one request for each corrupt replica, and says whether some must be repeated. Requests run together, so
// that the waits for Raft groups that commit nothing do not add up.
func (r *replacer) step(ctx context.Context) (again bool) {
	r.mu.Lock()
	all := slices.Clone(r.damaged)
	r.mu.Unlock()
	for some := range slices.Chunk(all, maxQueries) {
		errs := make([]error, len(some))
		tasks := clock.Group{Clock: r.cfg.Clock}
		for i := range some {
			tasks.Go(func() { errs[i] = r.replace(ctx, &some[i]) })
		}
		if tasks.Wait(); ctx.Err() != nil {
			return false
		}
		for i, err := range errs {
			r.logOutcome(&some[i], err)
			again = again || err != nil
			r.settle(some[i], err == nil)
		}
	}
	return again
}

// replace asks the controller to replace a corrupt replica. First a quorum must confirm the Raft group's leader without
// this replica, which is fenced, and that leader must know of no corruption of its own. Otherwise this replica may have
// the only intact copy of some records.
func (r *replacer) replace(ctx context.Context, d *damagedReplica) error {
	ref, exists := r.cfg.Metadata.Image().Groups.Get(d.raftGroup)
	if !exists {
		return nil // deleted with its topic
	}
	ctx, cancel := clock.WithTimeout(ctx, r.cfg.Clock, replaceTimeout)
	defer cancel()
	if _, err := r.cfg.askMembers(ctx, d.raftGroup, 0); err != nil {
		return fmt.Errorf("%w: the replica's records may be needed: %w", controller.ErrNoQuorum, err)
	}
	if self, ok := ref.Partition.Replica(d.replica); ok && !d.marked {
		if err := r.keepFenced(ctx, d, ref.Partition.LogOf(self)); err != nil {
			return err
		}
		d.marked = true
	}
	return r.cfg.Controller.ReplaceReplica(ctx, d.raftGroup, d.replica)
}

// keepFenced durably marks a replica's log as corrupt, so that the replica never runs again. The controller relies on
// the confirmation, however late the request arrives. Without the mark, a restart might not find the corruption, and
// the replica could become a needed voter until then.
//
// A restart may be the only way for a partition to get a majority again. So the leader must first confirm that no
// ongoing membership change needs the replica. The confirmation writes one Raft entry.
func (r *replacer) keepFenced(ctx context.Context, d *damagedReplica, log uint64) error {
	if _, err := r.cfg.askMembers(ctx, d.raftGroup, d.replica); err != nil {
		return fmt.Errorf("%w: the replica's vote may be needed: %w", controller.ErrNoQuorum, err)
	}
	marked := make(chan error, 1)
	r.cfg.Logs.MarkDamaged(log, wal.Damage{Reason: "the replica was found damaged, and is to be replaced"}, func(err error) { marked <- err })
	err, late := clock.Recv(r.cfg.Clock, ctx, marked)
	if errors.Is(err, wal.ErrUnknownGroup) {
		return nil // the replica has lost its log
	}
	return errors.Join(err, late)
}

// logOutcome logs how a request ended. The same refusal is logged once.
func (r *replacer) logOutcome(d *damagedReplica, err error) {
	logger := r.cfg.Logger.With("group", d.raftGroup, "replica", d.replica)
	switch {
	case err == nil:
		logger.Warn("replacing a corrupt replica")
		return
	case err.Error() == d.refusal:
		return
	case errors.Is(err, controller.ErrNoQuorum), errors.Is(err, controller.ErrPolicy):
		logger.Error("a corrupt replica is NOT replaced", "error", err)
	default:
		logger.Warn("a corrupt replica could not be replaced yet; retrying", "error", err)
	}
	d.refusal = err.Error()
}

// settle forgets a replica that has been replaced, or remembers why it was not.
func (r *replacer) settle(d damagedReplica, replaced bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.damaged, d.same)
	switch {
	case i < 0:
	case replaced:
		r.damaged = slices.Delete(r.damaged, i, i+1)
	default:
		r.damaged[i] = d
	}
}
