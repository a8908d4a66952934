package partition

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// Shares serves the share groups of a partition (package share). Its methods are safe for
// concurrent use. They call done once, on any goroutine, and done must not block.
//
// Only one Raft command is in flight at a time. The next one batches the operations of all groups
// that have arrived meanwhile.
type Shares struct {
	sharesEnv
	seen    atomic.Uint64 // state.Machine.Leading at the last call of follow
	led     atomic.Bool   // whether the field lead is set
	watched atomic.Bool   // fetches wait for records

	// The lock of applied guards the rest.
	applied  state.ShareView
	lead     *shareLead        // nil until a share group needs this leader
	after    []func()          // callbacks that unlock runs
	received *receivedHandover // may be nil
}

// sharesEnv is what Shares needs of its partition and its node.
type sharesEnv struct {
	machine *state.Machine
	offsets *state.Offsets
	role    *role.Role
	clock   clock.Clock
	logger  *slog.Logger
	counts  *ShareCounts
	budget  *share.Budget

	fetch       func(FetchRequest) (FetchResult, error)
	noteFetched func(bytes int)
	deadRecords func(group string) // see ManagerConfig.DeadRecords

	// These are for retention.
	config     func() TopicConfig
	needs      func(group string) ShareNeeds
	startUnder func(Retention) int64 // see Tier.startUnder
}

// shareLead is a leader's unreplicated share group state for one term.
type shareLead struct {
	term    uint64
	began   time.Time
	queues  map[string]*shareQueue
	watched []*shareQueue // those with waiters
	pending []shareChange
	busy    bool // a command is under way, or waits for its next attempt
	// proposed counts the commands of this term, and applied is the number of the last one that was applied.
	proposed, applied uint64
	unknownLocks      share.UnknownLocks
	inherited         bool // the previous leader's locks and delays were adopted (inherit)
}

type shareQueue struct {
	*share.Queue
	lead    *shareLead
	group   string
	waiters []*Waiter // the one that has waited longest first
	timer   clock.Timer
	due     time.Duration      // when timer fires, relative to shareLead.began; 0 if it is not armed
	coming  *objformat.Pending // the last object storage download that its records waited for, or nil
	// The sizes of the last batch that was read, and of each of its records.
	batchBytes, recordBytes int64
	unsent                  []*unsentLocks // locks whose records were not sent yet; only tracked with a delivery schedule

	hasWorkers bool // a ShareMember.Worker has used the queue in this term
}

// shareChange is an operation that waits for a command.
type shareChange struct {
	op    share.Op
	queue *shareQueue // whose records wait for it; may be nil
	done  func(error) // may be nil
}

const (
	// shareCommandBytes is the size from which a command takes no further operation.
	shareCommandBytes = 512 << 10
	// sharePause is the time before the record state changes of a failed command are proposed again.
	sharePause = 100 * time.Millisecond
)

// ShareCounts counts the records that a node's leaders have delivered to share groups, and their
// outcomes.
type ShareCounts struct {
	Delivered, Expired atomic.Int64
	Acknowledged       [share.Renew + 1]atomic.Int64 // by type
}

// ShareCounts returns the counters, which the caller only reads.
func (m *Manager) ShareCounts() *ShareCounts { return &m.stats.shares }

// Shares returns the partition's share groups.
func (p *parts) Shares() *Shares { return &p.shares }

func (s *Shares) lock() { s.applied.Lock() }

// unlock proposes the next command if it can, releases the lock, and runs the deferred callbacks.
func (s *Shares) unlock() {
	if l := s.lead; l != nil && !l.busy && len(l.pending) > 0 {
		s.propose(l)
	}
	after := s.after
	s.after = nil
	s.applied.Unlock()
	for _, f := range after {
		f()
	}
}

// answer schedules done to be called once the lock is released.
func (s *Shares) answer(done func(error), err error) {
	if done != nil {
		s.after = append(s.after, func() { done(err) })
	}
}

func (s *Shares) now(l *shareLead) time.Duration { return s.clock.Now().Sub(l.began) }

