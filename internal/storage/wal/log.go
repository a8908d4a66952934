package wal

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

// Log is a node's write-ahead log. Methods are safe for concurrent use.
//
// Lock order: stepMu, mu, a Group's mu, fileSet.mu. Done callbacks, OnFatal and OnPinned are called
// with only stepMu held. For a Prefetch, OnPinned is called with only background.stepMu held. The
// callbacks may call any method of the log except Step, StepBackground and Close.
type Log struct {
	opt  Options
	lock io.Closer

	mu   sync.Mutex
	wake *sync.Cond // of mu; wakes the writer
	pending
	groups  map[uint64]*Group
	removed map[uint64]*tombstone
	err     error // the failure that stopped the log
	closed  bool

	stepMu sync.Mutex
	wr     writer

	files   fileSet
	extents *extent.Pool
	back    background
	cache   cache

	// committingSince is when the oldest write of the group commit under way was queued. It is nil between commits.
	committingSince atomic.Pointer[time.Time]

	endHint     atomic.Uint64 // writer.end, for StepBackground
	durableHint atomic.Uint64 // writer.durable, for the Scrubber
	stats       counters

	started      bool // Start has been called; mu guards it
	wg           sync.WaitGroup
	confirmTimer clock.Timer // sets confirmDue; see scheduleConfirm; stepMu guards it
	idleTimer    clock.Timer // sets idleDue; see awaitIdle; stepMu guards it
	fatal        sync.Once   // calls OnFatal
	closing      sync.Once
	closeErr     error
}

// pending is the work for the next Step. Log.mu guards it.
type pending struct {
	queue       []*item
	queued      int64 // payload bytes in queue
	delays      delays
	catchUpAt   time.Time // when a write of a catch-up was last postponed
	idleDue     bool      // Step is to end the extents of groups that write nothing (endIdleExtents)
	confirmDue  bool      // Step is to write a block which states that the last writes are durable (scheduleConfirm)
	stepDue     bool      // the log has failed, and Step is to pass that on although the queue may be empty
	discardUpTo uint32    // Step is to free the files up to this one (noteUnreadable); 0 means none
	expiryDue   bool      // Step is to look at the deadlines of files (expire)
	purges      purges
	marked      marked
}

// tombstone stands for a removed group until no file has records of it any more. That is when the
// file with the removal record has been freed, because the oldest files are freed first.
type tombstone struct {
	count *counter
	pos   pos // of the removal record; 0: it is queued
	// retired means that the file with the removal record has been freed, but the index block of a file up to pos may
	// still list the group. The tombstone must keep the counter: if the group were created again and numbered its
	// records from 1, such an index block could hide the loss of its first records.
	retired bool
}

// item is a queued write.
type item struct {
	kind    Kind // KindEntry for any Write without Install
	groupID uint64
	group   *Group     // nil if there is nothing to write: err is set, or a later checkpoint exists
	tomb    *tombstone // of KindRemove
	hs      *raftpb.HardState
	mark    uint64 // written with hs: see caching.go
	hasHS   bool
	cp      *Checkpoint
	damage  *Damage
	entries []*raftpb.Entry
	writeNo uint64 // number of the write among the staged writes of the group
	sync    bool
	probe   bool          // see Log.Probe
	within  time.Duration // Write.SyncWithin
	done    func(error)
	err     error

	digests   []digest // of its entries; nil unless it comes from Append
	forExtent bool     // the digests were made for entries that go into an extent

	flow     flow
	queuedAt time.Time
	bytes    int64 // of the payload

	hsPos, cpPos pos
	places       []extent.Location // where its entries' data goes; nil: all of it into the log
	locFrom      int               // its entries' locations are writer.arena[locFrom:locTo]
	locTo        int
}

// counters are the running totals that Stats reports.
type counters struct {
	commits      atomic.Uint64
	writes       atomic.Uint64
	syncs        atomic.Uint64
	bytes        atomic.Uint64 // written to log files
	placed       atomic.Uint64 // bytes written to extents
	switches     atomic.Uint64
	recycled     atomic.Uint64
	carried      atomic.Uint64
	carriedBytes atomic.Uint64
	coldReads    atomic.Uint64
	lastSync     atomic.Uint64 // not a total, but the duration of the latest sync in nanoseconds
}

