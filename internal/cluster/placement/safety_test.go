package placement

import (
	"slices"
	"testing"
)

// The racks join one after another, so all replicas begin in the first. Other programs have filled the disks.
func TestReplicasAreSpreadOverRacksWithWellFilledDisks(t *testing.T) {
	for _, c := range []struct {
		percentFull      int64
		internal, spread bool
	}{
		{percentFull: 75, spread: true},
		{percentFull: 85},
		{percentFull: 85, internal: true, spread: true},
		{percentFull: 95, internal: true},
	} {
		s := &State{Partitions: []Partition{{Topic: "t", Nodes: []int32{1, 2, 3}, Bytes: 1 << 20, Internal: c.internal}}}
		for i, rack := range []int{0, 0, 0, 1, 2} {
			s.addNode(rack, tebibyte)
			s.Nodes[i].DiskFree -= tebibyte * c.percentFull / 100
		}

		settle(t, s)

		nodes := s.Partitions[0].Nodes
		if spread := s.crowding(nodes) == 0; spread != c.spread {
			t.Errorf("%+v: the partition is on the nodes %v", c, nodes)
		}
	}
}

// The rack has smaller disks than the others, so they had room to rebuild it, while it was 75 % full itself.
func TestAWellFilledRackGetsItsReplicasBack(t *testing.T) {
	s := &State{}
	for i := range 6 {
		s.addNode(i%3, tebibyte<<min(1, i%3))
	}
	s.create(NewPlacer(s.Nodes), "t", 150, each(tebibyte/100))

	s.lose(1, 4)
	settle(t, s)
	for _, id := range []int32{1, 4} {
		s.node(id).Up = true
		s.node(id).Leaving = false
		s.node(id).Absent = false
	}
	settle(t, s)

	crowded := slices.DeleteFunc(s.Partitions, func(p Partition) bool { return s.crowding(p.Nodes) == 0 })
	if len(crowded) > 0 {
		t.Errorf("%d partitions depend on one rack", len(crowded))
	}
}

func TestOneRunningNodeDoesNotLiftTheLimitOnRebuildingItsRack(t *testing.T) {
	s := zoned(15)
	s.create(NewPlacer(s.Nodes), "t", 325, each(tebibyte/100))

	s.lose(1, 4, 7, 10)
	settle(t, s)

	for _, n := range s.Nodes {
		if n.Full() > TargetMark {
			t.Errorf("the disk of node %d is %d%% full", n.ID, n.Full())
		}
	}
}

func TestAPinnedPartitionKeepsItsLeaderWhenItShrinks(t *testing.T) {
	s := zoned(3)
	s.Partitions = slices.Repeat([]Partition{{Nodes: []int32{1, 2, 3}, Pinned: true}}, 3)

	for _, nodes := range Spread(*s, 2) {
		if len(nodes) != 2 || nodes[0] != 1 {
			t.Errorf("it is on the nodes %v", nodes)
		}
	}
}

// Node 1 leaves, and node 4 is the other node of its rack. The partition takes 5 % of a disk.
func TestTheTargetOfARebuild(t *testing.T) {
	for name, c := range map[string]struct {
		full     [3]int64 // the disks of nodes 4, 5 and 6, in percent
		degraded []int32
		drained  bool
		internal bool
		want     int32
	}{
		"a rack-safe disk has room":     {full: [3]int64{74, 10, 20}, want: 4},
		"it would be too full":          {full: [3]int64{76, 60, 72}, want: 5},
		"all would be too full":         {full: [3]int64{82, 81, 78}, want: 6},
		"it is degraded":                {full: [3]int64{10, 82, 83}, degraded: []int32{4}, want: 5},
		"only a degraded node has room": {full: [3]int64{10, 88, 88}, degraded: []int32{4}, want: 4},
		"a drain":                       {full: [3]int64{84, 10, 10}, degraded: []int32{4}, drained: true, want: 4},
		"an internal topic":             {full: [3]int64{84, 10, 10}, internal: true, want: 4},
	} {
		s := zoned(6)
		s.Partitions = []Partition{{Topic: "t", Nodes: []int32{2, 3, 1}, Bytes: tebibyte / 20, Internal: c.internal}}
		for i, percent := range c.full {
			n := &s.Nodes[3+i]
			n.DiskFree -= tebibyte * percent / 100
			n.Degraded = slices.Contains(c.degraded, n.ID)
		}
		s.lose(1)
		s.node(1).Absent = !c.drained

		if moves := Make(*s, 1).Moves; len(moves) != 1 || !slices.Contains(moves[0].Nodes, c.want) {
			t.Errorf("%s: %+v, want node %d", name, moves, c.want)
		}
	}
}

func TestALostNodeFillsNoDiskAndItsRackIsUsedAgain(t *testing.T) {
	s := zoned(6)
	s.create(NewPlacer(s.Nodes), "t", 260, each(tebibyte/200))

	s.lose(4)
	settle(t, s)
	for _, n := range s.Nodes {
		if n.Full() >= FullMark || (n.ID == 4 && n.used() > 0) {
			t.Errorf("the disk of node %d is %d%% full", n.ID, n.Full())
		}
	}

	if f := Foresee(*s, 16); f.Crowded == 0 {
		t.Errorf("the forecast does not count the partitions that share a rack: %+v", f)
	}

	s.node(1).DiskFree += tebibyte / 20
	if moves := settle(t, s); len(moves) > 0 {
		t.Errorf("the disk of node 1 is filled again as soon as it has some room: %+v", moves[0])
	}

	s.growTo(7)
	settle(t, s)
	if slices.ContainsFunc(s.Partitions, func(p Partition) bool { return s.crowding(p.Nodes) > 0 }) {
		t.Error("replicas share a rack after the node was replaced")
	}
}