// follow is called when the leadership may have changed.
//
// It drops the locks of a term that has ended. On a new leader it also reports the records that wait for a dead-letter
// topic.
func (s *Shares) follow() {
	term := s.machine.Leading()
	if s.seen.Swap(term) == term && term != 0 {
		return
	}
	if term == 0 && !s.led.Load() {
		return
	}
	s.lock()
	defer s.unlock()
	s.dropEnded()
	if term == 0 {
		return
	}
	if !s.applied.Groups().Empty() {
		_, _ = s.leading() // The wait for a failed leader's locks begins now.
	}
	waiting, _ := s.applied.Groups().Waiting()
	for _, id := range waiting {
		s.reportDead(s.applied.Groups().Dead(id, 1))
	}
}

// dropEnded forgets the locks of a term that has ended.
func (s *Shares) dropEnded() {
	l := s.lead
	if l == nil || l.term == s.machine.Leading() {
		return
	}
	s.sendHandover(l)
	for _, id := range slices.Sorted(maps.Keys(l.queues)) {
		s.dropQueue(id)
	}
	for _, c := range l.pending {
		s.answer(c.done, multiraft.ErrNotLeader)
	}
	s.lead = nil
	s.led.Store(false)
}

func (s *Shares) dropQueue(id string) {
	q := s.lead.queues[id]
	delete(s.lead.queues, id)
	q.Close()
	if q.timer != nil {
		q.timer.Stop()
	}
	for _, w := range q.waiters {
		w.fire()
	}
	s.setWaiters(q, nil)
}

// leading returns the state of the present term, or multiraft.ErrNotLeader.
func (s *Shares) leading() (*shareLead, error) {
	if s.dropEnded(); s.lead != nil {
		return s.lead, nil
	}
	s.led.Store(true) // before the term is read, so that follow can't miss its end
	term := s.machine.Leading()
	if term == 0 {
		s.led.Store(false)
		return nil, multiraft.ErrNotLeader
	}
	s.lead = &shareLead{term: term, began: s.clock.Now(), queues: map[string]*shareQueue{}}
	if !s.applied.Groups().Empty() {
		s.lead.unknownLocks.Below = s.applied.End()
		s.inherit(s.lead)
	}
	return s.lead, nil
}

// queue returns the queue of a member's group, with the member's settings.
func (s *Shares) queue(m *ShareMember) (*shareQueue, error) {
	l, err := s.leading()
	if err != nil {
		return nil, err
	}
	q, err := s.openQueue(l, m.Group, m.Settings)
	if err != nil {
		return nil, err
	}

	// Any member may get any record, so the whole group has one isolation level.
	q.hasWorkers = q.hasWorkers || m.Worker
	settings := m.Settings
	settings.Committed = settings.Committed || m.DefaultIsolation && q.hasWorkers
	if q.Configure(settings, s.now(l)) {
		s.changed(q, nil)
	}
	s.advance(q)
	return q, nil
}

// openQueue returns a group's queue. A new one gets the given settings.
func (s *Shares) openQueue(l *shareLead, group string, set share.Settings) (*shareQueue, error) {
	if q := l.queues[group]; q != nil {
		return q, nil
	}
	queue, err := share.NewQueue(s.applied.Groups(), group)
	if err != nil {
		return nil, err
	}
	queue.Budget = s.budget
	queue.Configure(set, s.now(l))
	queue.SetUnknownLocks(l.unknownLocks, s.now(l))
	l.queues[group] = &shareQueue{Queue: queue, lead: l, group: group, batchBytes: 64 << 10}
	return l.queues[group], nil
}

// advance brings a queue's delivery schedule up to date, if it has one.
func (s *Shares) advance(q *shareQueue) {
	if q.Settings.Any() {
		q.Advance(clock.Earliest(s.clock).UnixMilli(), s.applied.Start())
	}
}

// serves reports whether a queue that the caller obtained before it last released the lock is still in use.
func (s *Shares) serves(q *shareQueue) bool { return q.lead == s.lead && q.Valid() }

// changed must be called after each change of a queue. done, if set, is called once the change is
// applied.
func (s *Shares) changed(q *shareQueue, done func(error)) {
	l := q.lead
	if op := q.Changes(); len(op.Marks) > 0 {
		l.pending = append(l.pending, shareChange{op, q, done})
	} else {
		s.answer(done, nil)
	}
	s.advance(q)
	s.wake(q)
	s.setTimer(q)
}

