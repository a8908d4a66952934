package wal

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A cached write (Write.SyncWithin) is done once the kernel has it, so a power cut can lose entries
// that the caller has acknowledged. The log makes sure that the caller learns of that risk:
//
//  1. A group's first cached write of a term is synced, together with a mark: the term, in the
//     group's hard state.
//  2. Any later record of the group may clear the mark without a sync. Recovery finds a record only
//     if it finds all earlier ones.
//  3. The mark is cleared by a synced write, after a pause (markFor), and by Close.
//  4. If Open finds a mark, the group may have forgotten entries of that term (Group.Forgot). It
//     begins in a later term. It keeps the mark, and syncs all writes, until it has an entry of a
//     later term.
//
// The log does not ask whether the machine has restarted or only the process. After a failed fsync
// the page cache of a running machine can't be trusted either.

const (
	// markFor is the minimum time for which a group keeps its mark after its last cached write. The maximum is twice as
	// long. The mark is not cleared sooner because setting it again costs a sync.
	markFor = 10 * time.Second
	// flushOverdue is how late the background's sync may be before the writer syncs. Writes wait
	// then, so a slow disk slows them down and does not add to the entries at risk.
	flushOverdue = time.Second
)

// mark records that a group may have unsynced cached writes, as described above. Group.mu guards
// it.
type mark struct {
	term   uint64 // as of the latest staged write; 0: the group has no mark
	forgot bool   // Open has found the mark, and no entry of a later term has been staged since
	used   bool   // a cached write was staged since the last sweep
}

// Forgot returns a term if the group may have lost entries after their Done, and otherwise 0. The
// lost entries are of that term or earlier ones. Once the group has an entry of a later term, it
// returns 0: the leader of that term has sent all entries that still count.
func (g *Group) Forgot() (term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.mark.forgot {
		return 0
	}
	return g.mark.term
}

// stage decides whether a staged write of g is cached, and sets or clears the mark.
func (m *mark) stage(g *Group, it *item) {
	termBefore := m.term
	switch {
	case m.forgot:
		// This write keeps the mark: its hard state may survive a power cut without its entries.
		it.sync = it.sync || it.within > 0
		m.forgot = g.runTerm(g.last) <= m.term
	case it.sync:
		m.term = 0
	case it.within > 0:
		// The first cached write of a term is synced, to make the mark durable.
		it.sync = m.term != g.hs.GetTerm()
		m.term = g.hs.GetTerm()
		m.used = true
	}

	if it.hasHS || m.term != termBefore {
		it.addHardState(g)
	}
}

// addHardState has the item write a group's hard state and mark. Group.mu must be held.
func (it *item) addHardState(g *Group) {
	it.hs = g.hs
	it.mark = g.mark.term
	it.hasHS = true
}

// recover applies step 4 of the list at the top of this file to a group that Open has rebuilt.
func (m *mark) recover(g *Group) {
	m.forgot = m.term != 0 && g.runTerm(g.last) <= m.term

	// The new term is not written here. Each Open sets it again, until a write has stored it.
	if m.forgot && g.hs.GetTerm() <= m.term {
		g.hs = newHardState(m.term+1, raft.None, g.hs.GetCommit())
	}
}

// marked holds the groups that may have a mark. Log.mu guards it.
type marked struct {
	groups map[uint64]*Group
	timer  clock.Timer // runs while groups is not empty
}

// add registers g, so that a sweep clears its mark once its cached writes pause.
func (s *marked) add(l *Log, g *Group) {
	if len(s.groups) == 0 {
		s.groups = map[uint64]*Group{}
		s.scheduleSweep(l)
	}
	s.groups[g.id] = g
}

// scheduleSweep starts the timer for the next sweep.
func (s *marked) scheduleSweep(l *Log) {
	if s.timer != nil {
		s.timer.Reset(markFor)
		return
	}

	s.timer = l.opt.Clock.AfterFunc(markFor, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		s.sweep(l, false)
		if len(s.groups) > 0 && !l.closed {
			s.scheduleSweep(l)
		}
	})
}

