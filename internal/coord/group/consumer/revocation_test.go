package consumer

import (
	"errors"
	"testing"
)

// revoking returns a group whose member "a" had all partitions of its topics, and must revoke some of them for "b". It
// also returns the last answer to "a".
func revoking(t *testing.T, names ...string) (*world, Answer) {
	w := newWorld(t, topic(1, 4), topic(2, 4))
	first := w.ok(joinOf("a", names...))
	w.ok(joinOf("b", names...))

	a := w.ok(heartbeatOf("a", first.Epoch, first.Assignment))
	if len(a.Assignment) != len(first.Assignment)/2 {
		t.Fatalf("the first member keeps %v", a.Assignment)
	}
	return w, a
}

func TestMemberIsDescribedAsTheOwnerUntilItHasRevoked(t *testing.T) {
	w, a := revoking(t, "t1")
	m := w.g.Describe(w.env.Assignors).Members[0]
	if !m.Assigned.Equal(parts(1, 0, 1, 2, 3)) || !m.Target.Equal(a.Assignment) {
		t.Errorf("before the revocation it has %v, and the target %v", m.Assigned, m.Target)
	}

	w.ok(heartbeatOf("a", a.Epoch, a.Assignment))
	m = w.g.Describe(w.env.Assignors).Members[0]
	if !m.Assigned.Equal(a.Assignment) {
		t.Errorf("after the revocation it has %v", m.Assigned)
	}
}

func TestDelayedCommitIsAcceptedWhileItsPartitionIsRevoked(t *testing.T) {
	w := newWorld(t, topic(1, 1))
	first := w.ok(joinOf("a", "t1"))
	w.topics(topic(1, 2))
	second := w.ok(heartbeatOf("a", first.Epoch, first.Assignment))

	unsubscribe := heartbeatOf("a", second.Epoch, second.Assignment)
	unsubscribe.Topics = []string{}
	w.ok(unsubscribe)

	check := func(when string, at Assignment, want error) {
		t.Helper()
		if err := w.g.CheckCommit("a", first.Epoch, minCommitVersion, at); !errors.Is(err, want) {
			t.Errorf("%s, a commit of %v gets %v, want %v", when, at, err, want)
		}
	}
	check("during the revocation", parts(1, 0), nil)
	check("during the revocation", parts(1, 1), ErrStaleMemberEpoch) // The member got it in a later epoch.

	w.reload()
	check("after a coordinator change", parts(1, 0), nil)
	check("after a coordinator change", parts(1, 1), ErrStaleMemberEpoch)

	w.ok(heartbeatOf("a", second.Epoch, nil))
	check("after the revocation", parts(1, 0), ErrStaleMemberEpoch)
}

func TestDelayedCommitOfAClassicMemberIsAcceptedForPartitionsThatItKept(t *testing.T) {
	w := newWorld(t, topic(1, 1))
	first, err := w.joinClassic(classicJoin("a", nil, "t1"))
	if err != nil {
		t.Fatal(err)
	}
	w.topics(topic(1, 2))
	second, err := w.joinClassic(classicJoin("a", []int32{0}, "t1"))
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		generation int32
		at         Assignment
		want       error
	}{
		{first.Epoch, parts(1, 0), nil},
		{first.Epoch, parts(1, 0, 1), ErrIllegalGeneration},
		{first.Epoch - 1, parts(1, 0), ErrIllegalGeneration},
		{second.Epoch + 1, parts(1, 0), ErrIllegalGeneration},
	} {
		if err := w.g.CheckCommit("a", c.generation, 8, c.at); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestMemberThatUnsubscribesDuringARevocationLosesTheTopicAtOnce(t *testing.T) {
	w, before := revoking(t, "t1", "t2")
	all := w.g.Current("a").held()
	want := before.Assignment.intersect(parts(2, 0, 1, 2, 3))
	dropped := before.Assignment.minus(want)
	if len(dropped) == 0 {
		t.Fatalf("the member keeps nothing of the first topic: %v", before.Assignment)
	}

	hb := heartbeatOf("a", before.Epoch, all)
	hb.Topics = []string{"t2"}
	a := w.ok(hb)
	if !a.Changed || !a.Assignment.Equal(want) || a.Epoch != before.Epoch {
		t.Fatalf("the member is told %+v, want %v in epoch %d", a, want, before.Epoch)
	}

	w.ok(heartbeatOf("a", a.Epoch, before.Assignment)) // It has completed only the first revocation.
	b := w.ok(heartbeatOf("b", w.g.Current("b").Epoch, nil))
	if taken := b.Assignment.intersect(dropped); len(taken) > 0 {
		t.Errorf("the other member gets %v, which are still in use", taken)
	}

	w.ok(heartbeatOf("a", a.Epoch, a.Assignment))
	b = w.ok(heartbeatOf("b", b.Epoch, b.Assignment))
	if missing := dropped.minus(b.Assignment); len(missing) > 0 {
		t.Errorf("the other member does not get %v", missing)
	}
}
