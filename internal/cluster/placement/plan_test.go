package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// settle carries plans out until there is nothing left to do, and returns all moves.
func settle(t testing.TB, s *State) []Move {
	t.Helper()
	moves, _ := settleBy(t, s, 16)
	return moves
}

// settleBy is settle with plans of a given size. It also returns the bytes that the moves copy.
func settleBy(t testing.TB, s *State, most int) (all []Move, copied int64) {
	t.Helper()
	type key struct {
		topic string
		index int32
	}
	parts := map[key]*Partition{}
	for i, p := range s.Partitions {
		parts[key{p.Topic, p.Index}] = &s.Partitions[i]
	}

	for range 10_000 {
		plan := Make(*s, most)
		if len(plan.Moves) == 0 {
			return all, copied
		}

		moved := map[*Partition]bool{}
		for _, m := range plan.Moves {
			part := parts[key{m.Topic, m.Index}]
			if moved[part] {
				t.Fatalf("%s is in one plan twice", part)
			}
			moved[part] = true
			copied += s.reassign(part, m.Nodes)
		}
		all = append(all, plan.Moves...)
	}
	t.Fatalf("it does not settle; the last moves: %+v", all[len(all)-5:])
	return nil, 0
}

// reassign completes a move, and returns the bytes that it has copied.
func (s *State) reassign(part *Partition, nodes []int32) (copied int64) {
	for _, id := range part.Nodes {
		if !slices.Contains(nodes, id) {
			s.node(id).DiskFree += part.Bytes
		}
	}
	for _, id := range nodes {
		if !slices.Contains(part.Nodes, id) {
			s.node(id).DiskFree -= part.Bytes
			copied += part.Bytes
		}
	}
	part.Nodes = nodes
	return copied
}

// crowding counts the pairs of nodes that share a rack.
func (s *State) crowding(nodes []int32) (pairs int) {
	for i, a := range nodes {
		for _, b := range nodes[:i] {
			if s.node(a).Rack != "" && s.node(a).Rack == s.node(b).Rack {
				pairs++
			}
		}
	}
	return pairs
}

func (s *State) node(id int32) *Node {
	return &s.Nodes[slices.IndexFunc(s.Nodes, func(n Node) bool { return n.ID == id })]
}

// counts returns how many replicas and leaderships each node has.
func (s *State) counts() (replicas, leaders map[int32]int) {
	replicas, leaders = map[int32]int{}, map[int32]int{}
	for _, p := range s.Partitions {
		for i, id := range p.Nodes {
			replicas[id]++
			if i == 0 {
				leaders[id]++
			}
		}
	}
	return replicas, leaders
}

func spread(m map[int32]int, nodes []Node) int {
	lo, hi := 1<<30, 0
	for _, n := range nodes {
		if n.Up && !n.Leaving {
			lo, hi = min(lo, m[n.ID]), max(hi, m[n.ID])
		}
	}
	return hi - lo
}

func up(ids ...int32) (out []Node) {
	for _, id := range ids {
		out = append(out, Node{ID: id, Up: true})
	}
	return out
}

func topicOn(name string, n, factor int, nodes ...int32) (out []Partition) {
	for i := range n {
		p := Partition{Topic: name, Index: int32(i)}
		for j := range factor {
			p.Nodes = append(p.Nodes, nodes[(i+j)%len(nodes)])
		}
		out = append(out, p)
	}
	return out
}

func TestNewNodeGetsItsShareAndNoMore(t *testing.T) {
	long.OneThread(t)
	s := State{Nodes: up(1, 2, 3, 4), Partitions: append(topicOn("a", 600, 3, 1, 2, 3), topicOn("b", 400, 3, 1, 2, 3)...)}
	copies := 0
	for _, m := range settle(t, &s) {
		if m.Copies {
			copies++
		}
	}
	replicas, leaders := s.counts()
	if copies > 750 || replicas[4] < 750*95/100 || spread(leaders, s.Nodes) > 13 {
		t.Errorf("%d replicas moved; replicas %v, leaders %v", copies, replicas, leaders)
	}
	onNew := 0
	for _, p := range s.Partitions {
		if p.Topic == "b" && slices.Contains(p.Nodes, 4) {
			onNew++
		}
	}
	if onNew < 250 || onNew > 330 {
		t.Errorf("the new node has %d of the 1,200 replicas of the smaller topic, and should have a quarter", onNew)
	}
}