// sweep queues writes that clear the marks which were not used since the last sweep, or all marks.
func (s *marked) sweep(l *Log, all bool) {
	if l.closed {
		return
	}

	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[id]
		g.mu.Lock()
		m := &g.mark
		switch {
		case m.term == 0 || g.gone || g.damage != nil:
			delete(s.groups, id)
		case m.forgot:
			// The group keeps its mark until it has an entry of a later term.
		case m.used && !all:
			m.used = false
		default:
			delete(s.groups, id)
			m.term = 0
			it := &item{kind: KindEntry, groupID: id, group: g, within: flushOverdue}
			it.addHardState(g)
			l.enqueue(it, 0)
		}
		g.mu.Unlock()
	}
}

// close clears all marks. No write may be staged after it.
func (s *marked) close(l *Log) {
	s.sweep(l, true)
	if s.timer != nil {
		s.timer.Stop()
	}
}

// flusher syncs cached writes in the background, so that the next ones do not wait for the disk.
// Log.stepMu guards it, except for running.
type flusher struct {
	// due is when a sync should begin for the cached writes that no sync covers yet. It is zero if there are none.
	due time.Time
	// overdue is when the running sync counts as too late (flushOverdue). It is zero if no sync is running.
	overdue time.Time
	timer   clock.Timer
	// running is held during the background sync. The writer's own sync waits for it, because the kernel reports a
	// failure to only one of two syncs, and because files are closed after a sync.
	running sync.Mutex
}

// cached records the cached writes of a group commit. Its blocks must have been written, because
// the switch to a new file syncs the old one and so clears due. It returns true if earlier writes
// are overdue, so that the writer must sync.
func (f *flusher) cached(l *Log, items []*item) (overdue bool) {
	var within time.Duration // the shortest of the items
	for _, it := range items {
		isCached := it.err == nil && it.within > 0
		if isCached && (within == 0 || it.within < within) {
			within = it.within
		}
	}
	if within == 0 {
		return false
	}

	now := l.opt.Clock.Now()
	if due := now.Add(within); f.due.IsZero() || due.Before(f.due) {
		f.due = due
		if f.timer == nil {
			f.timer = l.opt.Clock.AfterFunc(within, l.wakeForFlush)
		} else {
			f.timer.Reset(within)
		}
	}

	nextSyncLate := now.Sub(f.due) > flushOverdue
	runningSyncLate := !f.overdue.IsZero() && now.After(f.overdue)
	return nextSyncLate || runningSyncLate
}

// takeOver waits for the sync under way, before the writer syncs everything itself.
func (f *flusher) takeOver() {
	f.running.Lock()
	defer f.running.Unlock()
	f.due = time.Time{}
	f.overdue = time.Time{}
}

// flush syncs everything that has been written, if there are cached writes among it. The writer
// goes on meanwhile.
func (f *flusher) flush(l *Log) {
	w := &l.wr
	l.stepMu.Lock()
	if f.due.IsZero() || l.failure() != nil {
		l.stepMu.Unlock()
		return
	}

	active := l.files.active()
	files := append(slices.Clone(w.unsynced), active.f)
	end := w.end
	first := w.firstStated

	w.unsynced = emptied(w.unsynced)
	f.overdue = f.due.Add(flushOverdue)
	f.due = time.Time{}
	f.running.Lock()
	l.stepMu.Unlock()

	err := vfs.SyncAll(files)
	if err != nil {
		l.fail(fmt.Errorf("fdatasync %s: %w", active.name, err))
	}
	f.running.Unlock()

	l.stepMu.Lock()
	defer l.stepMu.Unlock()
	f.overdue = time.Time{}
	if err == nil && end > w.durable {
		w.synced(l, end, first)
		l.scheduleConfirm()
	}
}
