package controller

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// nodeCondition is the state of a node in a drainModel.
type nodeCondition string

const (
	nodeGood   nodeCondition = "good"
	nodeDown   nodeCondition = "down"
	nodeFull   nodeCondition = "full"   // its voters work, and it fills no other replica
	nodeBroken nodeCondition = "broken" // the same, but its reports show no reason
)

// modelGroup is the configuration of a partition's Raft group.
type modelGroup struct{ voters, outgoing []metadata.Replica }

// drainModel runs the real controller and planner beside a model of the nodes and Raft groups.
type drainModel struct {
	*balanced
	ctx     context.Context
	rnd     *rand.Rand
	nodes   map[int32]nodeCondition
	groups  map[uint64]*modelGroup
	damaged map[uint64]bool // by replica
	paused  bool
	use     Usage
	history []string
}

var modelFactors = map[string]int{"__consumer_offsets": 3}

func newDrainModel(t *testing.T, seed uint64) *drainModel {
	m := &drainModel{ctx: testContext(t), rnd: rand.New(rand.NewPCG(seed, 0)),
		nodes: map[int32]nodeCondition{}, groups: map[uint64]*modelGroup{}, damaged: map[uint64]bool{}}
	nodes := 4 + m.rnd.IntN(4)
	m.balanced = newBalanced(t, nodes,
		NewTopic{Name: "t", Partitions: 2 * maxConcurrentMoves, ReplicationFactor: 3},
		NewTopic{Name: "__consumer_offsets", Partitions: 4, ReplicationFactor: 3})
	for _, id := range m.live {
		m.nodes[id] = nodeGood
	}
	m.each(func(_ string, p *metadata.Partition) { m.groups[p.Group] = &modelGroup{voters: p.Replicas} })
	return m
}

func (m *drainModel) each(visit func(topic string, p *metadata.Partition)) {
	img := m.c.machine.Image()
	for _, name := range slices.Sorted(img.Topics.Keys()) {
		for _, p := range img.Topics.At(name).Partitions {
			visit(name, p)
		}
	}
}

func (m *drainModel) works(r metadata.Replica) bool {
	return m.nodes[r.Node] != nodeDown && !m.damaged[r.ID]
}

func hasMajority(set []metadata.Replica, counts func(metadata.Replica) bool) bool {
	n := 0
	for _, r := range set {
		if counts(r) {
			n++
		}
	}
	return len(set) == 0 || n > len(set)/2
}

func (m *drainModel) hasQuorum(g *modelGroup) bool {
	return hasMajority(g.voters, m.works) && hasMajority(g.outgoing, m.works)
}

// stepGroup takes the next step of a partition's Raft group (docs/internals/raft.md, "Membership
// changes").
func (m *drainModel) stepGroup(p *metadata.Partition) {
	g, target := m.groups[p.Group], p.Target()
	if !m.hasQuorum(g) {
		return
	}
	for _, r := range p.All() {
		if m.damaged[r.ID] && !p.Lost(r.ID) && m.nodes[r.Node] != nodeDown &&
			m.c.ReplaceReplica(m.ctx, p.Group, r.ID) == nil {
			return
		}
	}
	lags := func(r metadata.Replica) bool {
		return !slices.Contains(g.voters, r) && (!m.works(r) || m.nodes[r.Node] != nodeGood)
	}
	switch {
	case p.Change == nil:
	case g.outgoing != nil:
		g.outgoing = nil
	case slices.Equal(sortedIDs(g.voters), sortedIDs(target)):
		wantErr(m.t, "ending", m.c.EndChange(m.ctx, p.Group, p.Change.Number, p.Change.Target), nil)
	case !slices.ContainsFunc(target, lags) && hasMajority(target, m.works):
		g.voters, g.outgoing = target, g.voters
	}
}

// stepController lets time pass, collects the nodes' reports, and has the next moves planned.
func (m *drainModel) stepController() {
	m.clk.ahead.Add(int64(stallLimit))
	reports := map[int32]*gossip.Report{}
	for _, id := range m.live {
		reports[id] = &gossip.Report{DiskSize: 100, DiskFree: 90}
		if m.nodes[id] == nodeFull {
			reports[id].DiskFree = 0
		}
	}
	m.each(func(_ string, p *metadata.Partition) {
		for _, r := range p.All() {
			if report := reports[r.Node]; report != nil && m.damaged[r.ID] && !p.Lost(r.ID) {
				report.Unhealthy = append(report.Unhealthy, r.ID)
			}
		}
	})
	m.use.Add(m.clk.Now(), reports)
	wantErr(m.t, "growing", m.c.Grow(m.ctx, modelFactors), nil)
	_, err := m.c.Balance(m.ctx, m.use)
	wantErr(m.t, "balancing", err, nil)
}

