package placement

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// seeds selects the clusters of each seeded test. It is a function because the cache of go test ignores environment
// variables that are read before the tests start.
func seeds() testenv.SeedRange { return testenv.Seeds(0, 12) }

const tebibyte = 1 << 40

// addNode adds an empty node.
func (s *State) addNode(rack int, disk int64) {
	s.Nodes = append(s.Nodes, Node{ID: int32(len(s.Nodes) + 1), Rack: fmt.Sprint(rack), Up: true, DiskSize: disk, DiskFree: disk})
}

// zoned returns equal nodes, which take turns in three racks.
func zoned(nodes int) *State {
	s := &State{}
	s.growTo(nodes)
	return s
}

func (s *State) growTo(nodes int) {
	for len(s.Nodes) < nodes {
		s.addNode(len(s.Nodes)%3, tebibyte)
	}
}

// create adds a topic with three replicas. size returns the bytes of each partition.
func (s *State) create(placer *Placer, name string, partitions int, size func(index int) int64) {
	for i, nodes := range placer.Place(partitions, 3, len(s.Partitions)) {
		part := Partition{Topic: name, Index: int32(i), Bytes: size(i)}
		s.reassign(&part, nodes)
		s.Partitions = append(s.Partitions, part)
	}
}

// fill adds topics whose partition counts and sizes are skewed, both between topics and within each.
func (s *State) fill(r *rand.Rand, partitions int, typicalBytes float64) {
	placer := NewPlacer(s.Nodes)
	for len(s.Partitions) < partitions {
		count := []int{1, 1, 3, 6, 12, 48, 4 * len(s.Nodes)}[r.IntN(7)]
		typical := typicalBytes * math.Exp(r.NormFloat64())
		empty := []float64{0, 0, 0.5, 0.85}[r.IntN(4)]
		s.create(placer, fmt.Sprint("t", len(s.Partitions)), min(count, partitions-len(s.Partitions)), func(int) int64 {
			if r.Float64() < empty {
				return 0
			}
			return int64(min(typical*math.Exp(r.NormFloat64()), 30*typicalBytes))
		})
	}
}

// fairFractions returns the fraction of all partitions that each node should hold, for three replicas. It is
// independent of the planner: it hands out small portions, each to the emptiest node that the racks allow.
func (s *State) fairFractions(racks int) map[int32]float64 {
	const portions = 10_000
	held := make([]float64, len(s.Nodes))
	inRack := map[string]int{}
	for range 3 * portions {
		best := -1
		for i, n := range s.Nodes {
			emptier := best < 0 || held[i]/float64(n.DiskSize) < held[best]/float64(s.Nodes[best].DiskSize)
			if emptier && !n.Leaving && held[i] < portions && (racks == 1 || inRack[n.Rack] < portions) {
				best = i
			}
		}
		held[best]++
		inRack[s.Nodes[best].Rack]++
	}

	fractions := map[int32]float64{}
	for i, n := range s.Nodes {
		fractions[n.ID] = held[i] / portions
	}
	return fractions
}

func (n *Node) used() float64 { return float64(n.DiskSize - n.DiskFree) }

// drawCluster returns a balanced cluster with unequal racks and disks, which has just gained nodes or begun a drain.
func drawCluster(t *testing.T, seed uint64) (s *State, racks int) {
	r := rand.New(rand.NewPCG(seed, 2))
	racks = []int{1, 3, 3, 3, 4, 5}[r.IntN(6)]
	nodes := []int{7, 9, 13, 24, 50, 100}[seed%6]
	disks := [][]int64{{8}, {8, 16}, {8, 12, 16, 32}}[r.IntN(3)]
	s = &State{}
	growTo := func(count int) {
		for i := len(s.Nodes); i < count; i++ {
			rack := r.IntN(racks)
			if i < racks {
				rack = i
			}
			s.addNode(rack, disks[r.IntN(len(disks))]*tebibyte)
		}
	}

	old := max(3, racks, []int{nodes / 4, nodes / 2, nodes * 3 / 4, nodes - 1, nodes}[r.IntN(5)])
	growTo(old)
	s.fill(r, 50*nodes, 256<<20)
	settleBy(t, s, 64)

	for i := range s.Nodes {
		s.Nodes[i].Wait = day // Only the added nodes are due.
	}
	growTo(nodes)
	s.Nodes[nodes-1].Leaving = old == nodes
	return s, racks
}

