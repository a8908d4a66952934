package placement

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func each(bytes int64) func(int) int64 { return func(int) int64 { return bytes } }

func TestShares(t *testing.T) {
	for name, c := range map[string]struct {
		racks  string
		disks  []int64
		factor int
		memory int // of the first node
		want   []float64
	}{
		"by disk size":                {"aaa", []int64{1, 2, 3}, 1, 0, []float64{20, 40, 60}},
		"an unknown disk is average":  {"aaa", []int64{1, 0, 3}, 1, 0, []float64{20, 40, 60}},
		"one replica for each node":   {"aaa", []int64{1, 1, 9}, 2, 0, []float64{60, 60, 120}},
		"one replica for each rack":   {"aaabc", []int64{1, 1, 1, 1, 1}, 3, 0, []float64{40, 40, 40, 120, 120}},
		"a small rack has everything": {"aaaab", []int64{1, 1, 1, 1, 1}, 3, 0, []float64{60, 60, 60, 60, 120}},
		"more racks than replicas":    {"aabcd", []int64{1, 1, 1, 1, 1}, 3, 0, []float64{60, 60, 80, 80, 80}},
		"little memory":               {"aaa", []int64{1, 1, 1}, 1, 40, []float64{30, 45, 45}},
	} {
		s := State{Partitions: topicOn("t", 120, c.factor, 1, 2, 3)}
		for i, rack := range c.racks {
			s.addNode(int(rack), c.disks[i])
		}
		s.Nodes[0].ReplicaCapacity = c.memory

		for i, n := range newPlanner(s, 0).nodes {
			if math.Abs(n.share[replicaCount]-c.want[i]) > 0.01 {
				t.Errorf("%s: node %d should hold %.2f replicas, want %v", name, n.ID, n.share[replicaCount], c.want[i])
			}
		}
	}
}

func TestAddedNodesGetHalfOfAFewLargePartitions(t *testing.T) {
	for _, size := range []int64{6 << 20, 6 << 30} {
		s := zoned(3)
		s.create(NewPlacer(s.Nodes), "t", 48, func(i int) int64 { return size * int64(penalty(i%6 == 0)) })
		s.growTo(6)

		_, copied := settleBy(t, s, 16)

		replicas, _ := s.counts()
		for _, n := range s.Nodes {
			if n.used() != float64(4*size) || replicas[n.ID] < 23 || copied != 12*size {
				t.Errorf("node %d has %d replicas and %v large ones, after %d copies", n.ID, replicas[n.ID], n.used()/float64(size), copied/size)
			}
		}
	}
}

func TestBytesAreBalancedWhereCountsAreEven(t *testing.T) {
	s := zoned(6)
	for i := range 40 {
		part := Partition{Topic: "t", Index: int32(i), Bytes: int64(i%2) << 30}
		s.reassign(&part, [][]int32{{1, 2, 3}, {4, 5, 6}}[i%2])
		s.Partitions = append(s.Partitions, part)
	}

	settle(t, s)

	replicas, _ := s.counts()
	for _, n := range s.Nodes {
		if n.used() < 9<<30 || replicas[n.ID] < 18 {
			t.Errorf("node %d has %d replicas and %v GiB", n.ID, replicas[n.ID], n.used()/(1<<30))
		}
	}
}

func TestThe13thNodeGetsItsShareOfItsRack(t *testing.T) {
	s := zoned(12)
	s.create(NewPlacer(s.Nodes), "t", 1010, each(0))
	s.growTo(13)

	settle(t, s)

	if replicas, _ := s.counts(); replicas[13] < 192 {
		t.Errorf("it has %d of 202 replicas", replicas[13])
	}
}

func TestTwelveNodesLeadTheTopicsOfThree(t *testing.T) {
	s := zoned(3)
	placer := NewPlacer(s.Nodes)
	for i := range 20 {
		s.create(placer, fmt.Sprint("t", i), 48, each(int64(i*i)<<20))
	}
	s.growTo(12)

	settle(t, s)
	s.wantEvenLeaders(t)
}

// With four racks, a replica could also move to the rack that its partition lacks.
func TestReplicasMoveWithinTheirRack(t *testing.T) {
	s := &State{}
	for i := range 8 {
		s.addNode(i%4, tebibyte)
	}
	s.create(NewPlacer(s.Nodes[:4]), "t", 200, each(1<<30))
	racks := func() (all [][]string) {
		for _, p := range s.Partitions {
			names := []string{s.node(p.Nodes[0]).Rack, s.node(p.Nodes[1]).Rack, s.node(p.Nodes[2]).Rack}
			all = append(all, slices.Sorted(slices.Values(names)))
		}
		return all
	}
	before := racks()

	if moves := settle(t, s); len(moves) == 0 || !slices.EqualFunc(before, racks(), slices.Equal) {
		t.Errorf("after %d moves, the racks are %v, and were %v", len(moves), racks(), before)
	}
}

func TestTrafficAndSmallChangesInSizeCopyNothing(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 5))
	s := zoned(9)
	s.create(NewPlacer(s.Nodes), "t", 90, each(1<<30))
	for range 100 {
		for i := range s.Partitions {
			s.Partitions[i].Bytes = 1<<30 + r.Int64N(1<<30/5)
			s.Partitions[i].Rate = 1 << r.IntN(27)
		}

		if _, copied := settleBy(t, s, 16); copied > 0 {
			t.Fatalf("%d bytes were copied", copied)
		}
		s.wantEvenLeaders(t)
	}
}

