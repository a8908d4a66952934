package multiraft

import (
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/admission"
	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/lineage"
	"github.com/chronik-go/chronik/internal/raft/multiraft/quiet"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// shard runs the drivers of its replicas. Nothing else touches them. A step handles the events
// in the inbox, ticks if a tick is due, and then processes the replicas that have work.
type shard struct {
	// Any goroutine may use these fields.
	svc         *Service
	index       int
	inbox       mailbox[event]
	probe       stopwatch
	ticks       atomic.Uint64 // includes the skipped ones
	tickedAt    atomic.Int64  // the service's uptime at the last tick, in nanoseconds
	allAsleep   atomic.Bool   // nothing needed ticks at the end of the last step
	pausedNanos atomic.Int64  // nanoseconds in total; see PausedTime

	// The remaining fields belong to Step.
	byReplica map[*Replica]*driver // from a replica's start to its stop
	drivers   []*driver            // the same, in order of registration
	awake     []*driver            // those that get ticks, and some that tickAll has yet to remove
	active    []*driver            // those that have work for the next step, each once
	free      []*driver            // an empty slice, whose array the next active reuses

	now time.Time // when the current step began

	peers      map[int32]leadership.NodeState
	nodeHealth leadership.NodeHealth
	observed   leadership.Observation // the last one of any replica; see driver.observe
	notices    noticeRounds
	admission  admission.Queue[*driver]

	// observedFollowers is the last one of any replica; see driver.observeFollowers.
	observedFollowers followers.Observation
	// catchUpBytes is what this shard has told Service.sendQueues to expect, by node.
	catchUpBytes map[int32]int64
	// holds says that proposals wait; see Service.Hold.
	holds bool
}

// listed says in which of its shard's lists a driver is. Only the shard's own methods use it.
type listed struct {
	active  bool
	awake   bool
	holding bool // noticeRounds.holding
}

type eventKind uint8

const (
	evMessage    eventKind = iota + 1 // env has arrived from node
	evLocal                           // a write of the log is durable; local has this replica's responses to itself
	evApplied                         // entries up to index are applied; local has the responses
	evInstalled                       // the snapshot at index is installed; local has the responses
	evConf                            // entry has a committed membership change
	evPropose                         // proposal is to be proposed
	evCall                            // call is to be called with the replica's driver
	evNotices                         // it is time for sendNotices; replica is nil
	evPeer                            // the state of node is peer now; replica is nil
	evNodeHealth                      // Service.nodeHealth has changed; replica is nil
	evProbe                           // see Service.Probe; replica is nil
	evShard                           // fn is to be called; replica is nil
	evStop                            // replica is to stop; fn is called once its state machine is closed
)

// event is an item in a shard's inbox. Its kind says which fields are set.
type event struct {
	kind     eventKind
	replica  *Replica
	node     int32
	peer     leadership.NodeState
	index    uint64
	noopTerm uint64 // of evApplied: the term of the no-op among the entries, or noTerm
	backlog  int64  // bytes of entries in env
	env      transport.Envelope
	local    []*raftpb.Message
	entry    *raftpb.Entry
	proposal Proposal
	call     func(*driver)
	fn       func()
	refuse   func(error) // called instead of call if the replica is stopped or fenced; may be nil
}

func newShard(s *Service, index int) *shard {
	sh := &shard{
		svc:          s,
		index:        index,
		byReplica:    map[*Replica]*driver{},
		peers:        map[int32]leadership.NodeState{},
		catchUpBytes: map[int32]int64{},
	}
	sh.inbox.init(s.cfg.Shards)
	sh.admission.LimitWindow(s.cfg.MaxWindowBytes)
	return sh
}

// post adds events. If the shard has ended, the events' waiters get ErrStopped.
func (sh *shard) post(evs ...event) {
	posted := sh.inbox.post(evs...)
	if posted {
		return
	}

	for i := range evs {
		evs[i].fail(ErrStopped)
	}
}

// fail tells the event's waiter, if there is one, that the event won't be handled.
func (ev *event) fail(err error) {
	switch {
	case ev.proposal != nil:
		ev.replica.queue.Release(ev.proposal)
		ev.proposal.Done(err)
	case ev.refuse != nil:
		ev.refuse(err)
	case ev.kind == evStop && ev.fn != nil:
		ev.fn()
	}
}

// tick makes a tick due. If the shard has nothing to do, the tick is only counted, so that an idle node's CPU time does
// not grow with its shards. The first shard always runs: it notices pauses.
func (sh *shard) tick() {
	sleepersDue := (sh.ticks.Load()+1)%wakeCheck == 0
	if sh.index == 0 || sleepersDue || !sh.inbox.idle() || !sh.allAsleep.Load() {
		sh.inbox.postTick()
		return
	}

	sh.ticks.Add(1)
	sh.tickedAt.Store(int64(sh.svc.uptime()))
}

// Step does the pending work, and returns true if there is more.
func (sh *shard) Step() (more bool) {
	events, tickDue := sh.inbox.take()
	sh.now = sh.svc.cfg.Clock.Now()

	for i := range events {
		sh.handle(&events[i])
	}
	sh.inbox.give(events)

	if tickDue {
		sh.tickAdmission()
		sh.tickAll()
	}

	sh.processActive()
	sh.admission.Serve(sh.process)

	sh.forgetCatchUp()
	sh.allAsleep.Store(len(sh.awake) == 0 && !sh.admission.HasWaiting())
	sh.inbox.finish()
	return sh.Ready()
}

// processActive gives each replica with work one turn. Those that have more go on a new list, for the next step.
func (sh *shard) processActive() {
	active := sh.active
	sh.active = sh.free[:0]
	sh.free = nil

	for _, d := range active {
		d.listed.active = false
		sh.process(d)
	}

	clear(active)
	sh.free = active[:0]
}

// process does the pending work of a replica.
func (sh *shard) process(d *driver) {
	if d.halted() {
		return
	}

	d.guard(func() {
		more := d.process()
		if more {
			sh.activate(d)
		}
	})
}

// Ready says whether a step would have anything to do.
func (sh *shard) Ready() bool { return len(sh.active) > 0 || !sh.inbox.empty() }

// activate puts a replica on the list of those with work, which the current or the next step
// processes.
func (sh *shard) activate(d *driver) {
	if !d.listed.active {
		d.listed.active = true
		sh.active = append(sh.active, d)
	}
}

func (sh *shard) handle(ev *event) {
	switch ev.kind {
	case evNotices:
		sh.sendNotices()
	case evPeer:
		sh.peerChanged(ev.node, ev.peer)
	case evNodeHealth:
		sh.nodeHealthChanged()
	case evProbe:
		sh.probe.stop(sh.svc.cfg.Clock.Now())
	case evShard:
		ev.fn()
	case evStop:
		sh.stop(ev.replica, ev.fn)
	default:
		sh.dispatch(ev)
	}
}

// dispatch gives an event to its replica's driver, or fails it if the replica is not running.
func (sh *shard) dispatch(ev *event) {
	d := sh.byReplica[ev.replica]
	if d == nil { // the replica has stopped
		sh.svc.backlog.Add(-ev.backlog)
		ev.refuseSleep()
		ev.fail(ev.replica.stoppedError())
		return
	}

	// The bytes count as backlog until the log has made them durable, or the replica drops them.
	d.journal.Received(ev.backlog)

	if !d.running() {
		ev.refuseSleep()
		d.failAll(d.replica.stoppedError())
		ev.fail(d.replica.stoppedError())
		return
	}

	d.guard(func() {
		d.handle(ev)
		if ev.kind == evMessage && quiet.Wakes(&ev.env) {
			d.wake()
		}
	})
	sh.activate(d)
}

// start adds a replica to the shard and opens it, unless its log is corrupt.
func (sh *shard) start(d *driver) {
	sh.byReplica[d.replica] = d
	sh.drivers = append(sh.drivers, d)
	if damage := d.log.Damage(); damage != nil {
		d.replica.fence(damaged(d.replica.raftGroup, *damage))
		return
	}

	d.lineage = lineage.New(d.log, d.log.HardState().GetCommit())
	d.guard(d.open)
	sh.giveTicks(d)
	sh.activate(d)
}

// stop removes a replica from the shard. The applier then closes its state machine, after the tasks that it has
// already, and calls done, which may be nil.
func (sh *shard) stop(r *Replica, done func()) {
	if done == nil {
		done = func() {}
	}
	d := sh.byReplica[r]
	if d == nil {
		done()
		return
	}

	d.stopped = true
	delete(sh.byReplica, r)
	i := slices.Index(sh.drivers, d)
	sh.drivers = slices.Delete(sh.drivers, i, i+1)
	d.failAll(r.stoppedError())

	task := applyTask{machine: d.machine, close: done}
	posted := d.applier.inbox.post(task)
	if !posted {
		// Close does not wait for shards that have no goroutine. It has closed the applier's inbox
		// before this step.
		d.machine.do(&task)
	}
}

// giveTicks adds a replica to awake, unless it is there.
func (sh *shard) giveTicks(d *driver) {
	if !d.listed.awake {
		d.listed.awake = true
		sh.awake = append(sh.awake, d)
	}
}

// tickAll ticks the replicas in awake, and removes those that need no more ticks.
func (sh *shard) tickAll() {
	sh.ticks.Add(1)
	sh.notePause()
	sh.wakeSleepers()

	awake := sh.awake[:0]
	for _, d := range sh.awake {
		if !d.running() || d.sleep.Asleep() {
			d.listed.awake = false
			continue
		}

		awake = append(awake, d)
		d.guard(func() {
			d.tick()
			hasWork := d.rn.HasReady() || d.queue.HasData() || d.reads.HasQueued()
			if hasWork {
				sh.activate(d)
			}
		})
	}

	clear(sh.awake[len(awake):])
	sh.awake = awake
}

// wakeSleepers wakes the followers whose time is up.
func (sh *shard) wakeSleepers() {
	ticks := sh.ticks.Load()
	if ticks%wakeCheck != 0 {
		return
	}
	for _, d := range sh.drivers {
		if d.sleep.Expired(ticks) && !d.view.isLeader {
			d.wake()
		}
	}
}

// notePause counts and logs the time in which the shard should have ticked and did not. Leaders
// here sent no heartbeats meanwhile, so after an election timeout the other nodes elected others.
// The log line tells an operator why.
func (sh *shard) notePause() {
	cfg := &sh.svc.cfg
	now := sh.svc.uptime()
	before := time.Duration(sh.tickedAt.Swap(int64(now)))
	late := now - before - cfg.TickInterval
	electionTimeout := cfg.TickInterval * time.Duration(cfg.ElectionTicks)

	tickedBefore := sh.ticks.Load() > 1
	if !tickedBefore || late < electionTimeout/2 {
		return
	}
	sh.pausedNanos.Add(int64(late))

	// Only the first shard that notices a pause of the process logs it.
	lastNoticed := time.Duration(sh.svc.pauseNoticedAt.Swap(int64(now)))
	if now-lastNoticed >= electionTimeout/2 {
		cfg.Logger.Warn("this node stalled: its process was paused, or the machine is overloaded",
			"for", late.Round(time.Millisecond), "shard", sh.index, "election_timeout", electionTimeout)
	}
}

// noteCatchUp counts entries that raft has read for a follower on node, until the end of the step.
func (sh *shard) noteCatchUp(node int32, bytes int64) {
	sh.catchUpBytes[node] += bytes
	sh.svc.sendQueues.Expect(node, bytes)
}

// forgetCatchUp is called at the end of a step, when the entries that raft has read are in the send queues.
func (sh *shard) forgetCatchUp() {
	for node, bytes := range sh.catchUpBytes {
		sh.svc.sendQueues.Expect(node, -bytes)
		delete(sh.catchUpBytes, node)
	}
}