// setTimer arms the queue's timer for the next expiry of a lock or a delay, or for the next due job
// if a fetch is waiting.
func (s *Shares) setTimer(q *shareQueue) {
	l := q.lead
	due := q.Due()
	if wait, ok := q.UntilNextJob(); ok && len(q.waiters) > 0 && (due == 0 || s.now(l)+wait < due) {
		due = s.now(l) + wait
	}
	if due == 0 || q.due != 0 && q.due <= due {
		return
	}
	if q.due = due; q.timer != nil {
		q.timer.Reset(max(due-s.now(l), 0))
		return
	}
	q.timer = s.clock.AfterFunc(max(due-s.now(l), 0), func() {
		s.lock()
		defer s.unlock()
		if q.due = 0; s.serves(q) {
			s.counts.Expired.Add(q.Expire(s.now(l)))
			s.changed(q, nil)
		}
	})
}

// propose batches pending operations into one Raft command.
func (s *Shares) propose(l *shareLead) {
	var body []byte
	n := 0
	for ; n < len(l.pending) && len(body) < shareCommandBytes; n++ {
		body = l.pending[n].op.Append(body)
	}
	changes := l.pending[:n:n]
	l.pending, l.busy = append([]shareChange(nil), l.pending[n:]...), true
	l.proposed++
	c := &state.CommandProposal{Kind: state.CommandShare, Arg: int64(l.term), Body: body}
	c.Respond = func(err error) { s.ended(l, changes, err) }
	s.after = append(s.after, func() { s.role.Submit(c) })
}

// ended is called with the outcome of a command.
func (s *Shares) ended(l *shareLead, changes []shareChange, err error) {
	s.lock()
	defer s.unlock()
	for _, c := range changes {
		outcome := err
		switch {
		case err != nil:
		case c.op.Kind != share.Settle:
			outcome = s.applied.Groups().Check(&c.op)
		case c.queue != nil && !c.queue.Valid(): // A reset or deletion may have come first.
			outcome = share.ErrNoState
		}
		s.answer(c.done, outcome)
		s.reportDead(c.op)
		switch q := c.queue; {
		case q == nil || !s.serves(q):
		case err != nil: // The changes may still be committed, so their records can't be delivered.
			l.pending = append(l.pending, shareChange{op: c.op, queue: q})
		default:
			q.Applied(&c.op, s.now(l))
			s.changed(q, nil)
		}
	}
	if err == nil {
		l.busy, l.applied = false, l.proposed
		return
	}
	s.clock.AfterFunc(sharePause, func() {
		s.lock()
		defer s.unlock()
		l.busy = false
	})
}

// opApplied updates the leader's queue for an operation that was just applied. The lock is held.
func (s *Shares) opApplied(op *share.Op) {
	if s.lead == nil {
		return
	}

	switch q := s.lead.queues[op.Group]; {
	case q == nil:
	case q.Valid():
		q.Settled(op)
	default:
		s.dropQueue(op.Group)
	}
}

// reportDead schedules a call of ManagerConfig.DeadRecords if op has records for the dead-letter topic.
func (s *Shares) reportDead(op share.Op) {
	if slices.ContainsFunc(op.Marks, func(m share.Mark) bool { return m.Status.Dead() }) {
		s.after = append(s.after, func() { s.deadRecords(op.Group) })
	}
}

// ShareMember is a member of a share group, with the group's present settings.
type ShareMember struct {
	Group, ID string
	Via       int64 // identifies the member's share session and its node (share.Acquisition.Via)
	Settings  share.Settings
	// Worker is set for Chronik's own share consumers. Their group reads committed records if DefaultIsolation says that
	// it has not chosen a level.
	Worker, DefaultIsolation bool
	// Strict rejects acks for records that the member has not locked, even below the group's start
	// offset.
	Strict bool
	// Reserve is as in FetchRequest, for the reads of Lock.
	Reserve func(bytes int) bool
}

