package partition

import (
	"cmp"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// task is a set of kinds of background work for a partition.
type task uint16

const (
	taskFlush     task = 1 << iota // make the segments durable, and give the write-ahead log a checkpoint
	taskWriteback                  // write appended records to the disk, without a sync
	taskServe                      // send records to replicas that catch up
	taskStage                      // fetch the records of a snapshot
	taskRetire                     // remove generations that are not needed any more
	taskMaintain                   // retention, and the removal of files: see Manager.maintain
	taskRepair                     // replace corrupt records
	taskProof                      // compare this replica with the others
	taskExpire                     // look for idempotent producers that have expired
	taskSweep                      // remove expired producers from the archive
	taskRemoveOld                  // remove the files that a durable checkpoint omits
	taskOffload                    // delete local records that are in object storage
	taskTrim                       // copy the first segment without its deleted records
)

// trash holds the files that a deleted partition leaves.
type trash struct {
	dir  string
	free []segment.OldFile // files in dir that the write-ahead log may reuse
}

// schedule lists the pending background work. Manager.mu guards it.
type schedule struct {
	cond     sync.Cond    // workers wait for work
	ready    []*Partition // have tasks that wait for a step
	dirty    dirtyPartitions
	trash    []trash      // of deleted partitions
	emptying bool         // a worker removes trash; the others stay free for flushes
	slots    int          // free slots for catching up
	slotWait []*Partition // wait for a slot

	unflushed   atomic.Int64 // bytes of all dirty partitions; needs no lock
	maintainAt  time.Time
	expireAt    time.Time
	proveAt     time.Time
	proveWanted atomic.Bool // something was applied, so leaders have new checksums to send; changed under mu
	timer       clock.Timer
	timerAt     time.Time // zero: not armed
}

// scheduled is a partition's scheduling state in the manager. Manager.mu guards it.
type scheduled struct {
	tasks   task
	queued  bool
	running bool
	dirty   queued
}

// Start runs the steps on Limits.Workers goroutines. Close ends them.
func (m *Manager) Start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.started || m.closed {
		return
	}
	m.started = true
	for range m.cfg.Limits.Workers {
		m.wg.Go(m.work)
	}
}

func (m *Manager) work() {
	for {
		for m.Step() {
		}
		m.mu.Lock()
		for !m.closed && !m.due() {
			m.cond.Wait()
		}
		closed := m.closed
		m.mu.Unlock()
		if closed {
			return
		}
	}
}

func (m *Manager) pending() bool { return len(m.ready) > 0 || m.trashReady() }

func (m *Manager) trashReady() bool { return len(m.trash) > 0 && !m.emptying }

// Ready says whether a step would find something to do.
func (m *Manager) Ready() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	// timerAt is zero once the timer has fired, which is cheaper to check than the clock.
	return !m.closed && (m.pending() || m.timerAt.IsZero())
}

// due says whether a step would find something to do. mu is held.
func (m *Manager) due() bool { return m.pending() || !m.timerAt.After(m.cfg.Clock.Now()) }

// Step does one piece of background work and says whether more is ready. Several goroutines may
// call it at a time, but never two of them work on the same partition. A simulator calls it on its
// own thread, also after it has moved the time.
func (m *Manager) Step() (more bool) {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return false
	}
	m.poll(m.cfg.Clock.Now())
	if m.trashReady() {
		m.removeTrash()
	} else if len(m.ready) > 0 {
		p := m.ready[0]
		m.ready[0] = nil
		m.ready = m.ready[1:]
		t := p.scheduled.tasks
		p.scheduled.tasks, p.scheduled.queued, p.scheduled.running = 0, false, true
		m.mu.Unlock()
		again := p.run(t)
		m.mu.Lock()
		p.scheduled.running = false
		m.push(p, again)
	}
	more = m.pending()
	m.mu.Unlock()
	return more
}