// disturb makes one random event happen. The controller may refuse an operator's request.
func (m *drainModel) disturb() {
	node := int32(1 + m.rnd.IntN(len(m.nodes)))
	switch m.rnd.IntN(12) {
	case 0, 1:
		c := []nodeCondition{nodeGood, nodeDown, nodeDown, nodeFull, nodeBroken}[m.rnd.IntN(5)]
		if node == m.c.cfg.NodeID && c == nodeDown {
			return
		}
		m.nodes[node], m.live = c, nil
		for id := int32(1); int(id) <= len(m.nodes); id++ {
			if m.nodes[id] != nodeDown {
				m.live = append(m.live, id)
			}
		}
		m.history = append(m.history, fmt.Sprint("node ", node, " is ", c))
	case 2, 3:
		drain := strconv.FormatBool(m.rnd.IntN(4) > 0)
		if m.configure(fmt.Sprint(node), set(config.Drain, drain)) == nil {
			m.history = append(m.history, fmt.Sprint("drain of node ", node, ": ", drain))
		}
	case 4:
		m.paused = m.rnd.IntN(3) == 0
		wantErr(m.t, "pausing", m.configure("", set(config.PartitionBalance, strconv.FormatBool(!m.paused))), nil)
	case 5, 6:
		m.stepController()
	case 7:
		m.each(func(_ string, p *metadata.Partition) {
			if all := p.All(); m.rnd.IntN(4) == 0 {
				m.damaged[all[m.rnd.IntN(len(all))].ID] = true
			}
		})
	default:
		m.reassignSome()
	}
	m.each(func(_ string, p *metadata.Partition) {
		if m.rnd.IntN(2) == 0 {
			m.stepGroup(p)
		}
	})
}

func (m *drainModel) reassignSome() {
	var moves []Reassignment
	m.each(func(topic string, p *metadata.Partition) {
		move := Reassignment{Topic: topic, Partition: p.Index, Cancel: m.rnd.IntN(3) == 0}
		if size := []int{1, 2, 3, 3, 3, 3, 4, 5}[m.rnd.IntN(8)]; !move.Cancel {
			for _, i := range m.rnd.Perm(len(m.nodes))[:min(size, len(m.nodes))] {
				move.Nodes = append(move.Nodes, int32(i+1))
			}
		}
		if m.rnd.IntN(2) == 0 {
			moves = append(moves, move)
		}
	})
	m.c.Reassign(m.ctx, moves, false)
}

// settle runs until nothing has changed for longer than the controller ever waits.
func (m *drainModel) settle() bool {
	for round, quiet := 0, 0; round < 200; round++ {
		before := m.c.machine.Image()
		m.stepController()
		for range 3 {
			m.each(func(_ string, p *metadata.Partition) { m.stepGroup(p) })
		}
		if quiet++; m.c.machine.Image() != before {
			quiet = 0
		}
		if quiet == 4 {
			m.clk.ahead.Add(int64(m.c.cfg.ManualMovePause))
		}
		if quiet == 7 {
			return true
		}
	}
	return false
}

// leaves says whether a replica's node is to hold nothing (docs/operations.md).
func (m *drainModel) leaves(r metadata.Replica) bool {
	gone := m.nodes[r.Node] == nodeDown && !m.paused && 2*len(m.live) > len(m.nodes)
	return gone || Drains(m.c.machine.Image().BrokerConfigs[r.Node])
}

// mayWait says whether a partition has a reason to stay on a leaving node: it has lost a majority,
// its target needs a node that stays and is away or broken, or too few other nodes have space.
func (m *drainModel) mayWait(p *metadata.Partition) bool {
	g, target := m.groups[p.Group], p.Target()
	away := func(r metadata.Replica) bool { return m.nodes[r.Node] == nodeDown && !m.leaves(r) }
	comes := func(r metadata.Replica) bool { return m.leaves(r) || m.works(r) }
	if !m.hasQuorum(g) || slices.ContainsFunc(target, away) && !hasMajority(target, comes) {
		return true
	}
	damaged := func(r metadata.Replica) bool { return m.damaged[r.ID] }
	if slices.ContainsFunc(target, damaged) && !reachesOtherNodes(p) && !hasMajority(p.Replicas, m.works) {
		return true // the controller keeps a damaged replica if most of the others are lost too
	}
	spares := 0
	for id, c := range m.nodes {
		has := func(r metadata.Replica) bool { return r.Node == id }
		if c == nodeGood && !m.leaves(metadata.Replica{Node: id}) && !slices.ContainsFunc(target, has) {
			spares++
		}
	}
	for _, r := range target {
		switch c, votes := m.nodes[r.Node], slices.Contains(g.voters, r); {
		case m.leaves(r), c == nodeFull && !votes:
			spares--
		case c != nodeGood && !votes:
			return true
		}
	}
	return spares < 0
}

// After any history of moves, cancellations, damage and faults of nodes, the plans come to an end,
// and leaving nodes hold only partitions that have a reason to wait.
func TestDrainsAndRebuildsEndAfterAnyHistory(t *testing.T) {
	for seed := range long.Or[uint64](5, 20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newDrainModel(t, seed)
			for range 3 {
				for range 10 {
					m.disturb()
				}
				if !m.settle() {
					t.Fatalf("the plans go in circles after: %s", strings.Join(m.history, ", "))
				}
				m.each(func(topic string, p *metadata.Partition) {
					if slices.ContainsFunc(p.All(), m.leaves) && !m.mayWait(p) {
						g := m.groups[p.Group]
						t.Fatalf("%s-%d stays on a leaving node: replicas %v, target %v, voters %v, paused %t, after: %s", topic, p.Index,
							m.describe(p.All()), m.describe(p.Target()), m.describe(g.voters), m.paused, strings.Join(m.history, ", "))
					}
				})
			}
		})
	}
}

func (m *drainModel) describe(replicas []metadata.Replica) (out []string) {
	for _, r := range replicas {
		text := fmt.Sprintf("%d@%d/%s", r.ID, r.Node, m.nodes[r.Node])
		if m.leaves(r) {
			text += "/leaving"
		}
		if m.damaged[r.ID] {
			text += "/damaged"
		}
		out = append(out, text)
	}
	return out
}
