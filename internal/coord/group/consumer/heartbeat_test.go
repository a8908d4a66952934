package consumer

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestPartitionsMoveOnlyWhenTheyAreGivenBack(t *testing.T) {
	w := newWorld(t, topic(1, 4))
	a := w.ok(joinOf("a", "t1"))
	if a.Epoch != 2 || !a.Changed || len(a.Assignment) != 4 {
		t.Fatalf("the first member gets %+v", a)
	}
	b := w.ok(joinOf("b", "t1"))
	if b.Epoch != 3 || len(b.Assignment) != 0 || w.g.State() != "Reconciling" {
		t.Fatalf("the second member gets %+v while the first has all partitions; the group is %s", b, w.g.State())
	}
	a2 := w.ok(heartbeatOf("a", 2, a.Assignment))
	if a2.Epoch != 2 || !a2.Changed || len(a2.Assignment) != 2 {
		t.Fatalf("the first member must give up two partitions, and gets %+v", a2)
	}
	if again := w.ok(heartbeatOf("a", 2, a.Assignment)); again.Changed || again.Epoch != 2 {
		t.Fatalf("before it has given them up it gets %+v", again)
	}
	if b = w.ok(heartbeatOf("b", 3, nil)); len(b.Assignment) != 0 {
		t.Fatalf("the second member gets %v before the first has given it up", b.Assignment)
	}
	if a2 = w.ok(heartbeatOf("a", 2, a2.Assignment)); a2.Epoch != 3 {
		t.Fatalf("after it has given them up it gets %+v", a2)
	}
	b = w.ok(heartbeatOf("b", 3, nil))
	if len(b.Assignment) != 2 || !b.Changed || len(b.Assignment.intersect(a2.Assignment)) != 0 || w.g.State() != "Stable" {
		t.Fatalf("the second member gets %+v, the group is %s", b, w.g.State())
	}
}

func TestLostAnswerIsGivenAgainAndOtherEpochsAreFenced(t *testing.T) {
	w := newWorld(t, topic(1, 2))
	w.ok(joinOf("a", "t1"))
	if again := w.ok(joinOf("a", "t1")); again.Epoch != 2 || len(again.Assignment) != 2 {
		t.Errorf("joining again after a lost answer: %+v", again)
	}
	w.topics(topic(1, 3))
	if a := w.ok(heartbeatOf("a", 2, parts(1, 0, 1))); a.Epoch != 3 || len(a.Assignment) != 3 {
		t.Fatalf("after a new partition: %+v", a)
	}
	if a := w.ok(heartbeatOf("a", 2, parts(1, 0, 1))); a.Epoch != 3 {
		t.Errorf("with the epoch before: %+v", a)
	}
	w.refused(heartbeatOf("a", 2, parts(1, 7)), ErrFencedMemberEpoch)
	w.refused(&Heartbeat{Version: 1, Group: "g", Member: "a", Epoch: 2, RebalanceTimeout: -1}, ErrFencedMemberEpoch)
	w.refused(heartbeatOf("a", 1, nil), ErrFencedMemberEpoch)
	w.refused(heartbeatOf("a", 4, nil), ErrFencedMemberEpoch)
	w.refused(heartbeatOf("b", 3, nil), ErrUnknownMember)
}