func TestNothingMovesWhereItBringsNothing(t *testing.T) {
	racks := up(1, 2, 3, 4)
	for i, r := range []string{"a", "a", "a", "b"} { // node 4 has a replica of everything, because only it is in rack b
		racks[i].Rack = r
	}
	var crowded []Partition
	for i := range 90 {
		crowded = append(crowded, Partition{Topic: "t", Index: int32(i), Nodes: []int32{int32(i%3 + 1), 4}})
	}
	for name, s := range map[string]State{
		"equally many":           {Nodes: up(1, 2, 3), Partitions: topicOn("t", 100, 3, 1, 2, 3)},
		"one more":               {Nodes: up(1, 2, 3), Partitions: topicOn("t", 10, 1, 1, 2, 3)},
		"within the slack":       {Nodes: up(1, 2), Partitions: append(topicOn("t", 200, 1, 1, 2), topicOn("u", 4, 1, 1)...)},
		"a node is down":         {Nodes: []Node{{ID: 1, Up: true}, {ID: 2, Up: true}, {ID: 3}}, Partitions: topicOn("t", 9, 1, 1)},
		"no partitions":          {Nodes: up(1, 2, 3)},
		"no nodes":               {},
		"one node":               {Nodes: up(1), Partitions: topicOn("t", 9, 1, 1)},
		"fewer racks than nodes": {Nodes: racks, Partitions: crowded},
	} {
		for _, m := range Make(s, 8).Moves {
			if m.Copies {
				t.Errorf("%s: %s-%d to %v, because %s", name, m.Topic, m.Index, m.Nodes, m.Why)
			}
		}
	}
}

func TestLeavingNodeIsEmptied(t *testing.T) {
	s := State{Nodes: up(1, 2, 3, 4), Partitions: append(topicOn("a", 40, 3, 1, 2, 3, 4), topicOn("single", 5, 1, 4)...)}
	s.Nodes[3].Leaving = true
	settle(t, &s)
	replicas, leaders := s.counts()
	if replicas[4] != 0 || spread(replicas, s.Nodes) > 2 || spread(leaders, s.Nodes) > 1 {
		t.Errorf("replicas %v, leaders %v", replicas, leaders)
	}

	// Three replicas don't fit on two nodes. Only what may shrink does.
	s = State{Nodes: up(1, 2, 3), Partitions: append(topicOn("a", 2, 3, 1, 2, 3), topicOn("internal", 2, 3, 1, 2, 3)...)}
	s.Nodes[2].Leaving = true
	for k := range s.Partitions {
		s.Partitions[k].Shrinks = s.Partitions[k].Topic == "internal"
	}
	settle(t, &s)
	plan := Make(s, 8)
	if replicas, _ := s.counts(); replicas[3] != 2 || len(plan.Stuck) != 2 || !strings.Contains(plan.Stuck[0], "a-0 has 3 replicas") {
		t.Errorf("replicas %v; stuck: %q", replicas, plan.Stuck)
	}
}

// A node that is gone for good, and was just getting replicas, must not keep the partitions from
// ever having all of theirs.
func TestChangeToALostNodeTakesAnotherWay(t *testing.T) {
	s := State{Nodes: up(1, 2, 3, 4, 5), Partitions: topicOn("t", 4, 3, 1, 2, 4)}
	s.Nodes[3].Up = false
	for k := range s.Partitions {
		s.Partitions[k].Changing, s.Partitions[k].Losing = true, []int32{3}
	}
	if plan := Make(s, 8); len(plan.Moves) != 0 {
		t.Fatalf("the node may be back soon: %+v", plan.Moves)
	}
	s.Nodes[3].Leaving = true
	plan := Make(s, 8)
	for _, m := range plan.Moves {
		if !slices.Contains(m.Nodes, 3) {
			t.Errorf("to %v, although node 3 still has a replica", m.Nodes)
		}
	}
	if len(plan.Moves) != 4 {
		t.Errorf("%d of 4 partitions take another way", len(plan.Moves))
	}
}

func TestFullDiskIsRelieved(t *testing.T) {
	s := State{Nodes: up(1, 2, 3), Partitions: topicOn("t", 30, 1, 1, 2, 3)}
	for i := range s.Nodes {
		s.Nodes[i].DiskSize, s.Nodes[i].DiskFree = 1000, 600
	}
	s.Nodes[0].DiskFree = 150
	for k := range s.Partitions {
		s.Partitions[k].Bytes = 40
	}
	moves := settle(t, &s)
	for _, n := range s.Nodes {
		if n.Full() >= FullMark {
			t.Errorf("the disk of node %d is still %d%% full after %d moves", n.ID, n.Full(), len(moves))
		}
	}
	if len(moves) > 8 {
		t.Errorf("%d moves for a few hundred bytes", len(moves))
	}
	// If all disks are full, moving helps nobody.
	for i := range s.Nodes {
		s.Nodes[i].DiskFree = 100
	}
	if plan := Make(s, 8); len(plan.Moves) != 0 {
		t.Errorf("moves between full disks: %+v", plan.Moves)
	}
}