// run does one piece of each kind of work in t, and returns the kinds that have more to do.
func (p *Partition) run(t task) (again task) {
	if p.role.Closed() {
		return 0
	}
	if t&taskRetire != 0 {
		p.upkeep.removeRetired()
	}
	if t&taskStage != 0 && p.stager.Step() {
		again |= taskStage
	}
	if t&taskServe != 0 && p.server.Step() {
		again |= taskServe
	}
	if t&taskWriteback != 0 {
		p.upkeep.writeback()
	}
	if t&taskFlush != 0 {
		p.upkeep.flush()
	}
	if t&taskMaintain != 0 {
		p.manager.maintain(p)
	}
	if t&(taskMaintain|taskOffload) != 0 {
		p.tier.offload()
	}
	if t&taskRemoveOld != 0 {
		p.upkeep.removeOld()
	}
	if t&taskExpire != 0 {
		p.manager.expireProducers(p)
	}
	if t&taskSweep != 0 && !p.machine.Sweep(p.manager.quietProducers()) {
		again |= taskSweep
	}
	if t&taskTrim != 0 && p.stepTrim() {
		again |= taskTrim
	}
	if t&taskRepair != 0 && p.repairer.Step() {
		again |= taskRepair
	}
	if t&taskProof != 0 && p.checker.Step() {
		again |= taskProof
	}
	return again
}

// enqueue schedules work for a partition. It takes no lock but the manager's.
func (m *Manager) enqueue(p *Partition, t task) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closed {
		m.push(p, t)
	}
}

// push adds tasks to a partition's, and queues the partition unless it is queued or running
// already. mu is held.
func (m *Manager) push(p *Partition, t task) {
	p.scheduled.tasks |= t
	if p.scheduled.tasks != 0 && !p.scheduled.queued && !p.scheduled.running {
		p.scheduled.queued = true
		m.ready = append(m.ready, p)
		m.cond.Signal()
	}
}

// poll schedules the work that has become due, and arms the timer for the rest. mu is held. It
// takes no lock of a partition: those may be held while the manager is called.
func (m *Manager) poll(now time.Time) {
	m.pollFlushes(now)
	if !now.Before(m.maintainAt) {
		m.maintainAt = now.Add(m.cfg.Limits.MaintenanceInterval)
		m.tellMemory()
		for _, p := range m.order {
			m.push(p, taskMaintain)
		}
	}
	if !now.Before(m.expireAt) {
		m.expireAt = now.Add(m.expireInterval())
		for _, p := range m.order {
			m.push(p, taskExpire)
		}
	}
	if m.proveWanted.Load() && !now.Before(m.proveAt) {
		m.proveAt = now.Add(m.cfg.Limits.ProofInterval)
		m.proveWanted.Store(false)
		for _, p := range m.order {
			if p.machine.Leading() != notLeading && p.checker.TellFollowers() {
				m.push(p, taskProof)
			}
		}
	}
	m.arm(now, m.nextDue())
}

// nextDue returns when poll has work next. mu is held.
func (m *Manager) nextDue() time.Time {
	next := earliest(m.maintainAt, m.expireAt)
	if m.proveWanted.Load() {
		next = earliest(next, m.proveAt)
	}
	return m.nextFlush(next)
}

// expireInterval is how often partitions look for producers that have expired.
func (m *Manager) expireInterval() time.Duration {
	if d := m.topicConfig("").ProducerCheck; d > 0 {
		return d
	}
	return 10 * time.Minute
}

// arm makes sure that a step runs at next. mu is held.
func (m *Manager) arm(now, next time.Time) {
	if m.timerAt.After(now) && !next.Before(m.timerAt) {
		return
	}
	m.timerAt = next
	d := max(next.Sub(now), time.Millisecond)
	if m.timer == nil {
		m.timer = m.cfg.Clock.AfterFunc(d, m.alarm)
	} else {
		m.timer.Reset(d)
	}
}

func (m *Manager) alarm() {
	m.mu.Lock()
	m.timerAt = time.Time{}
	m.cond.Signal()
	m.mu.Unlock()
}

// later calls f after d, on a goroutine of the clock's.
func (m *Manager) later(d time.Duration, f func()) { m.cfg.Clock.AfterFunc(d, f) }

// takeSlot takes one of the slots for catching up. If none is free, the partition is scheduled when
// one is.
func (m *Manager) takeSlot(p *Partition) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.slots > 0 {
		m.slots--
		return true
	}
	for _, q := range m.slotWait {
		if q == p {
			return false
		}
	}
	m.slotWait = append(m.slotWait, p)
	return false
}

// releaseSlot frees a slot, and schedules all partitions that wait, in order. The first of them may
// not need it any more.
func (m *Manager) releaseSlot() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.slots++
	wait := m.slotWait
	m.slotWait = nil
	for _, p := range wait {
		m.push(p, taskStage)
	}
}