// Groups returns the ids of all groups, ascending.
func (l *Log) Groups() []uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.groupIDs()
}

// groupIDs is Groups for a caller that holds mu.
func (l *Log) groupIDs() []uint64 {
	ids := make([]uint64, 0, len(l.groups))
	for id := range l.groups {
		ids = append(ids, id)
	}
	sort.Slice(ids, func(i, j int) bool { return ids[i] < ids[j] })
	return ids
}

// Removed says whether the group was removed and the files may still have records of it. Without
// such records it returns false, as for a group that never existed.
func (l *Log) Removed(group uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.removed[group]
	return t != nil && !t.retired
}

// Group returns a group, nil if there is none with this id.
func (l *Log) Group(id uint64) *Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.groups[id]
}

// Create creates a group with the hard state {Term: cp.Term, Commit: cp.Index}, whose entries begin
// at cp.Index+1. done, if set, is called by Step once that is durable. A removed group may be
// created again. Errors: ErrGroupExists, ErrClosed.
func (l *Log) Create(id uint64, cp Checkpoint, done func(error)) (*Group, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, ErrClosed
	}
	if l.groups[id] != nil {
		return nil, fmt.Errorf("%w: group %d", ErrGroupExists, id)
	}

	count := &counter{id: id}
	if t := l.removed[id]; t != nil {
		count = t.count
		delete(l.removed, id)
	}

	g := &Group{id: id, log: l, count: count, hs: newHardState(cp.Term, raft.None, cp.Index)}
	g.resetTo(cp)
	g.locFirst = cp.Index + 1
	l.groups[id] = g

	it := &item{kind: KindCreate, groupID: id, group: g, hs: g.hs, hasHS: true, cp: &cp, sync: true, done: done}
	l.enqueue(it, int64(cp.size()))
	return g, nil
}

// Append queues a write. It never blocks, and the log does not bound the queue: callers bound their
// outstanding writes, which Stats.QueuedBytes shows. w.Entries and their data must not be changed
// afterwards.
//
// A write that the log can't accept (ErrUnknownGroup, ErrOutOfOrder, ErrDamaged) changes nothing.
// Its Done gets the error from Step, in order with the other writes. After Close, Done is called at
// once with ErrClosed.
func (l *Log) Append(w Write) {
	it := newWriteItem(w)
	var bytes int64
	for i := range w.Entries {
		bytes += entryBytes(w.Entries[i])
	}
	l.digest(it, bytes)

	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		it.finish(ErrClosed)
		return
	}

	it.group = l.groups[w.Group]
	if it.group == nil {
		it.refuse(fmt.Errorf("%w: %d", ErrUnknownGroup, w.Group))
	} else if err := it.group.stage(it); err != nil {
		it.refuse(err)
	}

	g := it.group // the writer owns the item once mu is released
	accepted := g != nil
	if accepted && it.mark != 0 && it.sync {
		l.marked.add(l, g)
	}
	l.enqueue(it, bytes)
	l.mu.Unlock()

	if accepted && len(w.Entries) > 0 {
		l.cache.push(ticket{g: g, index: w.Entries[len(w.Entries)-1].GetIndex(), bytes: bytes})
	}
}

// newWriteItem returns the item for a Write, which is not staged yet.
func newWriteItem(w Write) *item {
	it := &item{
		kind:    KindEntry,
		groupID: w.Group,
		entries: w.Entries,
		cp:      w.Install,
		sync:    w.Sync,
		within:  w.SyncWithin,
		done:    w.Done,
	}
	if w.Install != nil {
		it.kind = KindInstall
	}
	if !raft.IsEmptyHardState(w.HardState) {
		it.hs = w.HardState
		it.hasHS = true
	}

	if w.CatchUp {
		it.flow.catchUp = true
	} else {
		it.flow.topic = w.Topic
	}
	return it
}

// refuse makes the item write nothing. It is still queued, so that its Done gets err in order with the other writes.
func (it *item) refuse(err error) {
	it.group = nil
	it.err = err
}

