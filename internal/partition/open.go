package partition

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/wal"
)

// open restores the state that a checkpoint describes. logKnown says that the checkpoint was read
// from the write-ahead log. If not, the replica is new.
//
//  1. Decode the state.
//  2. Choose the generation that holds its records, and open that.
//  3. Reconcile the two: their log starts may differ, and a power cut may have removed files.
//  4. Remove all other generations.
//  5. Look for damage: a replica that has some starts as unfit.
//  6. Publish the state.
func (p *Partition) open(cp wal.Checkpoint, logKnown bool) error {
	st, isNew, err := p.decodeCheckpoint(cp)
	if err != nil {
		return err
	}
	numbers, err := p.store.Numbers()
	if err != nil {
		return err
	}
	g, err := p.openGeneration(&st, numbers, isNew, logKnown)
	if err != nil {
		return err
	}
	checkpointStart := st.start
	if err := p.reconcile(g, &st, isNew, logKnown); err != nil {
		return errJoin(err, g.Close())
	}
	if slices.ContainsFunc(numbers, func(n uint64) bool { return n != g.Number }) {
		if err := p.store.RemoveExcept(g.Number); err != nil {
			return errJoin(fmt.Errorf("%w: %w", ErrStorage, err), g.Close())
		}
	}
	st.replica, st.generation = p.self, g.Number
	g.SetStartOffset(st.start)
	p.producerSnapshots.segments = g.Segments()
	joins := !logKnown && cp.Index == 0 // a Raft group whose earlier leaders are not known here
	p.upkeep.olderEntries.expected.Store(joins || logKnown && g.OlderRelease())
	raise(&p.upkeep.savedStart, st.start)
	raise(&p.upkeep.savedIndex, int64(st.index))
	if logKnown {
		raise(&p.upkeep.savedEnd, st.end)
	}
	if err := p.health.Open(g.Log, st.start, st.end, checkpointStart); err != nil {
		return errJoin(fmt.Errorf("%w: %w", ErrStorage, err), g.Close())
	}
	// The manager lists the partition already, so that maintenance and clients may use it at any
	// time.
	p.mu.Lock()
	p.setState(st)
	p.mu.Unlock()
	p.logStart.Store(st.start)
	p.store.Use(g)
	p.opened.Store(true)
	return nil
}

// decodeCheckpoint returns the state in a checkpoint. An empty one is that of a new partition.
func (p *Partition) decodeCheckpoint(cp wal.Checkpoint) (st state, isNew bool, err error) {
	st, err = decodeState(cp.State)
	if err != nil {
		return st, false, p.unusable(0, err.Error())
	}
	if len(cp.State) == 0 {
		st.index, st.term = cp.Index, cp.Term
		return st, true, nil
	}
	if st.index != cp.Index {
		return st, false, p.unusable(st.end, fmt.Sprintf("the checkpoint at index %d describes index %d", cp.Index, st.index))
	}
	return st, false, nil
}

func (p *Partition) unusable(offset int64, reason string) error {
	return &store.UnusableError{Dir: p.store.Dir(), Offset: offset, Reason: reason}
}

// openGeneration opens the segments that hold the records of st. numbers are the generations on
// the disk.
func (p *Partition) openGeneration(st *state, numbers []uint64, isNew, logKnown bool) (*store.Generation, error) {
	number, err := chooseGeneration(st, isNew, p.self, numbers)
	if err != nil {
		return nil, p.unusable(st.end, err.Error())
	}
	dir := p.store.Path(number)
	if !slices.Contains(numbers, number) {
		if err := p.m.makeDir(dir); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrStorage, err)
		}
	}
	durable := int64(0)
	if logKnown && !isNew {
		durable = st.end // a checkpoint is written after the flush of the records that it covers
	}
	keepBelow := durable
	if logKnown && durable == 0 {
		keepBelow = segment.AllReplayed
	}
	g, err := p.store.OpenLog(number, p.m.topicConfig(p.topic).Segment, st.start, keepBelow)
	if err == nil {
		if err := integrity.MarkLost(p.m.cfg.FS, g.Log, st.start, durable); err != nil {
			p.logger.Error("the mark of damaged records can't be written; trying again", "error", err) // the repair does
		}
	}
	if err == nil && logKnown && g.EndOffset() >= st.end { // also without a tail: see segment.Log.CutTail
		if err = p.cutTail(g, st.end); err != nil {
			err = errJoin(err, g.Close())
		}
	}
	if err != nil {
		return nil, fmt.Errorf("opening %s: %w: %w", dir, ErrStorage, err)
	}
	return g, nil
}

// cutTail removes the batches after the last checkpoint, which ends at the offset end. Some of them
// may never have been committed. The write-ahead log has the committed ones, and so has the leader.
func (p *Partition) cutTail(g *store.Generation, end int64) error {
	if g.StartOffset() <= end {
		return g.CutTail(end)
	}
	// A power cut, or damage, has removed the first file and left later ones.
	p.logger.Warn("dropping segments after a gap: their records are applied again from the write-ahead log", "dir", g.Dir(), "from", g.StartOffset(), "checkpoint", end)
	return g.Reset(end)
}

