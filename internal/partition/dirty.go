package partition

import (
	"container/list"
	"time"
)

// dirt says what a partition's next flush has to do. It only rises, until that flush begins.
type dirt = int32

const (
	clean    dirt = iota
	changed       // entries without records were applied, so the flush needs no sync
	buffered      // there are records, but only in memory, and too few for a piece
	pending       // the records are worth a sync, or the flush was asked for
)

// emptyFlushes is how many partitions without new records are flushed together, as after an election. They need no
// sync, and their checkpoints share a block of the log.
const emptyFlushes = 64

// dirtyPartitions has the partitions that await a flush, each in one of two queues. Manager.mu guards it.
type dirtyPartitions struct {
	rounds  list.List // of those that are changed or pending; flushPacer says when
	waiting list.List // of the buffered ones

	flushes     flushPacer
	lastTrickle time.Time
}

// queued is a partition's place among the dirty ones. Manager.mu guards it.
type queued struct {
	queue   *list.List // nil if it is in none
	element *list.Element
	since   time.Time
}

// leave takes the partition out of its queue.
func (q *queued) leave() {
	if q.queue != nil {
		q.queue.Remove(q.element)
	}
	*q = queued{}
}

func firstOf(queue *list.List) *Partition { return queue.Front().Value.(*Partition) }

// applied describes one call of Partition.Apply.
type applied struct {
	entryBytes  int64
	recordBytes int64
	toFile      bool // some records went to a file
}

// noteApplied schedules the writes and the flush that follow from applied entries. A partition with small appends causes
// none until it has a piece, because its records are durable in the write-ahead log.
func (m *Manager) noteApplied(p *Partition, a applied) {
	limits := &m.cfg.Limits
	u := &p.upkeep
	bytes := max(a.entryBytes, a.recordBytes) // An import's records are not in its entry.

	m.unflushed.Add(bytes)
	unflushed := u.unflushed.Add(bytes)
	written := u.written.Add(a.recordBytes)

	var t task
	if unflushed >= limits.FlushBytes && unflushed-bytes < limits.FlushBytes {
		t |= taskFlush
	}

	level := changed
	piece := m.buffer.Piece()
	if a.toFile { // These records take no memory.
		piece = limits.PieceBytes
	}

	switch {
	case a.toFile || u.dirt.Load() == pending:
		level = pending
		if writebackDue(p.self, piece, written-a.recordBytes, written) {
			t |= taskWriteback
		}
	case unflushed >= firstPiece(p.self, piece):
		level = pending // The flush writes the piece, unless memory is short or the partition soon has another.
		if piece < limits.PieceBytes {
			t |= taskWriteback
		}
	case a.recordBytes > 0:
		level = buffered
	}

	m.raiseDirt(p, level, t)
}

// markDirty asks for a flush, which may be deferred (flushpace.go).
func (m *Manager) markDirty(p *Partition) { m.raiseDirt(p, pending, 0) }

// raiseDirt raises a partition's dirt to level, and schedules the tasks t.
func (m *Manager) raiseDirt(p *Partition, level dirt, t task) {
	if p.upkeep.dirt.Load() >= level && t == 0 && m.proveWanted.Load() {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return
	}

	now := m.cfg.Clock.Now()
	if !m.proveWanted.Swap(true) {
		m.proveAt = latest(m.proveAt, now.Add(m.cfg.Limits.FlushInterval))
	}
	if p.upkeep.dirt.Load() < level {
		p.upkeep.dirt.Store(level)
		m.requeue(p, level, now)
	}

	m.push(p, t)
	m.arm(now, m.nextDue())
}

// requeue puts a partition into the queue for its new level. It keeps its place in the rounds. mu is held.
func (m *Manager) requeue(p *Partition, level dirt, now time.Time) {
	queue := &m.dirty.rounds
	if level == buffered {
		queue = &m.dirty.waiting
	} else if p.scheduled.dirty.queue == queue {
		return
	}

	p.scheduled.dirty.leave()
	p.scheduled.dirty = queued{queue: queue, element: queue.PushBack(p), since: now}
}

// forgetDirty is for a partition that was closed, and so has no flush that would do this.
func (m *Manager) forgetDirty(p *Partition) {
	m.mu.Lock()
	defer m.mu.Unlock()

	p.scheduled.dirty.leave()
	p.upkeep.forgetUnflushed()
}

// pollFlushes schedules the flushes that are due. mu is held.
func (m *Manager) pollFlushes(now time.Time) {
	d := &m.dirty
	for n := 1; d.rounds.Len() > 0 && !now.Before(m.flushAt()); n++ {
		backlog := m.flushBacklog()
		p := firstOf(&d.rounds)
		needsSync := p.upkeep.dirt.Load() > changed && p.upkeep.unflushed.Load() > 0
		if needsSync || n%emptyFlushes == 0 {
			d.flushes.flushed(now, backlog)
		}
		m.scheduleFlush(p)
	}

	for d.waiting.Len() > 0 && !now.Before(m.trickleAt()) {
		p := firstOf(&d.waiting)
		if p.upkeep.dirty() {
			d.lastTrickle = now
		}
		m.scheduleFlush(p)
	}
}

// scheduleFlush takes a partition out of its queue, and has it flushed unless that has happened meanwhile. mu is held.
func (m *Manager) scheduleFlush(p *Partition) {
	p.scheduled.dirty.leave()
	p.upkeep.forgetUnflushed()
	if p.upkeep.dirty() {
		m.push(p, taskFlush)
	}
}

// nextFlush returns when the next flush is due, or limit if that is earlier. mu is held.
func (m *Manager) nextFlush(limit time.Time) time.Time {
	if m.dirty.rounds.Len() > 0 {
		limit = earliest(limit, m.flushAt())
	}
	if m.dirty.waiting.Len() > 0 {
		limit = earliest(limit, m.trickleAt())
	}
	return limit
}

// flushAt returns when the first partition of the rounds is due. mu is held, and there is one.
func (m *Manager) flushAt() time.Time { return m.dirty.flushes.next(m.flushBacklog()) }

func (m *Manager) flushBacklog() flushBacklog {
	rounds := &m.dirty.rounds

	// Closing a dirty file takes a sync, for which an applier would wait.
	shortOfFiles := rounds.Len() > m.cfg.Files.MaxOpen()/2

	return flushBacklog{
		interval:   m.cfg.Limits.FlushInterval,
		partitions: rounds.Len(),
		oldest:     firstOf(rounds).scheduled.dirty.since,
		pressing:   shortOfFiles || m.unflushed.Load() > m.cfg.Limits.DeferredBytes,
	}
}

// trickleAt returns when the first buffered partition is due. mu is held, and there is one.
func (m *Manager) trickleAt() time.Time {
	oldest := firstOf(&m.dirty.waiting).scheduled.dirty.since
	return trickleAt(m.cfg.Limits.FlushInterval, oldest, m.dirty.lastTrickle)
}

// Buffered returns the memory of the records that are in no segment's file yet, in bytes.
func (m *Manager) Buffered() int64 { return m.buffer.Used() }
