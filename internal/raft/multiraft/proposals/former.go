package proposals

import "github.com/chronik-go/chronik/internal/raft/multiraft/leadership"

// A former leader learns the outcomes of its proposals by applying the next leader's log. It can't
// do that while it is network-partitioned or its disk hangs, and its clients would wait although
// another replica serves. So it reports the outcomes as unknown after a while (rule 27).

// formerTerm is a term that this replica has led, and whose proposals may still have waiters.
type formerTerm struct {
	term  uint64 // 0: there is none
	until uint64 // the tick at which the waiters are given up
}

// Loss describes the end of this replica's leadership.
type Loss struct {
	Term          uint64 // that it has led
	Now           uint64 // in ticks
	ElectionTicks uint64
	Isolated      bool // it is still a voter, and has stepped down within Term
	Stalled       bool // its node's disk is stalled, and other nodes are faster
}

// LeadershipLost begins the wait for the outcomes of the lost term. It lasts an election timeout. An isolated replica
// has heard no majority for that long already, and waits no further. A replica on a stalled disk applies nothing, so it
// waits only until it can name the next leader to its clients.
func (l *Waiters) LeadershipLost(loss Loss) {
	wait := loss.ElectionTicks
	switch {
	case loss.Isolated:
		wait = 0
	case loss.Stalled:
		wait = leadership.SuccessionTicks
	}
	l.former = formerTerm{term: loss.Term, until: loss.Now + wait}
}

// Tick ends that wait when its time is over.
func (l *Waiters) Tick(now uint64) {
	if l.former.term == 0 || now < l.former.until {
		return
	}

	for _, w := range l.take(0, l.former.term+1) {
		w.done(ErrUnknownOutcome)
	}
	l.former = formerTerm{}
}
