package txn

import (
	"testing"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// cutOff is the log of a node that may have been cut off without noticing it: it still believes
// that it leads, and reaches no quorum.
type cutOff struct {
	*replica
	believes uint64 // the term in which the node believes that it leads; 0: it is not cut off
}

func (c *cutOff) Leading() uint64 {
	if c.believes != 0 {
		return c.believes
	}
	return c.replica.Leading()
}

func (c *cutOff) Barrier(done func(error)) {
	if c.believes != 0 {
		done(&multiraft.NotLeaderError{LeaderNode: -1})
		return
	}
	done(nil)
}

// A coordinator is cut off after a producer's first transaction, and does not know it yet. The
// producer begins a second transaction at the new coordinator. If the commit of this transaction
// goes to the old coordinator, the answer must not be that it is committed: only the first one is.
func TestACoordinatorThatIsCutOffConfirmsNoCommit(t *testing.T) {
	w := newWorld(t, 2)
	log := &cutOff{replica: &replica{w.log, 0}}
	var err error
	if w.nodes[0], err = New(Config{
		Clock: w.clock, Partitions: func() int32 { return 1 }, Log: func(int32) (coord.Log, bool) { return log, true }, End: w.end, Settings: defaultSettings(),
	}); err != nil {
		t.Fatal(err)
	}
	w.settle()
	p := w.init("x", anew).ok()
	w.join("x", p, false, 0).ok()
	w.finish("x", p, true, false).ok()

	log.believes = w.log.term
	w.lead(1)
	w.join("x", p, false, 0).ok()
	w.leader = 0
	if a := w.finish("x", p, true, false); a.n == 1 && a.err == nil {
		w.leader = 1
		w.stateIs("x", CompleteCommit)
	}
}