// Checkpoint records that a group's state at cp.Index is durable, elsewhere or in cp.State. A
// restart then begins there, and entries up to cp.Index need not be kept. done, if set, is called
// by Step once the checkpoint is durable. Without done no fsync is requested.
//
// A checkpoint at the index of the group's latest one replaces that if their local parts differ.
// An earlier one is ignored; if it has a local part, done gets ErrOutOfOrder.
func (l *Log) Checkpoint(group uint64, cp Checkpoint, done func(error)) {
	it := &item{kind: KindCheckpoint, groupID: group, cp: &cp, sync: done != nil, done: done}
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		it.finish(ErrClosed)
		return
	}
	defer l.mu.Unlock()

	it.group = l.groups[group]
	if it.group == nil {
		it.err = fmt.Errorf("%w: %d", ErrUnknownGroup, group)
	} else {
		it.group.stageCheckpoint(it)
	}
	l.enqueue(it, int64(cp.size()))
}

// MarkDamaged records durably that a group is corrupt, for corruption that recovery would not
// detect. From then on the group accepts only Remove, also after a restart. done, if set, is called
// by Step once that is durable. If the group is corrupt already, its Damage stays the same.
func (l *Log) MarkDamaged(group uint64, d Damage, done func(error)) {
	// The records are the same as for a group that is carried forward.
	it := &item{kind: KindFullBegin, groupID: group, sync: true, done: done}
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		it.finish(ErrClosed)
		return
	}
	defer l.mu.Unlock()

	it.group = l.groups[group]
	if it.group == nil {
		it.err = fmt.Errorf("%w: %d", ErrUnknownGroup, group)
	} else {
		it.group.stageDamage(it, d)
	}
	l.enqueue(it, 0)
}

// Remove removes a group. Its memory is freed at once. done, if set, is called by Step once the
// removal is durable. Removing an unknown group is not an error.
func (l *Log) Remove(group uint64, done func(error)) {
	it := &item{kind: KindRemove, groupID: group, sync: true, done: done}
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		it.finish(ErrClosed)
		return
	}
	defer l.mu.Unlock()

	it.group = l.groups[group]
	if it.group != nil {
		delete(l.groups, group)
		it.tomb = &tombstone{count: it.group.count}
		l.removed[group] = it.tomb
		it.group.stageRemoval()
		l.cache.forget(it.group)
	}
	l.enqueue(it, 0)
}

// enqueue adds an item to the writer's queue. mu must be held.
func (l *Log) enqueue(it *item, bytes int64) {
	it.queuedAt = l.opt.Clock.Now()
	it.bytes = bytes
	l.queue = append(l.queue, it)
	l.queued += bytes
	l.wake.Signal()
}

func (it *item) finish(err error) {
	if it.done != nil {
		it.done(err)
	}
}

// Stalled returns how long the oldest unfinished write has been waiting, 0 if there is none. More
// than a second means that the disk is failing or overloaded. The wait for a turn (Backlog) is left out.
func (l *Log) Stalled() time.Duration {
	if at := l.committingSince.Load(); at != nil {
		return max(0, l.opt.Clock.Now().Sub(*at))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		return 0
	}
	return max(0, l.opt.Clock.Now().Sub(l.wr.pace.stalledSince(l.queue[0])))
}

// Stats returns the log's current statistics.
func (l *Log) Stats() Stats {
	s := Stats{
		MaxBytes:     l.opt.MaxBytes,
		CacheBytes:   l.cache.bytes.Load(),
		Commits:      l.stats.commits.Load(),
		Writes:       l.stats.writes.Load(),
		Syncs:        l.stats.syncs.Load(),
		BytesWritten: l.stats.bytes.Load(),
		ExtentBytes:  l.stats.placed.Load(),
		Switches:     l.stats.switches.Load(),
		Recycled:     l.stats.recycled.Load(),
		Carried:      l.stats.carried.Load(),
		CarriedBytes: l.stats.carriedBytes.Load(),
		ColdReads:    l.stats.coldReads.Load(),
		LastSync:     time.Duration(l.stats.lastSync.Load()),
	}

	l.mu.Lock()
	s.Groups = len(l.groups)
	s.QueuedBytes = l.queued
	s.Err = l.err
	l.mu.Unlock()

	l.files.stats(&s)
	s.SpaceErr = l.back.spaceErr()
	return s
}