// A client that has lost its connection, or that unsubscribes without an answer, joins again with
// the id that it has. It must not have to wait for the end of its session.
func TestAMemberCanBeginAnewAtAnyTime(t *testing.T) {
	w := newWorld(t, topic(1, 4))
	a := w.ok(joinOf("a", "t1"))
	b := w.ok(joinOf("b", "t1"))
	for range 3 {
		a = w.ok(heartbeatOf("a", a.Epoch, w.g.Current("a").Assigned))
		b = w.ok(heartbeatOf("b", b.Epoch, w.g.Current("b").Assigned))
	}
	if w.g.State() != "Stable" {
		t.Fatal(w.g.State())
	}
	if again := w.ok(joinOf("a", "t1")); again.Epoch != a.Epoch || len(again.Assignment) != 2 || w.g.State() != "Stable" {
		t.Errorf("%+v, the group is %s", again, w.g.State())
	}
	// A member also joins again while it must give up partitions. These partitions are free then.
	w.ok(joinOf("c", "t1"))
	a, b = w.ok(heartbeatOf("a", a.Epoch, parts(1, 0, 1, 2, 3))), w.ok(heartbeatOf("b", b.Epoch, parts(1, 0, 1, 2, 3)))
	w.ok(joinOf("a", "t1"))
	w.ok(joinOf("b", "t1"))
	w.ok(joinOf("c", "t1"))
	if w.g.State() != "Stable" {
		t.Errorf("the group is %s", w.g.State())
	}
}

// Kafka refuses a static member whose first answer was lost until its session ends.
func TestAStaticMemberCanRepeatItsJoin(t *testing.T) {
	w := newWorld(t, topic(1, 2))
	a := w.ok(static(joinOf("a", "t1"), "i"))
	if again := w.ok(static(joinOf("a", "t1"), "i")); again.Epoch != a.Epoch || len(again.Assignment) != 2 {
		t.Errorf("%+v, and then %+v", a, again)
	}
	w.refused(static(joinOf("b", "t1"), "i"), ErrUnreleasedInstance)
	w.ok(static(&Heartbeat{Version: 1, Group: "g", Member: "a", Epoch: -2}, "i"))
	for _, id := range []string{"a", "a", "b"} {
		if id == "b" {
			w.ok(static(&Heartbeat{Version: 1, Group: "g", Member: "a", Epoch: -2}, "i"))
		}
		if r := w.ok(static(joinOf(id, "t1"), "i")); len(r.Assignment) != 2 {
			t.Errorf("%s: %+v", id, r)
		}
	}
}

func TestDeletedTopicsAreTakenBack(t *testing.T) {
	w := newWorld(t, topic(1, 2), topic(2, 2))
	a := w.ok(joinOf("a", "t1", "t2"))
	w.topics(topic(1, 2))
	a = w.ok(heartbeatOf("a", a.Epoch, a.Assignment))
	if !a.Assignment.Equal(parts(1, 0, 1)) {
		t.Fatalf("it keeps %v", a.Assignment)
	}
	// A topic that is created again with the same name is another topic.
	w.ok(heartbeatOf("a", a.Epoch, a.Assignment))
	w.topics(topic(1, 2), Topic{"t2", topicID(9), 1})
	if a = w.ok(heartbeatOf("a", w.g.Current("a").Epoch, a.Assignment)); !a.Assignment.Has(Partition{topicID(9), 0}) {
		t.Fatalf("the new topic is missing: %v", a.Assignment)
	}
}

func static(hb *Heartbeat, instance string) *Heartbeat {
	hb.Instance = &instance
	return hb
}

func TestStaticMemberComesBackToItsPartitions(t *testing.T) {
	w := newWorld(t, topic(1, 6))
	a := w.ok(static(joinOf("a", "t1"), "i"))
	b := w.ok(joinOf("b", "t1"))
	a = w.ok(heartbeatOf("a", a.Epoch, nil))
	b = w.ok(heartbeatOf("b", b.Epoch, nil))
	if len(a.Assignment) != 3 || len(b.Assignment) != 3 {
		t.Fatalf("%+v %+v", a, b)
	}
	w.refused(static(joinOf("a2", "t1"), "i"), ErrUnreleasedInstance)
	w.refused(static(heartbeatOf("a2", a.Epoch, nil), "i"), ErrFencedInstance)
	w.refused(static(heartbeatOf("a", a.Epoch, nil), "j"), ErrUnknownMember)
	w.ok(static(&Heartbeat{Version: 1, Group: "g", Member: "a", Epoch: -2}, "i"))
	w.refused(static(heartbeatOf("a", a.Epoch, nil), "i"), ErrFencedMemberEpoch)
	w.reload()
	if b2 := w.ok(heartbeatOf("b", b.Epoch, b.Assignment)); b2.Changed || b2.Epoch != b.Epoch {
		t.Errorf("something changes for the other member: %+v", b2)
	}
	a2 := w.ok(static(joinOf("a2", "t1"), "i"))
	if !a2.Assignment.Equal(a.Assignment) || a2.Epoch != a.Epoch {
		t.Errorf("it had %v in epoch %d, and after the restart %v in epoch %d", a.Assignment, a.Epoch, a2.Assignment, a2.Epoch)
	}
	if w.g.Member("a") != nil || w.g.Size() != 2 {
		t.Errorf("members: %v", w.g.Members())
	}
}