func TestBalancingKeepsAReplicaInTheLeadersRack(t *testing.T) {
	s := zoned(6)
	s.Partitions = topicOn("t", 60, 2, 1, 2)
	for i := range s.Partitions {
		s.Partitions[i].LeaderRacks = []string{"0"}
	}

	settle(t, s)

	if replicas, _ := s.counts(); replicas[1]+replicas[4] != 60 || min(replicas[1], replicas[4]) < 27 {
		t.Errorf("replicas by node: %v", replicas)
	}
}

func TestALostRackIsRebuiltUpToTheMarkAndUsedAgain(t *testing.T) {
	s := zoned(9)
	placer := NewPlacer(s.Nodes)
	s.create(placer, "data", 165, each(tebibyte/100))
	s.create(placer, "internal", 16, each(tebibyte/200))
	for i := range s.Partitions {
		s.Partitions[i].Internal = s.Partitions[i].Topic == "internal"
	}
	ofData := func(m Move) bool { return m.Topic == "data" }

	s.lose(1, 4, 7)
	foreseen := Remainder(*s)
	if moves := settle(t, s); slices.IndexFunc(moves, ofData) != 16 {
		t.Errorf("the internal topic is not rebuilt first: %v", moves[:17])
	}
	for _, n := range s.Nodes {
		if n.Up && (n.used() > 0.7*tebibyte || n.Full() < 68) {
			t.Errorf("the disk of node %d is %d%% full", n.ID, n.Full())
		}
	}
	replicas, _ := s.counts()
	left := replicas[1] + replicas[4] + replicas[7]
	if plan := Make(*s, 16); len(plan.Deferred) != left || len(foreseen.Deferred) != left || len(plan.Stuck) > 0 {
		t.Errorf("%d replicas are left; %d are reported, and %d were foreseen", left, len(plan.Deferred), len(foreseen.Deferred))
	}

	for i := range s.Nodes {
		s.Nodes[i].Up = true
		s.Nodes[i].Leaving = false
		s.Nodes[i].Absent = false
	}
	if moves := settle(t, s); slices.IndexFunc(moves, ofData) != 16 {
		t.Errorf("the internal topic does not return first: %v", moves[:17])
	}
	for _, p := range s.Partitions {
		if s.crowding(p.Nodes) > 0 {
			t.Errorf("%s stays on the nodes %v", &p, p.Nodes)
		}
	}
}

// The other node of the rack is 75 % full, and the other racks are empty.
func TestTheReplicaOfALostNodeStaysInItsRack(t *testing.T) {
	s := zoned(6)
	s.Partitions = topicOn("t", 1, 3, 1, 2, 3)
	s.node(4).DiskFree = tebibyte / 4
	s.lose(1)

	settle(t, s)

	if nodes := s.Partitions[0].Nodes; !slices.Contains(nodes, 4) {
		t.Errorf("it is on the nodes %v", nodes)
	}
}

func TestAStalledDrainReplacesItsFailedTarget(t *testing.T) {
	for name, fail := range map[string]func(*State){
		"down":         func(s *State) { s.node(4).Up = false },
		"unhealthy":    func(s *State) { s.Partitions[0].Unhealthy = []int32{4} },
		"out of space": func(s *State) { s.Nodes[3] = Node{ID: 4, Up: true, DiskSize: 100, DiskFree: 20, DiskReserve: 25} },
	} {
		s := State{Nodes: up(1, 2, 3, 4, 5)}
		s.Partitions = []Partition{{Nodes: []int32{1, 2, 4}, Changing: true, Gaining: []int32{4}, Losing: []int32{3}}}
		s.node(3).Leaving = true
		fail(&s)
		if moves := Make(s, 16).Moves; len(moves) > 0 {
			t.Errorf("%s: the node gets no time to recover: %v", name, moves)
		}

		s.Partitions[0].Stalled = true
		if moves := Make(s, 16).Moves; len(moves) != 1 || !slices.Equal(moves[0].Nodes, []int32{1, 2, 5}) {
			t.Errorf("%s: %v", name, moves)
		}
	}
}

func TestNewTopicsNeedAlmostNoBalancing(t *testing.T) {
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 6))
		s := &State{}
		racks := 1 + r.IntN(5)
		for range 3 + r.IntN(12) {
			s.addNode(r.IntN(racks), tebibyte<<r.IntN(3))
		}
		s.fill(r, 300, 0)

		copies := slices.DeleteFunc(settle(t, s), func(m Move) bool { return !m.Copies })
		if len(copies) > 10 {
			t.Errorf("seed %d: %d of 900 replicas move: %v", seed, len(copies), copies[0])
		}
	}
}

func TestSpreadUsesAllRacksAndNodes(t *testing.T) {
	for _, from := range [][]int32{{1}, {1, 4, 2}, {1, 4, 2, 5, 3}, {7, 8, 1}} {
		s := zoned(6)
		s.Partitions = topicOn("t", 12, len(from), from...)
		for i, nodes := range Spread(*s, 3) {
			s.Partitions[i].Nodes = nodes
			if len(nodes) != 3 || s.crowding(nodes) > 0 {
				t.Errorf("from %v to %v", from, nodes)
			}
		}

		if replicas, leaders := s.counts(); spread(replicas, s.Nodes)+spread(leaders, s.Nodes) > 0 {
			t.Errorf("from %v: replicas %v, leaders %v", from, replicas, leaders)
		}
	}
}
