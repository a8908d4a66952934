package group

import "testing"

// The gateway's workers join and leave at once, so the group may never be idle while it has a member.
func TestAMemberThatLeavesAtOnceStillGetsItsPartitionsPrepared(t *testing.T) {
	w, _ := newConsumerWorld(t, 1, map[string]int{"t": 4})
	prepared := 0
	w.lead().cfg.ChangeShares = func(c ShareCall, done func([]error)) {
		prepared += len(c.Changes)
		done(make([]error, len(c.Changes)))
	}

	w.log.hold = true
	joined := w.shareBeat("a", 0)
	left := w.shareBeat("a", -1)
	if prepared > 0 {
		t.Fatal("partitions got state before the log had their topic")
	}

	w.log.release(nil)
	joined.ok()
	left.ok()
	if prepared != 4 {
		t.Errorf("%d of 4 partitions were prepared", prepared)
	}
}
