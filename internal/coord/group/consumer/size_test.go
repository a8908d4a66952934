package consumer

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
)

// The time to find a protocol that all classic members support must grow with the number of
// protocols, and not with its square.
func TestManyProtocolsAreComparedOnce(t *testing.T) {
	list := func(prefix string) (out []Protocol) {
		for i := range 100_000 {
			out = append(out, Protocol{Name: fmt.Sprintf("%s%06x", prefix, i)})
		}
		return out
	}
	g := New("g")
	g.setMember("m", &Member{ID: "m", Classic: &Classic{Protocols: list("a")}})
	if g.sharesProtocol(list("b")) {
		t.Error("nothing is shared")
	}
	if !g.sharesProtocol(append(list("b"), Protocol{Name: "a000007"})) {
		t.Error("a000007 is shared")
	}
}

// The memory of the uniform assignor for members with different subscriptions must grow with the
// size of the subscriptions, and not with the number of members times topics.
func TestUnequalAssignmentsMemory(t *testing.T) {
	p := &problem{}
	for i := range 4000 {
		p.topics = append(p.topics, Topic{Name: fmt.Sprint(i), ID: TopicID{byte(i), byte(i >> 8)}, Partitions: 1})
	}
	for i := range 2000 {
		p.members = append(p.members, subscriber{id: fmt.Sprint(i), topics: []int{2 * i, 2*i + 1}})
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	out := assignUnequal(p)
	runtime.ReadMemStats(&after)
	if n := (after.TotalAlloc - before.TotalAlloc) >> 20; n > 100 {
		t.Errorf("%d MiB for 2,000 members with two topics each", n)
	}
	for i, a := range out {
		if len(a) != 2 {
			t.Fatalf("member %d has %d partitions", i, len(a))
		}
	}
}

// A join computes the whole target, but it must not allocate for members whose target stays the
// same.
func TestJoinAllocatesForChangesOnly(t *testing.T) {
	allocations := func(members int) float64 {
		w := newWorld(t, topic(1, int32(2*members)))
		for i := range members {
			w.ok(joinOf(fmt.Sprint("m", i), "t1"))
		}
		next := members
		return testing.AllocsPerRun(5, func() {
			w.ok(joinOf(fmt.Sprint("m", next), "t1"))
			next++
		})
	}
	if few, many := allocations(30), allocations(300); many > 2*few {
		t.Errorf("a join allocates %v times with 30 members, and %v times with 300", few, many)
	}
}

// An empty group stays as long as its offsets do, and counts no memory for partitions.
func TestEmptyGroupKeepsNoMemoryOfPartitions(t *testing.T) {
	const partitions, groups = 10_000, 10
	w := newWorld(t, Topic{"t", topicID(1), partitions})
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	var empty []*Group
	before := live()
	for range groups {
		w.g = New("g")
		w.ok(joinOf("a", "t"))
		w.remove("a")
		empty, w.log = append(empty, w.g), nil
	}
	if kept := (live() - before) / groups; kept > 10*partitions {
		t.Errorf("an empty group keeps %d bytes, and counts %d", kept, w.g.Bytes())
	}
	runtime.KeepAlive(empty)
}

// Only the names that are left count as the group's memory.
func TestListsOfTopicsKeepNoRoomForRemovedNames(t *testing.T) {
	var topics []Topic
	for i := range 1000 {
		topics = append(topics, topic(i+1, 1))
	}
	w := newWorld(t, topics...)
	w.env.Sees = func(name string) bool { return name == "t1" }
	hb := joinOf("a", slices.Repeat([]string{"t1"}, len(topics))...)
	hb.Regex = ptr("t.*")
	w.ok(hb)
	check := func(what string, names []string) {
		if len(names) != 1 || cap(names) > 2 {
			t.Errorf("%s: %d names, and room for %d", what, len(names), cap(names))
		}
	}
	check("repeated names", w.g.Member("a").Topics)
	check("hidden topics", w.g.resolved["t.*"].Topics)
}

// A leader may assign the same partitions to several members. Only the first one has them.
func TestUpgradeKeepsNoRoomForPartitionsOfOtherMembers(t *testing.T) {
	w := newWorld(t, topic(1, 1000))
	var all []int32
	for i := range 1000 {
		all = append(all, int32(i))
	}
	if err := w.g.Upgrade(&Change{}, w.env, 1, []ClassicMember{formerMember("a", all...), formerMember("b", all...)}); err != nil {
		t.Fatal(err)
	}
	if got := w.g.target["b"]; cap(got) > 0 {
		t.Errorf("%d partitions, and room for %d", len(got), cap(got))
	}
}
