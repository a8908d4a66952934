package wal

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// confirmAfter is how long after the last write the log writes a block which states that this write is
// durable.
const confirmAfter = 250 * time.Millisecond

// carryFactor is how many bytes of carryCredit each byte of other writes earns.
const carryFactor = 4

// maxReusedItems is the capacity up to which the array of a group commit's items is reused.
const maxReusedItems = 1 << 14

// writer is the state of Step. stepMu guards it.
type writer struct {
	block      builder
	indexBlock builder // may be written while block is being built

	// A block is written, then synced, and then a later block states that it is durable.
	//
	// Invariant: stated <= durable <= end.
	end     pos // where the next block goes
	durable pos // everything below is durable
	stated  pos // the durable position that the latest block states
	prev    pos // where the log ended before the active file

	// Each block states which file is the oldest one needed. Older files may be reused once a
	// durable block states that.
	//
	// Invariant: firstDurable <= firstStated <= firstNeeded.
	firstNeeded  uint32 // the first needed file, for the next block
	firstStated  uint32 // the same, as the latest block states it
	firstDurable uint32 // the same, as the latest durable block states it

	indexEnd   int64      // where the index block at the beginning of the active file ends
	touched    []*counter // groups with records in the active file
	arena      []loc      // locations of the entries in this group commit
	scanned    pos        // the log's end when planCarry last examined all groups that need the oldest file
	hints      int        // the checkpoints that planCarry has asked for since then
	unreadable uint32     // the latest file in which the scrubber has found an unreadable block

	// carryCredit is how many bytes may be written to carry groups forward: carryFactor for each byte of
	// other writes, and the size of a file at Open. If the live records of all groups exceed
	// MaxBytes, they would otherwise be carried forward forever, and Close would not return.
	carryCredit int64

	anchor  anchor
	expiry  expiry
	extents extentWriter
	flusher flusher
	turns   turns
	pace    pace
	latency syncLatency

	// Slices that are reused.
	unsynced []vfs.File // extents, written since the last sync
	items    []*item
	vec      [][]byte
}

// filesAwaitRelease says whether some files are not needed any more, and no durable block states that yet.
func (w *writer) filesAwaitRelease() bool { return w.firstNeeded > w.firstDurable }

// needsConfirm says whether more of the log is durable than its latest block states.
func (w *writer) needsConfirm() bool { return w.durable > w.stated }