func TestRegularExpressionsAreResolvedHere(t *testing.T) {
	w := newWorld(t, topic(1, 1), topic(11, 1), Topic{"u", topicID(30), 2})
	regex := func(id, expression string) *Heartbeat {
		hb := joinOf(id)
		hb.Topics, hb.Regex = nil, &expression
		return hb
	}
	w.refused(regex("a", "("), ErrInvalidRegularExpression)
	w.refused(regex("a", "t1)|(u"), ErrInvalidRegularExpression)
	if w.g.Size() != 0 {
		t.Fatal("a refused client is a member")
	}
	a := w.ok(regex("a", "t1|u"))
	if !a.Assignment.Equal(NewAssignment(append(parts(1, 0), parts(30, 0, 1)...))) {
		t.Fatalf("an expression must match whole names only: %v", a.Assignment)
	}
	w.topics(topic(1, 1), topic(11, 1), Topic{"u", topicID(30), 2}, topic(12, 1))
	if a = w.ok(heartbeatOf("a", a.Epoch, a.Assignment)); a.Changed {
		t.Errorf("a topic that does not match changes the assignment: %+v", a)
	}
	hb := heartbeatOf("a", a.Epoch, a.Assignment)
	all := "t.*"
	hb.Regex = &all
	w.ok(hb)
	if a = w.ok(heartbeatOf("a", a.Epoch, parts(1, 0))); !a.Assignment.Equal(NewAssignment(slices.Concat(parts(1, 0), parts(11, 0), parts(12, 0)))) {
		t.Fatalf("%+v", a)
	}
	w.topics(topic(1, 1), topic(11, 1), topic(12, 1), topic(13, 1))
	if a = w.ok(heartbeatOf("a", a.Epoch, a.Assignment)); !a.Assignment.Has(Partition{topicID(13), 0}) {
		t.Fatalf("a new topic that matches is missing: %v", a.Assignment)
	}
	w.reload()
	if !w.g.Subscriptions()("t13") || w.g.Subscriptions()("u") || len(w.g.resolved) != 1 {
		t.Errorf("after a reload: %v", w.g.resolved)
	}
	w.ok(&Heartbeat{Version: 1, Group: "g", Member: "a", Epoch: -1})
	if len(w.g.resolved) != 0 {
		t.Errorf("the group has no members any more, and still has %v", w.g.resolved)
	}
}

