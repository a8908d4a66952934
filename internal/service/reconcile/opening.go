package reconcile

import (
	"context"
	"errors"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// opening is a replica that is about to be opened.
type opening struct {
	topic   *metadata.Topic
	part    *metadata.Partition
	replica metadata.Replica
	hasRun  bool // the replica already has a log on this node
	err     error
}

// hasCapacity reports whether the node has memory for another replica. Replicas of internal topics do not count: they
// open beyond the limit, and would take the slot of a replica that is closed for a moment, because it is replaced or
// lacks disk space.
func (l *localReplicas) hasCapacity() bool { return len(l.slots) < l.cfg.MostReplicas }

// openSoon queues a replica to be opened together with others, at the latest by the next openDue. After a crash each
// replica that has got records syncs several files while it opens, and file systems make concurrent syncs durable with
// one write of their journal.
func (l *localReplicas) openSoon(o opening) {
	if !o.topic.Internal && !l.slots[o.part.Group] {
		if !l.hasCapacity() {
			l.recordOpen(o.replica.ID, errMemory)
			return
		}
		l.slots[o.part.Group] = true
	}
	l.due = append(l.due, o)
	if len(l.due) >= l.cfg.OpenAtOnce || !l.hasCapacity() {
		l.openDue()
	}
}

// openRest opens the replicas that have never run, and returns false if the node is stopping. They are opened last, so
// that they do not use up the memory that existing replicas need. A node may get new replicas in place of replicas that
// are being reassigned, and a reassigned replica may have to be open to leave its Raft group.
func (l *localReplicas) openRest(ctx context.Context) bool {
	rest := l.rest
	l.rest = nil
	for _, o := range rest {
		if ctx.Err() != nil {
			return false
		}
		l.openSoon(o)
	}
	l.openDue()
	return true
}

// openDue opens the replicas that openSoon has collected, and waits for all of them.
func (l *localReplicas) openDue() {
	if len(l.due) == 0 {
		return
	}
	due := l.due
	l.due = nil
	open := func(o *opening) { o.err = l.cfg.Partitions.Open(o.topic, o.part, o.replica) }
	others := clock.Group{Clock: l.cfg.Clock}
	for i := 1; i < len(due); i++ {
		others.Go(func() { open(&due[i]) })
	}
	open(&due[0])
	others.Wait()
	for _, o := range due {
		l.opened(o)
	}
}

// opened records the outcome of opening a replica. After a failure, a replica that has run before keeps its memory slot
// for the next attempt, because its partition may have no leader without it.
func (l *localReplicas) opened(o opening) {
	if o.err != nil && !o.hasRun {
		delete(l.slots, o.part.Group)
	}
	logger := l.cfg.Logger.With("topic", o.topic.Name, "partition", o.part.Index, "group", o.part.Group)
	before := l.recordOpen(o.replica.ID, o.err)
	switch {
	case errors.Is(before, errMemory) && o.err == nil: // logClosed logs these replicas as a total
	case o.err != nil && (before == nil || errors.Is(before, errMemory)):
		logger.Error("failed to open a partition; its other replicas continue without this one", "error", o.err)
	case o.err == nil && before != nil:
		logger.Info("a partition was opened that could not be opened before", "reason", before)
	}
	if beyondRepair(o.err) {
		l.replace(o.part.Group, o.replica.ID)
	}
}
