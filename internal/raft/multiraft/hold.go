package multiraft

import "sync/atomic"

// Holdable is implemented by a StateMachine whose proposals Service.Hold stops.
type Holdable interface {
	// Held says that a hold has begun while this replica leads term and is ready. Everything that
	// it has proposed is at or below index, and it proposes no further data before the release. The
	// shard calls it.
	Held(hold int64, term, index uint64)
}

// Hold pauses the proposals of all Holdable state machines until Release. Replication, elections
// and reads continue. hold identifies the pause, and is passed to Held. done is called once all
// shards have paused, and must not block. It is not called if the service is closed.
func (s *Service) Hold(hold int64, done func()) {
	var holding atomic.Int64
	for _, sh := range s.shards {
		sh.post(event{kind: evShard, fn: func() {
			sh.hold(hold)
			if holding.Add(1) == int64(len(s.shards)) {
				done()
			}
		}})
	}
}

// Release resumes proposals. It ends every pause whose call of Hold has returned.
func (s *Service) Release() {
	for _, sh := range s.shards {
		sh.post(event{kind: evShard, fn: sh.release})
	}
}

func (sh *shard) hold(hold int64) {
	sh.holds = true
	for _, d := range sh.drivers {
		sm, holdable := d.sm.(Holdable)
		v := d.view
		if !holdable || !v.ready || d.replica.fenced.Load() {
			continue
		}
		// The waiters are read before the applied index. The applier raises that index before it removes an entry's
		// waiter, so this order misses no entry.
		unapplied := d.replica.waiters.LastIndex(v.term)
		sm.Held(hold, v.term, max(unapplied, d.replica.applied.Load()))
	}
}

func (sh *shard) release() {
	sh.holds = false
	for _, d := range sh.drivers {
		if d.queue.HasData() {
			sh.activate(d)
		}
	}
}

// pauses reports whether the proposals of a state machine wait for a release.
func (sh *shard) pauses(sm StateMachine) bool {
	if !sh.holds {
		return false
	}
	_, holdable := sm.(Holdable)
	return holdable
}