func TestHeartbeatsThatCannotBeRight(t *testing.T) {
	w := newWorld(t, topic(1, 1))
	empty, odd := "", "odd"
	for name, edit := range map[string]func(*Heartbeat) error{
		"no member id":         func(h *Heartbeat) error { h.Member = ""; return ErrInvalidRequest },
		"no group":             func(h *Heartbeat) error { h.Group = ""; return ErrInvalidRequest },
		"an empty instance":    func(h *Heartbeat) error { h.Instance = &empty; return ErrInvalidRequest },
		"an empty rack":        func(h *Heartbeat) error { h.Rack = &empty; return ErrInvalidRequest },
		"epoch -3":             func(h *Heartbeat) error { h.Epoch = -3; return ErrInvalidRequest },
		"epoch -2, no static":  func(h *Heartbeat) error { h.Epoch = -2; return ErrInvalidRequest },
		"no rebalance timeout": func(h *Heartbeat) error { h.RebalanceTimeout = -1; return ErrInvalidRequest },
		"owning unsaid":        func(h *Heartbeat) error { h.HasOwned = false; return ErrInvalidRequest },
		"owning something":     func(h *Heartbeat) error { h.Owned = parts(1, 0); return ErrInvalidRequest },
		"no subscription":      func(h *Heartbeat) error { h.Topics = nil; return ErrInvalidRequest },
		"an odd assignor":      func(h *Heartbeat) error { h.Assignor = &odd; return ErrUnsupportedAssignor },
	} {
		hb := joinOf("a", "t1")
		want := edit(hb)
		if _, err := w.heartbeat(hb); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", name, err, want)
		}
	}
	if w.env.MaxSize = 1; w.ok(joinOf("a", "t1")).Epoch == 0 {
		t.Error("no epoch")
	}
	w.refused(joinOf("b", "t1"), ErrGroupFull)
	w.env.MaxSize, w.env.MaxBytes = 10, 10
	w.refused(joinOf("b", "a-long-name"), ErrGroupFull)
	w.env.MaxBytes = 1 << 20
	hb := joinOf("", "t1")
	hb.Version = 0
	if a := w.ok(hb); a.Member != "id1" {
		t.Errorf("a member without an id gets %q", a.Member)
	}
}