// Start runs Step and StepBackground in a goroutine each. Close ends them.
func (l *Log) Start() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.started || l.closed {
		return
	}
	l.started = true
	l.wg.Add(2)
	go l.runWriter()
	go l.runBackground()
}

// due says whether Step has something to do. Log.mu must be held.
func (p *pending) due() bool {
	return len(p.queue) > 0 || p.stepDue || p.confirmDue || p.idleDue || p.expiryDue || p.discardUpTo != 0
}

// Ready says whether Step has something to do.
func (l *Log) Ready() bool {
	l.mu.Lock()
	ready := l.due()
	l.mu.Unlock()
	return ready
}

// runWriter calls Step whenever there is work, until the log is closed and its queue is empty.
func (l *Log) runWriter() {
	defer l.wg.Done()
	for {
		for l.Step() {
			if pause := l.wr.pace.pause(l.opt.Clock.Now(), l.SyncLatency()); pause > 0 {
				_ = clock.Sleep(context.Background(), l.opt.Clock, pause)
			}
		}

		l.mu.Lock()
		for !l.closed && !l.due() {
			l.wake.Wait()
		}
		finished := l.closed && len(l.queue) == 0
		l.mu.Unlock()
		if finished {
			return
		}
	}
}

func (l *Log) stepUntilIdle() {
	for l.Step() {
	}
}

// Close writes and syncs the queued writes, and unlocks the directory. Later writes get ErrClosed.
// If a failure has stopped the log, Close returns it. Close may be called again.
func (l *Log) Close() error {
	l.closing.Do(func() {
		l.mu.Lock()
		l.marked.close(l)
		l.closed = true
		l.wake.Broadcast()
		l.mu.Unlock()

		l.back.stop()
		l.wg.Wait()
		l.stepUntilIdle() // The queue may still have writes if Start was never called.

		l.stepMu.Lock()
		defer l.stepMu.Unlock()
		for _, t := range []clock.Timer{l.confirmTimer, l.idleTimer, l.wr.flusher.timer, l.wr.expiry.timer} {
			if t != nil {
				t.Stop()
			}
		}
		l.cache.close()
		l.closeErr = l.finishFiles()
	})
	return l.closeErr
}

// finishFiles makes the log durable, unless it has failed, and closes its files. It returns the first error.
func (l *Log) finishFiles() error {
	err := l.failure()
	if err == nil {
		err = l.syncForClose()
	}

	anchorErr := l.closeAnchor()
	l.extents.Close(l.usedExtents())
	l.files.close()
	unlockErr := l.lock.Close()

	switch {
	case err != nil:
		return err
	case anchorErr != nil:
		return fmt.Errorf("wal: close anchor: %w", anchorErr)
	case unlockErr != nil:
		return fmt.Errorf("wal: unlock: %w", unlockErr)
	}
	return nil
}

// syncForClose ends the extents, syncs the log, and appends a block which states that everything before it is durable.
// Then it syncs the anchor.
func (l *Log) syncForClose() error {
	if err := l.endExtents(); err != nil {
		return err
	}
	if err := l.stateDurable(); err != nil {
		return err
	}

	if l.wr.anchor.f == nil {
		return nil
	}
	l.putAnchor()
	return l.wr.anchor.f.Sync()
}

// Reuse takes over the file of a deleted segment, to write the data of busy groups over it: see
// extent.Pool.Reuse.
func (l *Log) Reuse(name string, sent time.Time) bool {
	return l.failure() == nil && l.extents.Reuse(name, sent)
}

// failure returns the error that has stopped the log, or nil.
func (l *Log) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// fail stops the log permanently. The current or the next Step passes the error to all pending writes.
func (l *Log) fail(err error) {
	l.mu.Lock()
	if l.err == nil {
		l.err = fmt.Errorf("wal: stopped: %w", err)
		l.opt.Logger.Error("the write-ahead log has stopped; the node cannot go on",
			slog.String("dir", l.opt.Dir), slog.Any("error", err))
		l.stepDue = true
		l.wake.Signal()
	}
	l.mu.Unlock()
}
