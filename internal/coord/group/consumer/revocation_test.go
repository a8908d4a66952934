package consumer

import (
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