func TestCommitsAreFencedByEpoch(t *testing.T) {
	w := newWorld(t, topic(1, 2))
	w.ok(joinOf("a", "t1"))
	w.topics(topic(1, 3))
	a := w.ok(heartbeatOf("a", 2, parts(1, 0, 1)))
	for _, c := range []struct {
		id      string
		epoch   int32
		version int16
		at      Assignment
		want    error
	}{
		{"a", a.Epoch, 9, parts(1, 0, 1, 2), nil},
		{"a", a.Epoch, 8, parts(1, 0), ErrUnsupportedVersion},
		{"a", a.Epoch - 1, 9, parts(1, 0), nil}, // the member had the partition in that epoch
		{"a", a.Epoch - 1, 9, parts(1, 0, 2), ErrStaleMemberEpoch},
		{"a", a.Epoch - 1, 9, parts(1, 5), ErrStaleMemberEpoch},
		{"a", a.Epoch + 1, 9, parts(1, 0), ErrStaleMemberEpoch},
		{"b", a.Epoch, 9, parts(1, 0), ErrUnknownMember},
		{"", -1, 9, parts(1, 0), ErrUnknownMember},
	} {
		if err := w.g.CheckCommit(c.id, c.epoch, c.version, c.at); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	id, other := "a", "b"
	for _, c := range []struct {
		id    *string
		epoch int32
		want  error
	}{{nil, -1, nil}, {&id, a.Epoch, nil}, {&id, a.Epoch + 1, ErrStaleMemberEpoch}, {&other, a.Epoch, ErrUnknownMember}, {nil, 3, ErrUnknownMember}} {
		if err := w.g.CheckFetch(c.id, c.epoch); !errors.Is(err, c.want) {
			t.Errorf("fetch as %v in %d: %v", c.id, c.epoch, err)
		}
	}
}

func TestAssignorThatMostMembersAskFor(t *testing.T) {
	w := newWorld(t, topic(1, 4), topic(2, 4))
	name := Range
	for _, id := range []string{"a", "b", "c"} {
		hb := joinOf(id, "t1", "t2")
		if id != "c" {
			hb.Assignor = &name
		}
		w.ok(hb)
	}
	if got := w.g.Describe(w.env.Assignors).Assignor; got != Range {
		t.Errorf("the assignor is %s", got)
	}
	if got := w.g.target["a"]; !got.Equal(NewAssignment(append(parts(1, 0, 1), parts(2, 0, 1)...))) {
		t.Errorf("a has %v", got)
	}
	w.remove("a")
	w.remove("b")
	if got := w.g.Describe(w.env.Assignors).Assignor; got != Uniform {
		t.Errorf("the assignor is %s", got)
	}
}

func TestChangeThatIsCutOffLeavesAGroupThatGoesOn(t *testing.T) {
	build := func(t *testing.T) *world {
		w := newWorld(t, topic(1, 6))
		w.ok(joinOf("a", "t1"))
		w.ok(joinOf("b", "t1"))
		return w
	}
	changes := map[string]func(w *world, ch *Change){
		"a member leaves": func(w *world, ch *Change) { w.g.Remove(ch, "a"); w.g.Settle(ch, w.env, false) },
		"a member joins":  func(w *world, ch *Change) { _, _ = w.g.Heartbeat(ch, w.env, joinOf("c", "t1")) },
		"one joins and another leaves": func(w *world, ch *Change) {
			_, _ = w.g.Heartbeat(ch, w.env, joinOf("c", "t1"))
			w.g.Remove(ch, "a")
			w.g.Settle(ch, w.env, false)
		},
	}
	for name, change := range changes {
		for cut := 0; ; cut++ {
			w := build(t)
			ch := &Change{}
			change(w, ch)
			if ch.EpochFirst(); cut > len(ch.Records) {
				break
			}
			ch.Records = ch.Records[:cut]
			w.write(ch)
			w.reload()
			for range 12 {
				for _, id := range []string{"a", "b", "c"} {
					if w.g.Member(id) == nil {
						continue
					}
					if cur := w.g.Current(id); cur.Epoch > 0 {
						w.ok(heartbeatOf(id, cur.Epoch, cur.Assigned))
					} else {
						w.ok(joinOf(id, "t1")) // the log does not have its first assignment
					}
				}
			}
			total := 0
			for _, id := range w.g.Members() {
				total += len(w.g.Current(id).Assigned)
			}
			if w.g.State() != "Stable" || total != 6 {
				t.Errorf("%s, cut after %d records: the group is %s, %d of 6 partitions are owned", name, cut, w.g.State(), total)
			}
		}
	}
}

// Most heartbeats do not say which partitions the member has. They must not be taken to mean that
// it has given them up.
func TestWhoSaysNothingHasNotGivenBack(t *testing.T) {
	w := newWorld(t, topic(1, 4))
	a := w.ok(joinOf("a", "t1"))
	b := w.ok(joinOf("b", "t1"))
	silent := func() Answer {
		return w.ok(&Heartbeat{Version: 1, Group: "g", Member: "a", Epoch: a.Epoch, RebalanceTimeout: -1})
	}
	if told := silent(); !told.Changed || len(told.Assignment) != 2 {
		t.Fatalf("the first member must give up two partitions, and gets %+v", told)
	}
	for range 2 {
		if told := silent(); told.Epoch != a.Epoch {
			t.Fatalf("the first member has not given up its partitions, and gets %+v", told)
		}
		if got := w.ok(heartbeatOf("b", b.Epoch, nil)); len(got.Assignment) != 0 {
			t.Fatalf("the second member gets %v, which the first has not given up", got.Assignment)
		}
	}
}

// A static member that leaves temporarily keeps its partitions until its session ends, even if
// other members join. A member that restarts while the others have not sent a heartbeat gets the
// partitions that it had, and the others keep theirs.
func TestAMemberThatIsBackAtOnceGetsItsPartitionsAtOnce(t *testing.T) {
	for _, others := range [][]string{nil, {"t2"}} { // the members' subscriptions are equal, or differ
		w := newWorld(t, topic(1, 6), topic(2, 1))
		a := w.ok(joinOf("a", "t1"))
		b := w.ok(joinOf("b", append(others, "t1")...))
		a = w.ok(heartbeatOf("a", a.Epoch, a.Assignment))
		a = w.ok(heartbeatOf("a", a.Epoch, a.Assignment))
		b = w.ok(heartbeatOf("b", b.Epoch, b.Assignment))
		w.remove("a")
		if again := w.ok(joinOf("a", "t1")); !again.Assignment.Equal(a.Assignment) || len(a.Assignment) < 3 {
			t.Errorf("it had %v, and gets %v", a.Assignment, again.Assignment)
		}
		if after := w.ok(heartbeatOf("b", b.Epoch, b.Assignment)); after.Changed && !after.Assignment.Equal(b.Assignment) {
			t.Errorf("the other one had %v, and has %v", b.Assignment, after.Assignment)
		}
	}
}

func TestAStaticMemberThatIsAwayKeepsItsPartitions(t *testing.T) {
	w := newWorld(t, topic(1, 4))
	a := w.ok(static(joinOf("a", "t1"), "i"))
	w.ok(static(&Heartbeat{Version: 1, Group: "g", Member: "a", Epoch: -2}, "i"))
	w.reload()
	b := w.ok(joinOf("b", "t1"))
	for range 2 {
		if b = w.ok(heartbeatOf("b", b.Epoch, b.Assignment)); len(b.Assignment) != 0 {
			t.Fatalf("a new member gets %v, which belongs to a static member that will return", b.Assignment)
		}
	}
	a2 := w.ok(static(joinOf("a2", "t1"), "i"))
	if len(a2.Assignment) != 2 || len(a2.Assignment.minus(a.Assignment)) != 0 {
		t.Errorf("after its return it has %v, and had %v before", a2.Assignment, a.Assignment)
	}
}

// A regular expression of a few bytes can need millions of steps for each name, while the
// coordinator's lock is held. Such expressions are refused.
func TestRegularExpressionsAreBounded(t *testing.T) {
	w := newWorld(t, topic(1, 1))
	with := func(id, expression string) *Heartbeat {
		hb := joinOf(id)
		hb.Topics, hb.Regex = nil, &expression
		return hb
	}
	for _, bad := range []string{"(" + strings.Repeat("[ab]?", 50) + "){0,1000}", "((a*b*c*){20}d){50}", strings.Repeat("a", 32_767)} {
		w.refused(with("a", bad), ErrInvalidRegularExpression)
	}
	names := make([]string, 200)
	for i := range names {
		names[i] = fmt.Sprintf("orders\\.region-%03d\\.v1", i)
	}
	for i, good := range []string{".*", "t{1,3}[0-9]{0,9}", strings.Join(names, "|"), "(a|b)*", "[a-z]{0,249}", `\p{L}+`} {
		w.ok(with(fmt.Sprint("m", i), good))
	}
}

// A join leaves out the fields that the client does not use. A restarted static member must not get
// them from its old incarnation: it would be assigned partitions that it does not subscribe to.
func TestAJoinInheritsNoSubscription(t *testing.T) {
	byName, byRegex := joinOf("", "t1"), joinOf("")
	expression, assignor, rack := "t2", Range, "rack"
	byRegex.Topics, byRegex.Regex, byRegex.Assignor, byRegex.Rack = nil, &expression, &assignor, &rack
	for name, c := range map[string]struct {
		before, after Heartbeat
		want          Assignment
	}{
		"from a regex to names": {*byRegex, *byName, parts(1, 0)},
		"from names to a regex": {*byName, *byRegex, parts(2, 0)},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, topic(1, 1), topic(2, 1))
			c.before.Member, c.after.Member = "a", "restarted"
			w.ok(static(&c.before, "i"))
			w.ok(static(&Heartbeat{Version: 1, Group: "g", Member: "a", Epoch: -2}, "i"))
			if a := w.ok(static(&c.after, "i")); !a.Assignment.Equal(c.want) {
				t.Errorf("it is assigned %v, want %v", a.Assignment, c.want)
			}
			if m := w.g.Member("restarted"); m.Assignor != c.after.Assignor || m.Rack != c.after.Rack {
				t.Errorf("it has the assignor or rack of its old incarnation: %+v", m)
			}
		})
	}
}