func TestSeededClustersReachTheirSharesWithFewBytesMoved(t *testing.T) {
	long.Test(t)
	var worstDeviation, worstCopied float64
	for seed := range seeds().All() {
		s, racks := drawCluster(t, seed)
		fractions := s.fairFractions(racks)
		var bytes, necessary float64
		for _, p := range s.Partitions {
			bytes += float64(p.Bytes)
		}
		for _, n := range s.Nodes {
			necessary += max(0, fractions[n.ID]*bytes-n.used())
		}

		_, copied := settleBy(t, s, 16)

		worstCopied = max(worstCopied, float64(copied)/necessary)
		if float64(copied) > 1.5*necessary {
			t.Errorf("seed %d: %.2f times the necessary bytes were copied", seed, float64(copied)/necessary)
		}

		replicas, _ := s.counts()
		for _, n := range s.Nodes {
			if n.Leaving && replicas[n.ID] == 0 {
				continue
			}
			ofReplicas := float64(replicas[n.ID]) / (fractions[n.ID] * float64(len(s.Partitions)))
			ofBytes := n.used() / (fractions[n.ID] * bytes)
			deviation := max(math.Abs(ofReplicas-1), math.Abs(ofBytes-1))
			worstDeviation = max(worstDeviation, deviation)
			if deviation > 0.1 {
				t.Errorf("seed %d: node %d has %.2f of its share of replicas, and %.2f of bytes", seed, n.ID, ofReplicas, ofBytes)
			}
		}

		if racks > 1 && slices.ContainsFunc(s.Partitions, func(p Partition) bool { return s.crowding(p.Nodes) > 0 }) {
			t.Errorf("seed %d: replicas share a rack", seed)
		}
	}
	t.Logf("at worst, a node is %.1f%% off its share, and %.2f times the necessary bytes move", 100*worstDeviation, worstCopied)
}

// wantEvenLeaders checks that every node leads its share of each topic, within 10 % or one partition.
func (s *State) wantEvenLeaders(t *testing.T) {
	t.Helper()
	topics := map[string][]Partition{"all topics": s.Partitions}
	for _, p := range s.Partitions {
		topics[p.Topic] = append(topics[p.Topic], p)
	}

	for name, parts := range topics {
		replicas, leaders := (&State{Partitions: parts}).counts()
		share := float64(len(parts)) / float64(len(s.Nodes))
		for _, n := range s.Nodes {
			if math.Abs(float64(leaders[n.ID])-share) > max(1, share/10) {
				t.Errorf("node %d holds %d partitions of %s and leads %d, want %.1f", n.ID, replicas[n.ID], name, leaders[n.ID], share)
			}
		}
	}
}

func TestSeededClustersSpreadTheLeadersOfEachTopic(t *testing.T) {
	long.Test(t)
	for seed := range seeds().All() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 3))
			nodes := []int{6, 9, 13, 24, 50, 100}[seed%6]
			s := zoned(max(3, []int{nodes / 4, nodes / 2, nodes - 1}[r.IntN(3)]))
			s.fill(r, 40*nodes, 64<<20)
			s.growTo(nodes)

			settle(t, s)
			s.wantEvenLeaders(t)
		})
	}
}

// BenchmarkPlan plans for 200,000 partitions after 90 nodes have become 100.
func BenchmarkPlan(b *testing.B) {
	s := zoned(90)
	s.fill(rand.New(rand.NewPCG(1, 4)), 200_000, 16<<20)
	s.growTo(100)
	run := func(name string, most int) {
		b.Run(name, func(b *testing.B) {
			var plan Plan
			for b.Loop() {
				plan = Make(*s, most)
			}
			b.ReportMetric(float64(len(plan.Moves)), "moves")
		})
	}

	run("next moves", 16)
	run("all moves", math.MaxInt)

	settleBy(b, s, math.MaxInt)
	run("balanced", math.MaxInt)

	for i := 0; i < len(s.Nodes); i += 3 {
		s.lose(s.Nodes[i].ID)
	}
	run("lost rack", math.MaxInt)
}

// lose marks nodes as unreachable for a long time.
func (s *State) lose(ids ...int32) {
	for _, id := range ids {
		s.node(id).Up = false
		s.node(id).Leaving = true
		s.node(id).Absent = true
	}
}
