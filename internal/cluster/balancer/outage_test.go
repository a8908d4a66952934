package balancer

import (
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
)

// model is a cluster with one topic, whose nodes run the rounds of PreferLeaders in turn.
// A transfer takes no time, and every node knows every leader.
type model struct {
	img     *metadata.Image
	parts   []*metadata.Partition
	leaders map[uint64]int32
	watches map[int32]*outageWatch
	racks   []string // leader.racks
	down    []int32
	full    int32 // a node whose disk is full, so that it refuses leaderships
}

// newModel returns a cluster whose preferred leaders lead. racks has a letter for each node, from node 1 on.
func newModel(racks string, replicas [][]int32) *model {
	m := &model{leaders: map[uint64]int32{}, watches: map[int32]*outageWatch{}}
	b := metadata.NewBuilder(metadata.Empty())
	for i, rack := range racks {
		b.PutNode(&metadata.Node{ID: int32(i + 1), Rack: string(rack)})
		m.watches[int32(i+1)] = &outageWatch{}
	}
	for i, nodes := range replicas {
		p := &metadata.Partition{Index: int32(i), Group: b.TakeGroup()}
		for _, node := range nodes {
			p.Replicas = append(p.Replicas, metadata.Replica{ID: b.TakeReplica(), Node: node})
		}
		m.parts = append(m.parts, p)
		m.leaders[p.Group] = nodes[0]
	}
	b.PutTopic(&metadata.Topic{Name: "t", Partitions: m.parts})
	m.img = b.Build()
	return m
}

// rotated places partitions as release 0.7.0 did.
func rotated(nodes, factor, count int) (replicas [][]int32) {
	for i := range count {
		var ids []int32
		for j := range factor {
			ids = append(ids, int32(1+(i+j)%nodes))
		}
		replicas = append(replicas, ids)
	}
	return replicas
}

// placed places partitions as a new topic.
func placed(nodes, factor, count, rotate int) [][]int32 {
	var all []placement.Node
	for i := range nodes {
		all = append(all, placement.Node{ID: int32(i + 1), Up: true})
	}
	return placement.NewPlacer(all).Place(count, factor, rotate)
}

func (m *model) runs(node int32) bool { return node > 0 && !slices.Contains(m.down, node) }

func (m *model) round(self int32) *round {
	leaders := maps.Clone(m.leaders)
	// Only a leader hears that a follower is ineligible.
	knowsFull := slices.ContainsFunc(m.parts, func(p *metadata.Partition) bool {
		return leaders[p.Group] == self && slices.Contains(p.Nodes(), m.full)
	})
	return &round{
		img: m.img, self: self, rebalances: true, racks: map[string][]string{"t": m.racks},
		serves:   func(node int32) bool { return m.runs(node) && (node != m.full || !knowsFull) },
		lags:     func(_ uint64, node int32) bool { return !m.runs(node) },
		share:    func(int32) (int, bool) { return 100, false },
		leader:   func(raftGroup uint64) int32 { return leaders[raftGroup] },
		transfer: func(target func(metadata.PartitionRef) int32) int { return m.transfer(self, target) },
	}
}

func (m *model) transfer(from int32, target func(metadata.PartitionRef) int32) (n int) {
	for _, p := range m.parts {
		if m.leaders[p.Group] != from {
			continue
		}
		to := target(m.img.Groups.At(p.Group))
		if to >= 0 {
			n++
		}
		if m.mayLead(to) {
			m.leaders[p.Group] = to
		}
	}
	return n
}

func (m *model) mayLead(node int32) bool { return node != m.full && m.runs(node) }

// play runs a round on each node. The periodic rebalance is due on the given ones.
func (m *model) play(due ...int32) {
	for _, self := range slices.Sorted(maps.Keys(m.watches)) {
		if m.runs(self) {
			r := m.round(self)
			r.due = slices.Contains(due, self)
			r.run(m.watches[self], slog.New(slog.DiscardHandler))
		}
	}
}

// settle runs more rounds than follow an outage, without a periodic rebalance.
func (m *model) settle() {
	for range 2 * spreadRounds {
		m.play()
	}
}

// lose stops or kills a node.
func (m *model) lose(node int32, stops bool) {
	if stops {
		plan := m.round(node).handOver()
		m.transfer(node, func(ref metadata.PartitionRef) int32 { return plan[ref.Partition.Group] })
	}
	m.down = append(m.down, node)
	m.replace(node)
}

// replace gives each leadership of a node to the replica with the lowest id that may lead.
func (m *model) replace(node int32) {
	m.transfer(node, func(ref metadata.PartitionRef) int32 {
		nodes := ref.Partition.Nodes()
		return nodes[slices.IndexFunc(nodes, m.mayLead)]
	})
}

// checkOutage checks the shares of the survivors, also after each one's periodic rebalance.
func (m *model) checkOutage(t *testing.T, name string, survivors ...int32) {
	t.Helper()
	m.settle()
	m.checkShares(t, name, survivors...)
	for _, node := range survivors {
		m.play(node)
		m.settle()
		m.checkShares(t, fmt.Sprintf("%s, after the rebalance of node %d", name, node), survivors...)
	}
}

func (m *model) checkShares(t *testing.T, when string, nodes ...int32) {
	t.Helper()
	counts := map[int32]int{}
	for _, node := range m.leaders {
		counts[node]++
	}
	share := float64(len(m.parts)) / float64(len(nodes))
	for _, node := range nodes {
		if math.Abs(float64(counts[node])-share) > 0.2001*share {
			t.Errorf("%s: the nodes lead %v, and the share is %.1f", when, counts, share)
			return
		}
	}
}

// Node 1 has been restarted, and node 2 is lost before the next rebalance. That rebalance must keep the result even.
func TestARebalanceDuringAnOutageKeepsTheShares(t *testing.T) {
	for _, stops := range []bool{true, false} {
		m := newModel("abc", placed(3, 3, 60, 0))
		m.lose(1, true)
		m.settle()
		m.down = nil
		m.settle()

		m.lose(2, stops)
		m.checkOutage(t, fmt.Sprint("stops ", stops), 1, 3)
	}
}

// Node 4 leads nothing, because its disk is full. The others must not leave their surplus to it.
func TestLeadershipsSpreadBesideAFullDisk(t *testing.T) {
	for _, stops := range []bool{true, false} {
		for name, replicas := range map[string][][]int32{
			"rotated, 5 replicas": rotated(5, 5, 100),
			"new, 3 replicas":     placed(5, 3, 100, 0),
			"new, 5 replicas":     placed(5, 5, 100, 0),
		} {
			m := newModel("abcde", replicas)
			m.full = 4
			m.replace(m.full)
			m.checkOutage(t, name, 1, 2, 3, 5)

			m.lose(1, stops)
			m.checkOutage(t, fmt.Sprintf("stops %t, %s", stops, name), 2, 3, 5)
		}
	}
}

// Nodes 1 to 3 are all in the preferred rack, so either follower there honours leader.racks.
func TestLeadershipsSpreadWithinThePreferredRack(t *testing.T) {
	for _, stops := range []bool{true, false} {
		m := newModel("aaab", rotated(3, 3, 60))
		m.racks = []string{"a"}
		m.lose(1, stops)
		m.checkOutage(t, fmt.Sprint("stops ", stops), 2, 3)
	}
}