// Acknowledge carries out acks that have passed share.CheckAcks. With release it then ends the
// member's other locks, even if the acks are refused. done, which may be nil, is called once the
// changes are committed and applied.
func (s *Shares) Acknowledge(m *ShareMember, acks []share.Ack, release bool, done func(error)) {
	s.lock()
	defer s.unlock()
	q, err := s.queue(m)
	if err == nil && m.Strict && !q.LockedBy(m.ID, acks) {
		err = s.refusal(q, share.ErrNotLocked)
	}
	if err != nil {
		s.answer(done, err)
		return
	}
	var tally share.Tally
	via := m.Via
	if m.Strict {
		via = share.AnySession
	}
	if err := q.Acknowledge(m.ID, via, acks, s.now(q.lead), &tally); err != nil {
		if errors.Is(err, share.ErrNotLocked) {
			err = s.refusal(q, err)
		}
		s.answer(done, err)
		done = nil
	}
	for t, n := range tally {
		s.counts.Acknowledged[t].Add(n)
	}
	if release {
		q.Release(m.ID, m.Via)
	}
	if renewed := done; tally[share.Renew] > 0 && done != nil { // a deposed leader's locks mean nothing
		done = func(err error) {
			s.role.Barrier(func(quorum error) { renewed(cmp.Or(err, quorum, s.role.StillLeads(q.lead.term))) })
		}
	}
	s.changed(q, done)
}

// Commit commits an operation of a group's coordinator, or one that marks dead records as done.
func (s *Shares) Commit(op share.Op, done func(error)) {
	s.lock()
	defer s.unlock()
	l, err := s.leading()
	switch {
	case err != nil:
	case len(l.pending) > share.MaxGroups:
		err = multiraft.ErrOverloaded
	case op.Kind != share.Settle:
		err = s.applied.Groups().Check(&op)
	}
	if err != nil {
		s.answer(done, err)
		return
	}
	l.pending = append(l.pending, shareChange{op: op, done: done})
}

// Read calls f with the replicated state and the raft index up to which it is applied. f must be
// quick, change and keep nothing, and call no method of the partition that takes a lock.
func (s *Shares) Read(f func(st *share.State, index uint64)) {
	s.applied.Lock()
	defer s.applied.Unlock()
	f(s.applied.Groups(), s.applied.Index())
}

// Progress returns how far a group has come, as applied here, and how many of its records are
// locked. The error is share.ErrNoState.
func (s *Shares) Progress(group string) (p share.Progress, locks int64, err error) {
	s.applied.Lock()
	defer s.applied.Unlock()
	if s.lead != nil && s.lead.queues[group] != nil {
		locks = s.lead.queues[group].Locks()
	}
	p, err = s.applied.Groups().Progress(group, s.applied.Start(), s.applied.End())
	return p, locks, err
}

// Limit returns the limit that restricts deliveries to a group on this leader, if there is one.
func (s *Shares) Limit(group string) share.Limit {
	s.applied.Lock()
	defer s.applied.Unlock()
	if s.lead != nil && s.lead.queues[group] != nil {
		q := s.lead.queues[group]
		s.advance(q)
		return q.Limit(s.offsets.Readable(q.Settings.Committed))
	}
	return s.applied.Groups().Limit(group)
}

// Waiting counts a group's jobs that wait for their time or key, as far as this leader has read ahead.
func (s *Shares) Waiting(group string) share.Waiting {
	s.applied.Lock()
	defer s.applied.Unlock()
	return s.countWaiting(group)
}

// Backlog returns a group's progress and its waiting jobs at the same instant, so that the lag minus the waiting jobs
// is the number of jobs that can run. The error is share.ErrNoState.
func (s *Shares) Backlog(group string) (share.Progress, share.Waiting, error) {
	s.applied.Lock()
	defer s.applied.Unlock()
	at, err := s.applied.Groups().Progress(group, s.applied.Start(), s.applied.End())
	return at, s.countWaiting(group), err
}

// countWaiting is called with the lock held.
func (s *Shares) countWaiting(group string) share.Waiting {
	if s.lead == nil || s.lead.queues[group] == nil {
		return share.Waiting{}
	}
	q := s.lead.queues[group]
	s.advance(q)
	return q.Waiting()
}