// Step carries out one group commit: it takes the queued writes (turns.go), writes them, makes them durable
// with one fdatasync if any of them asks for that, and then calls each Done in order. It returns
// true if there is more to do. It must not be called from a callback of the log.
func (l *Log) Step() (more bool) {
	l.stepMu.Lock()
	defer l.stepMu.Unlock()

	// 1. Choose what to write.
	l.wr.discardUnreadable(l)
	l.expire()
	carry := l.planCarry()
	items, confirmDue, idleDue := l.take(carry)

	// 2. Write it, unless the log has failed before.
	err := l.failure()
	blockBytesBefore := l.stats.bytes.Load()
	allBytesBefore := l.Written()
	if err == nil {
		err = l.writeItems(items, confirmDue)
	}

	blockBytes := int64(l.stats.bytes.Load() - blockBytesBefore)
	switch {
	case len(carry) > 0:
		l.wr.carryCredit -= blockBytes
	case len(items) > 0:
		l.wr.carryCredit = min(l.wr.carryCredit+carryFactor*blockBytes, l.opt.MaxBytes)
	}

	// 3. Record the outcome. Any error stops the log for good.
	if err != nil {
		l.fail(err)
		err = l.failure()
	} else {
		l.publish(items)
	}
	if err == nil && idleDue {
		l.endOrphanedExtents()
		err = l.endIdleExtents()
		if err != nil {
			l.fail(err)
		}
	}

	// 4. Tell the callers.
	finishItems(items, err)
	l.noteCommit(items, int64(l.Written()-allBytesBefore))
	clear(items)
	if cap(items) <= maxReusedItems {
		l.wr.items = items[:0]
	}
	l.committingSince.Store(nil)

	// 5. Report the failure, or prepare for the next group commit.
	if err != nil {
		l.fatal.Do(func() { l.opt.OnFatal(err) })
	} else {
		more = l.reclaim()
		l.scheduleConfirm()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	return more || len(l.queue) > 0
}

// writeItems commits the items. If they have nothing to write, it still writes a block if one is due.
func (l *Log) writeItems(items []*item, confirmDue bool) error {
	probing := onlyProbe(items)
	hasWrites := len(items) > 0 && !probing

	var err error
	switch {
	case hasWrites || l.wr.filesAwaitRelease():
		err = l.commit(items)
	case confirmDue && l.wr.needsConfirm():
		err = l.writeEmpty()
	}
	if err != nil {
		return err
	}

	if probing {
		return l.probeDisk()
	}
	return nil
}

// finishItems calls each item's Done, with the error for which the item was refused, or else with commitErr.
func finishItems(items []*item, commitErr error) {
	for _, it := range items {
		if it.err != nil {
			it.finish(it.err)
		} else {
			it.finish(commitErr)
		}
	}
}

// take takes items from the queue, and appends an item for each group that is to be carried
// forward. Such an item has the group's state after all writes that were queued.
func (l *Log) take(carry []carried) (items []*item, confirmDue, idleDue bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	items = l.takeQueued(carry)

	confirmDue = l.confirmDue
	idleDue = l.idleDue
	l.confirmDue = false
	l.idleDue = false
	l.stepDue = false

	for _, c := range carry {
		it := c.capture(l)
		if it != nil {
			items = append(items, it)
		}
	}
	return items, confirmDue, idleDue
}

// commit writes the items, in one block if they fit, and syncs if one of them asks for it.
func (l *Log) commit(items []*item) error {
	w := &l.wr
	w.arena = w.arena[:0]
	w.block.reset(0)
	sync := w.filesAwaitRelease()

	if err := l.placeEntries(items); err != nil {
		return err
	}

	for _, it := range items {
		if it.err != nil {
			continue
		}
		sync = sync || it.sync
		if it.group == nil {
			continue // a later checkpoint exists, and is durable after the sync
		}
		if err := l.encode(it); err != nil {
			return err
		}
	}

	if w.block.count > 0 || w.filesAwaitRelease() {
		if err := l.writeBlock(&w.block); err != nil {
			return err
		}
	}
	l.stats.commits.Add(1)
	l.stats.writes.Add(uint64(len(items)))

	if !sync {
		// This schedules the background sync of cached writes. If that is overdue, the writer syncs them itself.
		sync = w.flusher.cached(l, items)
	}
	if sync {
		if err := l.syncActive(); err != nil {
			return err
		}
		if err := l.sampleSync(); err != nil {
			return err
		}
	}

	return l.finishExtents()
}

// syncActive makes everything durable that has been written, to the active file and to extents.
// Once the log has failed it only returns that error: a sync after a failed one may succeed
// although data is lost.
func (l *Log) syncActive() error {
	w := &l.wr
	w.flusher.takeOver()
	if err := l.failure(); err != nil {
		return err
	}
	extentsSynced := len(w.unsynced) == 0
	if extentsSynced && w.durable == w.end {
		return nil
	}

	f := l.files.active()
	begin := l.opt.Clock.Now()
	diskIdle := l.opt.IO.Idle()
	small := extentsSynced && w.end-w.durable <= smallSync

	w.unsynced = append(w.unsynced, f.f)
	if err := vfs.SyncAll(w.unsynced); err != nil {
		return fmt.Errorf("fdatasync %s: %w", f.name, err)
	}
	w.unsynced = emptied(w.unsynced)

	l.stats.syncs.Add(1)
	took := l.opt.Clock.Now().Sub(begin)
	l.stats.lastSync.Store(uint64(took))
	if small {
		w.latency.add(took, diskIdle)
	} else {
		w.latency.noteLarge(begin.Add(took))
	}

	w.synced(l, w.end, w.firstStated)
	return nil
}

// synced records that the log is durable up to end. first is the oldest needed file according to the durable blocks.
func (w *writer) synced(l *Log, end pos, first uint32) {
	w.durable = end
	w.firstDurable = first
	l.durableHint.Store(uint64(end))
	l.putAnchor()
}

// errNextFile says that switchFile could not make the next file. The log is as it was then.
var errNextFile = errors.New("next log file")

// switchFile continues the log in the next file. The old file is made durable first, because the
// blocks of the new one state that it is. The new file begins with an index of the groups in the
// old one.
func (l *Log) switchFile() error {
	w := &l.wr
	if err := l.syncActive(); err != nil {
		return err
	}
	next, err := l.nextFile()
	if err != nil {
		return fmt.Errorf("%w: %w", errNextFile, err)
	}

	w.prev = w.end
	l.files.active().end.Store(w.end.off())
	w.end = mkPos(next.seq, headerSize)
	l.files.activate(next)
	l.stats.switches.Add(1)

	touched := w.touched
	w.touched = nil
	if err := l.writeIndex(touched, 0); err != nil {
		return err
	}
	w.indexEnd = w.end.off()
	l.wakeBackground()
	return nil
}

// publish adds the items, which have been written, to the written views of their groups.
func (l *Log) publish(items []*item) {
	for _, it := range items {
		g := it.group
		if it.err != nil || g == nil {
			continue
		}

		if it.deletesRecords() {
			l.setDeadline()
		}
		if it.damage != nil {
			l.wr.expiry.freeing = 0 // The group's pin no longer protects its entries. See findObstacle.
		}

		oldPin := g.written.pin
		if it.kind == KindRemove {
			l.files.unpin(oldPin)
			g.written.pin = 0 // it pins no file
			continue
		}

		g.publish(it, l.wr.arena[it.locFrom:it.locTo])
		if newPin := g.written.pin; newPin != oldPin {
			l.files.pin(newPin)
			l.files.unpin(oldPin)
		}
	}

	l.freeExtents(items)
	l.askForCheckpoints()
}

// scheduleConfirm ensures that a block will soon confirm that the last writes are durable. Usually that is
// the next block with writes. So scheduleConfirm starts a timer, and Step writes an empty block if there
// has been no other when the timer ends. Without such a block recovery would take corruption of the
// last writes for an unfinished write.
func (l *Log) scheduleConfirm() {
	if !l.wr.needsConfirm() {
		return
	}
	if l.confirmTimer != nil {
		l.confirmTimer.Reset(confirmAfter)
		return
	}

	l.confirmTimer = l.opt.Clock.AfterFunc(confirmAfter, func() {
		l.mu.Lock()
		l.confirmDue = true
		l.wake.Signal()
		l.mu.Unlock()
	})
}

// emptied returns s with length 0, for reuse. It clears the elements, so that the array keeps nothing alive.
func emptied[E any](s []E) []E {
	clear(s)
	return s[:0]
}