// makeDir makes a partition's directory. It holds topicDirs, because the topic's directory could otherwise be removed
// at the same moment, together with the last partition of a deleted topic of the same name.
func (m *Manager) makeDir(dir string) error {
	m.topicDirs.Lock()
	defer m.topicDirs.Unlock()
	return m.cfg.FS.MkdirAll(dir)
}

// removeTrash removes the files of one deleted partition. mu is held, and is released meanwhile.
func (m *Manager) removeTrash() {
	files := m.trash[0]
	clear(m.trash[:1])
	m.trash = m.trash[1:]
	topicDir := filepath.Dir(files.dir)
	lastOfTopic := len(m.trash) == 0 || filepath.Dir(m.trash[0].dir) != topicDir
	m.emptying = true
	m.mu.Unlock()
	m.cfg.Files.Reuse(files.free)
	remove := func() error { return m.cfg.FS.RemoveAll(files.dir) }
	if err := m.cfg.IO.NewOwner().Do(iosched.Housekeeping, 0, remove); err != nil {
		m.cfg.Logger.Error("removing the files of a deleted partition", "dir", files.dir, "error", err)
	}
	if lastOfTopic { // Listing the directory for each partition would take quadratic time.
		m.removeIfEmpty(topicDir)
	}
	m.mu.Lock()
	m.emptying = false
}

// removeIfEmpty removes the directory of a topic that has no partitions here.
func (m *Manager) removeIfEmpty(topicDir string) {
	m.topicDirs.Lock()
	defer m.topicDirs.Unlock()
	if names, err := m.cfg.FS.List(topicDir); err == nil && len(names) == 0 {
		if err := m.cfg.FS.Remove(topicDir); err != nil && !isNotExist(err) {
			m.cfg.Logger.Debug("topic directory kept", "dir", topicDir, "error", err)
		}
	}
}

// Close ends the background work, flushes the dirty partitions and gives their last checkpoints to
// the log. The log must still be open, and so must the raft service, which closes the partitions
// after that. Close may be called twice.
func (m *Manager) Close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return nil
	}
	m.closed = true
	if m.timer != nil {
		m.timer.Stop()
	}
	m.cond.Broadcast()
	order := append([]*Partition(nil), m.order...)
	m.mu.Unlock()

	for _, p := range order {
		p.io.Boost() // It never ends, because the stop must not wait behind other work.
	}
	m.wg.Wait()
	m.ending.Store(true)
	m.finish(order)
	return nil
}

// finishing is how many partitions are flushed at a time when the node stops. File systems make the
// syncs of many files durable with one write of their journal, and thousands of partitions may have
// got a record each.
const finishing = 64

// finish flushes partitions for the last time, those with the most to flush first.
// Data that is not flushed within Limits.FinishTime stays in the
// write-ahead log, and the next start applies it again.
func (m *Manager) finish(all []*Partition) {
	if !m.started { // a simulator steps everything on one thread, in the order that it knows
		for _, p := range all {
			p.finish()
		}
		return
	}
	slices.SortStableFunc(all, func(a, b *Partition) int { return cmp.Compare(b.upkeep.unflushed.Load(), a.upkeep.unflushed.Load()) })
	end := m.cfg.Clock.Now().Add(m.cfg.Limits.FinishTime)
	var next, left atomic.Int64
	var wg sync.WaitGroup
	for range min(finishing, len(all)) {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(len(all)); i = next.Add(1) {
				p := all[i-1]
				if m.cfg.Clock.Now().Before(end) {
					p.finish()
					continue
				}
				p.stager.Cancel(catchup.ErrSuperseded)
				if p.upkeep.dirty() {
					left.Add(1)
				}
			}
		})
	}
	wg.Wait()
	if n := left.Load(); n > 0 {
		m.cfg.Logger.Info("the disk is slow: the last records of some partitions are in the write-ahead log only, "+
			"and the next start reads them there", "partitions", n)
	}
}

// finish flushes the partition for the last time, unless its files can't be trusted.
func (p *Partition) finish() {
	p.stager.Cancel(catchup.ErrSuperseded)
	if p.role.Fault() != nil {
		return
	}
	if p.upkeep.dirty() {
		p.upkeep.flush()
	}
}
