package multiraft

import "github.com/chronik-go/chronik/internal/raft/multiraft/leadership"

// A former leader learns the outcomes of its proposals by applying the next leader's log. It can't
// do that while it is network-partitioned or its disk hangs, and its clients would wait although
// another replica serves. So it reports the outcomes as unknown after a while (rule 27).

// formerTerm is a term that this replica has led, and whose proposals may still have waiters.
type formerTerm struct {
	term  uint64 // 0: there is none
	until uint64 // the tick at which the waiters are given up
}

// awaitOutcomes begins the wait for the outcomes of a term that this replica no longer leads. It
// lasts an election timeout. A voter that steps down within its term has heard no majority for that
// long already, and waits no further. A replica on a stalled disk applies nothing, so it waits only
// until it can name the next leader to its clients.
func (r *Replica) awaitOutcomes(led, current uint64) {
	r.former = formerTerm{term: led, until: r.tickCount + uint64(r.svc.cfg.ElectionTicks)}
	switch {
	case led == current && r.votes():
		r.former.until = r.tickCount
	case len(r.shard.nodeHealth.Faster) > 0:
		r.former.until = r.tickCount + leadership.SuccessionTicks
	}
}

// expireOutcomes ends that wait when its time is over.
func (r *Replica) expireOutcomes() {
	if r.former.term == 0 || r.tickCount < r.former.until {
		return
	}
	for _, w := range r.waiters.take(0, r.former.term+1) {
		w.done(ErrUnknownOutcome)
	}
	r.former = formerTerm{}
}
