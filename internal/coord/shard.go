package coord

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// Shard runs the State of one partition. Exported methods are for the State, which calls them with
// the shard's lock held.
//
// Callbacks in both directions avoid deadlocks:
//   - The State does not answer requests itself, because an answer may lead to the next request. It
//     queues the answers (Reply), which are called after the lock is released.
//   - The log and the clock may call the shard back while the lock is held, even on the goroutine
//     that holds it. These calls go into the inbox (post) and never wait for the lock. The
//     goroutine that holds the lock runs them before or after releasing it.
type Shard struct {
	runtime   *Runtime
	partition int32
	logger    *slog.Logger
	replica   atomic.Pointer[Log] // this node's replica, as last looked up

	inboxMu sync.Mutex
	inbox   []func()

	// The rest is guarded by mu.
	mu         sync.Mutex
	closed     bool
	run        *run // nil while the replica does not lead
	appending  int  // appends that have not completed, of this run and of earlier ones
	replies    []func()
	timers     timers
	alarm      alarm
	retryLoad  Timer
	loadAfter  time.Duration // no load begins earlier
	noProgress bool          // the last run ended with a write of unknown outcome, before any confirmation
}

// run is the lifetime of one State, from its creation until it is dropped. A callback remembers the
// run in which it was created, and must not use the State if the shard has since begun another.
type run struct {
	state State
	log   Log    // the replica whose log the State replays
	term  uint64 // the Raft term in which this replica leads
	load  *load  // nil once loaded
	reads []Read // in the order in which the State has requested them

	confirmed confirmations
}

func newShard(r *Runtime, partition int32) *Shard {
	s := &Shard{runtime: r, partition: partition, logger: r.cfg.Logger.With("topic", r.cfg.Topic, "partition", partition)}
	s.retryLoad = NewTimer(func(_ time.Duration) {
		if s.isLoading() {
			r.scheduleLoad(s)
		}
	})
	return s
}

// Logger returns a logger that names the partition.
func (s *Shard) Logger() *slog.Logger { return s.logger }

// Partition returns the partition whose log the State has.
func (s *Shard) Partition() int32 { return s.partition }

// Term returns the term in which the State's replica leads.
func (s *Shard) Term() uint64 { return s.run.term }

// do calls f with mu held, and then runs the inbox and sends the answers. The caller must not hold
// mu.
func (s *Shard) do(f func()) {
	locked := s.mu.TryLock()
	if !locked {
		wait := s.runtime.lockWaits.Begin()
		s.mu.Lock()
		wait.End()
	}

	f()
	s.unlock()
}

// post has f called with mu held. If mu is free, post calls f at once. Otherwise the goroutine that holds mu
// calls f. post does not block, and may be called with mu held.
func (s *Shard) post(f func()) {
	s.inboxMu.Lock()
	s.inbox = append(s.inbox, f)
	s.inboxMu.Unlock()

	if s.mu.TryLock() {
		s.unlock()
	}
}

func (s *Shard) takeInbox() []func() {
	s.inboxMu.Lock()
	defer s.inboxMu.Unlock()
	in := s.inbox
	s.inbox = nil
	return in
}

// unlock runs the functions in the inbox, releases mu and sends the answers.
//
// It looks into the inbox again after it has released mu. Another goroutine may have posted a
// function shortly before, when mu was still held, and then no other goroutine would run it.
func (s *Shard) unlock() {
	for {
		for in := s.takeInbox(); len(in) > 0; in = s.takeInbox() {
			for _, f := range in {
				f()
			}
		}
		s.setAlarm()

		replies := s.replies
		s.replies = nil
		s.mu.Unlock()
		for _, f := range replies {
			f()
		}

		s.inboxMu.Lock()
		more := len(s.inbox) > 0
		s.inboxMu.Unlock()
		if !more || !s.mu.TryLock() {
			return
		}
	}
}

// Reply calls f after the shard's lock is released. Every answer to a request goes through it.
func (s *Shard) Reply(f func()) { s.replies = append(s.replies, f) }

// checkLeadership checks whether the replica still leads in the State's term. It drops the State of
// a leadership that has ended, and begins to load a State for a new leadership.
func (s *Shard) checkLeadership() {
	log := *s.replica.Load()
	term := log.Leading()
	stillFollower := s.run == nil && term == 0
	stillLeader := s.run != nil && s.run.term == term && s.run.log == log
	if s.closed || stillFollower || stillLeader {
		return
	}

	s.unload()
	if term == 0 {
		return
	}

	s.run = &run{
		term: term,
		log:  log,
		load: &load{next: -1, pending: map[int64]bool{}, resume: log.PauseCompaction()},
	}
	s.runtime.leading.Add(1)
	s.run.state = s.runtime.cfg.New(s)
	s.runtime.scheduleLoad(s)
}

// ready returns nil if the State serves requests, else ErrNotCoordinator or ErrLoading.
func (s *Shard) ready() error {
	s.checkLeadership()
	switch {
	case s.run == nil:
		return ErrNotCoordinator
	case s.run.load != nil:
		return ErrLoading
	}
	return nil
}

// Reload drops the State and begins to replay the log into a new one. A State calls it when it does
// not know the log's contents.
func (s *Shard) Reload() {
	s.unload()
	s.checkLeadership()
}

// unload drops the State, if there is one.
func (s *Shard) unload() {
	old := s.run
	if old == nil {
		return
	}

	if old.load != nil {
		old.load.resume()
	}
	old.state.Unloaded()
	for _, r := range old.reads {
		r.Dropped()
	}
	old.reads = nil

	s.run = nil
	s.runtime.leading.Add(-1)
	s.timers.clear()
}

// Barrier asks a quorum whether this node still coordinates the partition. Then it calls one of two
// functions with the shard's lock held:
//   - then, if the State is still in use. If err is nil, the State has everything that was
//     committed before the call of Barrier. Otherwise err says why there is no confirmation.
//   - dropped, if the State has been dropped meanwhile.
func (s *Shard) Barrier(then func(err error), dropped func()) {
	run := s.run
	run.log.Barrier(func(err error) {
		s.post(func() {
			s.checkLeadership() // The confirmation may belong to a later term, whose log the State has not read.
			if s.run != run {
				dropped()
				return
			}
			then(err)
		})
	})
}

// Callback returns a function that calls f with the shard's lock held, unless the State has been
// dropped meanwhile. It may be called from any goroutine, and does not block.
func (s *Shard) Callback(f func()) func() {
	run := s.run
	return func() {
		s.post(func() {
			if s.run == run {
				f()
			}
		})
	}
}