// reconcile brings the log start of st and the segments together.
func (p *Partition) reconcile(g *store.Generation, st *state, isNew, logKnown bool) error {
	if installed := !isNew && st.replica != p.self; installed && g.Number == st.index && !g.FrontLost() {
		// This full copy was installed just before the node stopped. Its state holds the leader's
		// log start as of the moment at which the snapshot was made. If the leader moved its log
		// start after that, it may have deleted records before it could send them. The segments
		// here then begin later than the snapshot says. The command that moved the log start is
		// committed, and will be applied here as well. But if an earlier start has marked the
		// records as lost, they stay so.
		marked, err := integrity.Marked(p.m.cfg.FS, g.Dir())
		if err != nil {
			return fmt.Errorf("opening %s: %w: %w", g.Dir(), ErrStorage, err)
		}
		if len(marked) == 0 || marked[0].From >= g.StartOffset() {
			st.start = max(st.start, min(g.StartOffset(), st.end))
		}
	}
	if !logKnown && g.EndOffset() > 0 {
		return &store.UnusableError{Dir: g.Dir(), Offset: g.EndOffset(), Reason: "there are records of a group whose log is gone"}
	}
	return nil
}

// chooseGeneration returns the number of the generation that holds the records of a checkpoint's
// state:
//
//   - A new partition has generation 0.
//   - A state that this replica has written names its generation.
//   - Another replica's state is a snapshot that was installed just before the node stopped. If its
//     records were fetched as a full copy, they are in the generation numbered by the snapshot's
//     index. If they were fetched as a delta, they are in the generation that was in use. Its
//     number is below the snapshot's index, and it is the only such one, because a catch-up removes
//     all others. A generation with a higher number belongs to a later catch-up that did not
//     finish.
//
// With an error it returns the number under which lost segments can be restored or repaired.
func chooseGeneration(st *state, isNew bool, self uint64, numbers []uint64) (uint64, error) {
	switch {
	case isNew && (len(numbers) == 0 || slices.Contains(numbers, 0)):
		return 0, nil
	case isNew:
		return 0, fmt.Errorf("generation %d without a checkpoint", numbers[0])
	case st.replica == self:
		if slices.Contains(numbers, st.generation) || st.end == st.start {
			return st.generation, nil
		}
		return st.generation, fmt.Errorf("generation %d is missing", st.generation)
	case slices.Contains(numbers, st.index):
		return st.index, nil
	}
	older := slices.DeleteFunc(slices.Clone(numbers), func(n uint64) bool { return n > st.index })
	switch {
	case len(older) == 1:
		return older[0], nil
	case len(older) == 0 && st.end == st.start:
		return 0, nil
	}
	return 0, fmt.Errorf("none of %d generations is the one of the snapshot at index %d", len(numbers), st.index)
}

// setState replaces the applied state by one that was decoded. mu is held.
func (p *Partition) setState(st state) {
	st.producers.quiet.own()
	st.producers.most = p.m.cfg.Limits.ActiveProducers
	p.st = st
	p.publish()
	p.aging.restore(st.ages, p.m.cfg.Clock.Now())
	p.aging.count()
	if st.producers.expired > 0 {
		p.m.enqueue(p, taskSweep) // the state may have been encoded before all expired producers were removed
	}
}

// Install implements multiraft.StateMachine. An error fences the replica, because the snapshot mark
// is durable already.
func (p *Partition) Install(snap raftpb.Snapshot) error {
	st, err := decodeSnapshot(snap)
	if err != nil {
		return err
	}
	start := p.logStart.Load() // after a delta the segments begin later only if files are lost
	g := p.store.Install(st.index, func(g *store.Generation) {
		start = max(start, g.StartOffset())
		p.producerSnapshots.segments = g.Segments()
		p.health.Replaced()
	})
	if g == nil {
		return multiraft.ErrStopped
	}
	if end := g.EndOffset(); end < st.end || st.end < p.hw.Load() {
		err := error(&store.UnusableError{Dir: g.Dir(), Offset: end, Reason: fmt.Sprintf("the installed snapshot ends at %d", st.end)})
		p.fault.CompareAndSwap(nil, &err)
		return err
	}
	g.SetStartOffset(st.start)
	snapshotStart := st.start
	// The leader may have moved its log start while it sent the records: see reconcile.
	st.start = max(st.start, start)
	st.replica, st.generation = p.self, g.Number
	p.mu.Lock()
	p.setState(st)
	p.ov.reset(0, 0)
	p.producerSnapshots.pending = nil
	p.mu.Unlock()
	raise(&p.upkeep.savedStart, snapshotStart)
	raise(&p.upkeep.savedEnd, st.end) // the snapshot mark is durable
	p.logStart.Store(st.start)
	p.logger.Info("snapshot installed", "index", st.index, "end", st.end)
	p.m.markDirty(p, 0)
	p.m.enqueue(p, taskRetire|taskFlush)
	p.wakeAll()
	return nil
}