func TestTrafficIsSpread(t *testing.T) {
	s := State{Nodes: up(1, 2, 3), Partitions: topicOn("t", 12, 3, 1, 2, 3)}
	for k := range s.Partitions {
		if s.Partitions[k].Nodes[0] == 1 {
			s.Partitions[k].Rate = 50 << 20
		}
	}
	settle(t, &s)
	rates := map[int32]int64{}
	for _, p := range s.Partitions {
		rates[p.Nodes[0]] += p.Rate >> 20
	}
	if _, leaders := s.counts(); spread(leaders, s.Nodes) != 0 || max(rates[1], rates[2], rates[3]) > 100 {
		t.Errorf("MB/s by leader: %v; leaderships %v", rates, leaders)
	}
}

// Whatever the cluster looks like, plans come to an end, and keep what matters more.
func TestRandomClustersSettle(t *testing.T) {
	long.OneThread(t)
	for seed := range uint64(600) {
		r := rand.New(rand.NewPCG(seed, 1))
		var s State
		racks := 1 + r.IntN(4)
		var ids []int32
		for id := range int32(1 + r.IntN(8)) {
			n := Node{ID: id + 1, Up: r.IntN(8) > 0, Leaving: r.IntN(8) == 0, Rack: fmt.Sprint(r.IntN(racks))}
			if r.IntN(4) > 0 {
				n.DiskSize = 100_000 << 20
				n.DiskFree = r.Int64N(n.DiskSize)
			}
			s.Nodes, ids = append(s.Nodes, n), append(ids, n.ID)
		}
		for i := range int32(r.IntN(120)) {
			p := Partition{Topic: fmt.Sprint("t", r.IntN(4)), Index: i, Bytes: r.Int64N(2000 << 20), Rate: int64(r.IntN(50 << 20)), Shrinks: r.IntN(4) == 0}
			if p.Topic == "t0" {
				p.LeaderRacks = []string{"1", "0"}
			}
			for _, j := range r.Perm(len(ids))[:1+r.IntN(min(3, len(ids)))] {
				p.Nodes = append(p.Nodes, ids[j])
			}
			s.Partitions = append(s.Partitions, p)
		}
		before := slices.Clone(s.Partitions)
		moves := settle(t, &s)
		if most := 12*len(s.Partitions) + 50; len(moves) > most {
			t.Errorf("seed %d: %d moves for %d partitions", seed, len(moves), len(s.Partitions))
		}
		for k, part := range s.Partitions {
			if !part.Shrinks && len(part.Nodes) != len(before[k].Nodes) || len(part.Nodes) == 0 {
				t.Errorf("seed %d: %s had %v, has %v", seed, &part, before[k].Nodes, part.Nodes)
			}
			if u := slices.Clone(part.Nodes); len(slices.Compact(slices.Sorted(slices.Values(u)))) != len(u) {
				t.Errorf("seed %d: %s has two replicas on a node: %v", seed, &part, part.Nodes)
			}
			if left := slices.ContainsFunc(before[k].Nodes, func(id int32) bool { return s.node(id).Leaving }); !left &&
				s.crowding(part.Nodes) > s.crowding(before[k].Nodes) {
				t.Errorf("seed %d: %s is in fewer racks", seed, &part)
			}
		}
	}
}

func TestExplanationNamesEveryNode(t *testing.T) {
	s := State{Nodes: up(1, 2, 3, 4), Partitions: topicOn("t", 4, 2, 1, 2, 3)}
	s.Nodes[2].Leaving, s.Nodes[3].Up = true, false
	lines := strings.Join(Explain(s, "t", 0), "\n")
	for _, want := range []string{"node 1 holds it, and should lead it", "node 2 holds it", "node 3 does not",
		"is to hold nothing", "node 4 does not", "can't be reached"} {
		if !strings.Contains(lines, want) {
			t.Errorf("no %q in:\n%s", want, lines)
		}
	}
}

// Node 3 is gone for good, so a move of its partitions with two replicas could never end.
func TestAPartitionWithoutAMajorityDoesNotMoveForBalance(t *testing.T) {
	s := State{Nodes: append(up(1, 2), Node{ID: 3, Leaving: true})}
	s.Partitions = append(topicOn("a", 4, 2, 1, 3), topicOn("b", 2, 1, 1)...)
	for _, m := range Make(s, 8).Moves {
		if m.Topic == "a" {
			t.Errorf("a-%d moves to %v, because %s", m.Index, m.Nodes, m.Why)
		}
	}
}

func TestABlockedMoveDoesNotStopTheSpreadingOfLeaders(t *testing.T) {
	s := State{Nodes: up(1, 2)}
	s.Nodes[1].DiskSize = 1000
	s.Nodes[1].DiskFree = 50
	for i := range int32(6) {
		s.Partitions = append(s.Partitions, Partition{Topic: "t", Index: i, Nodes: []int32{1, 2}})
	}
	s.Partitions[0].Changing, s.Partitions[0].Gaining = true, []int32{2}
	if len(Make(s, 8).Moves) == 0 {
		t.Error("node 1 stays the preferred leader of all partitions")
	}
}

