package consumer

import "testing"

func TestGroupIsAssignedAnewWhenItsAssignorChanges(t *testing.T) {
	w := newWorld(t, topic(1, 3), topic(2, 3))
	join := func(id, instance, assignor string) {
		hb := static(joinOf(id, "t1", "t2"), instance)
		hb.Assignor = &assignor
		w.ok(hb)
	}
	restart := func(old, id, instance, assignor string) {
		w.ok(static(heartbeatOf(old, staticLeaveEpoch, nil), instance))
		join(id, instance, assignor)
	}
	join("a1", "a", Uniform)
	join("b1", "b", Uniform)
	epoch := w.g.Epoch()

	restart("a1", "a2", "a", Range)
	if w.g.Epoch() != epoch {
		t.Errorf("a tie keeps the assignor, but the epoch went from %d to %d", epoch, w.g.Epoch())
	}

	restart("b1", "b2", "b", Range)
	want := NewAssignment(append(parts(1, 0, 1), parts(2, 0, 1)...))
	if got := w.g.target["a2"]; !got.Equal(want) {
		t.Errorf("with the range assignor the first member's target is %v, want %v", got, want)
	}

	epoch = w.g.Epoch()
	restart("b2", "b3", "b", Range)
	if w.g.Epoch() != epoch {
		t.Errorf("a restart with the same assignor took the epoch from %d to %d", epoch, w.g.Epoch())
	}

	hb := static(heartbeatOf("b3", w.g.Current("b3").Epoch, nil), "b")
	hb.Assignor = new(Uniform)
	w.ok(hb)
	if w.g.Epoch() != epoch+1 {
		t.Errorf("a heartbeat that changes the assignor took the epoch from %d to %d", epoch, w.g.Epoch())
	}
}