// A replica keeps its space until its move has ended. Other moves may fill the disk before that.
func TestSpaceIsNotGivenAwayBeforeItIsFree(t *testing.T) {
	s := State{Nodes: up(1, 2), Partitions: append(topicOn("large", 1, 1, 1), topicOn("t", 6, 1, 2)...)}
	s.Nodes[0].DiskSize, s.Nodes[0].DiskFree = 1000, 150
	for k := range s.Partitions {
		s.Partitions[k].Bytes = 200
	}
	s.Partitions[0].Bytes = 800
	for _, m := range Make(s, 8).Moves {
		if m.Nodes[0] == 1 {
			t.Errorf("%s-%d has 200 bytes, and moves to a disk with space for 150", m.Topic, m.Index)
		}
	}
}

// A node that still has a replica needs no space to keep it.
func TestChangeToALostNodeReturnsToAWellFilledDisk(t *testing.T) {
	s := State{Nodes: up(1, 2, 3, 4), Partitions: topicOn("t", 2, 3, 1, 2, 4)}
	s.Nodes[2].DiskSize, s.Nodes[2].DiskFree = 100, 18
	s.Nodes[3].Up, s.Nodes[3].Leaving = false, true
	for k := range s.Partitions {
		p := &s.Partitions[k]
		p.Changing, p.Gaining, p.Losing, p.Bytes = true, []int32{4}, []int32{3}, 40
	}
	plan := Make(s, 8)
	if len(plan.Moves) != 2 || len(plan.Stuck) != 0 {
		t.Fatalf("moves %+v, stuck %q", plan.Moves, plan.Stuck)
	}
	for _, m := range plan.Moves {
		if !slices.Contains(m.Nodes, 3) || m.Copies {
			t.Errorf("%+v, although node 3 still has a replica", m)
		}
	}
}

func TestNothingMovesToAnAvoidedNode(t *testing.T) {
	s := State{Nodes: up(1, 2, 3, 4), Partitions: topicOn("t", 12, 3, 1, 2, 3)}
	s.node(4).Avoided, s.node(4).Rack = true, "other"
	s.Partitions = append(s.Partitions, Partition{Topic: "u", Nodes: []int32{1, 2, 4}})
	for _, leaving := range []bool{false, true} {
		s.node(3).Leaving = leaving
		if moves := Make(s, 100).Moves; len(moves) > 0 {
			t.Errorf("node 3 leaves: %v; moves %+v", leaving, moves)
		}
	}
	if s.node(4).Avoided = false; len(Make(s, 100).Moves) == 0 {
		t.Error("nothing moves once the node is no longer avoided")
	}
}

func TestAnAvoidedNodeReplacesALostReplicaIfNoOtherCan(t *testing.T) {
	for want, nodes := range map[int32][]Node{4: up(1, 2, 3, 4), 5: up(1, 2, 3, 4, 5)} {
		s := State{Nodes: nodes, Partitions: topicOn("t", 12, 3, 1, 2, 3)}
		s.node(4).Avoided = true
		s.node(3).Up, s.node(3).Leaving, s.node(3).Absent = false, true, true
		plan := Make(s, 100)
		if len(plan.Moves) != 12 {
			t.Errorf("%d of 12 replicas are replaced, and %d are stuck", len(plan.Moves), len(plan.Stuck))
		}
		for _, m := range plan.Moves {
			if !slices.Contains(m.Nodes, want) || m.Nodes[0] == 4 {
				t.Errorf("partition %d moves to %v, want node %d and a leader that is not avoided", m.Index, m.Nodes, want)
			}
		}
	}
}

// Node 2 is lost while it gets the only replica from node 1, which still serves all clients.
func TestAnOnlyReplicaDoesNotMoveToAnAvoidedNode(t *testing.T) {
	s := State{Nodes: up(1, 2, 3), Partitions: []Partition{
		{Topic: "t", Nodes: []int32{2}, Changing: true, Gaining: []int32{2}, Losing: []int32{1}},
	}}
	s.node(1).Leaving, s.node(3).Avoided = true, true
	s.node(2).Up, s.node(2).Leaving, s.node(2).Absent = false, true, true
	if plan := Make(s, 100); len(plan.Moves) != 0 || len(plan.Stuck) != 1 {
		t.Errorf("the plan is %+v", plan)
	}
	s.node(3).Avoided = false
	if plan := Make(s, 100); len(plan.Moves) != 1 {
		t.Errorf("once the node is no longer avoided, the plan is %+v", plan)
	}
}
