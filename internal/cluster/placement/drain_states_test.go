package placement

import (
	"fmt"
	"math/bits"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// nodeSet has a bit for each node id.
type nodeSet uint16

func setOf(ids ...int32) (s nodeSet) {
	for _, id := range ids {
		s |= 1 << id
	}
	return s
}

func (s nodeSet) len() int          { return bits.OnesCount16(uint16(s)) }
func (s nodeSet) has(id int32) bool { return s&setOf(id) != 0 }
func (s nodeSet) String() string    { return fmt.Sprint(s.ids()) }

func (s nodeSet) ids() (ids []int32) {
	for ; s != 0; s &= s - 1 {
		ids = append(ids, int32(bits.TrailingZeros16(uint16(s))))
	}
	return ids
}

// smallCluster is a model of a few nodes with one partition of an internal topic.
type smallCluster struct {
	all, down, absent, drained, full nodeSet

	previous, target, voters nodeSet
	named                    nodeSet // the nodes with a replica, those of earlier targets too
	damaged                  nodeSet // a new replica takes the place of a previous one
	unfilled                 nodeSet // the damaged replicas that are still voters
	changing                 bool
	least                    int // replicas that the target must keep if there are enough nodes
}

func (c smallCluster) String() string {
	return fmt.Sprintf("nodes %v, down %v, absent %v, drained %v, full %v; previous %v, target %v, voters %v, damaged %v",
		c.all, c.down, c.absent, c.drained, c.full, c.previous, c.target, c.voters, c.damaged)
}

func (c *smallCluster) state(stands bool) State {
	s := State{Nodes: make([]Node, 0, c.all.len())}
	for _, id := range c.all.ids() {
		n := Node{ID: id, Up: !c.down.has(id), Leaving: (c.drained | c.absent).has(id), Absent: c.absent.has(id)}
		if c.full.has(id) {
			n.DiskSize = 100
		}
		s.Nodes = append(s.Nodes, n)
	}
	s.Partitions = []Partition{{Nodes: c.target.ids(), Shrinks: true, Changing: c.changing, Stalled: c.changing && stands,
		Gaining: (c.target &^ (c.previous &^ c.damaged)).ids(), Losing: (c.previous &^ c.target).ids(),
		Abandoned: (c.named &^ c.previous &^ c.target).ids()}}
	return s
}

func (c *smallCluster) hasQuorum() bool {
	return (c.voters &^ c.down &^ c.unfilled).len() > c.voters.len()/2
}

// endChange gives the Raft group its target, if it can (docs/internals/raft.md, "Membership
// changes").
func (c *smallCluster) endChange() {
	learners := c.target &^ (c.voters &^ c.unfilled)
	if c.hasQuorum() && learners&(c.down|c.full) == 0 && (c.target&^c.down).len() > c.target.len()/2 {
		c.previous, c.voters, c.named = c.target, c.target, c.target
		c.damaged, c.unfilled, c.changing = 0, 0, false
	}
}

func (c *smallCluster) retarget(target nodeSet) {
	c.target, c.named, c.changing = target, c.named|target, true
}

// grow adds replicas as the controller does, up to three.
func (c *smallCluster) grow() {
	live := c.all &^ c.down &^ c.drained
	if c.changing {
		return
	}
	for _, id := range (live &^ c.target).ids() {
		if c.target.len() < min(3, live.len()) {
			c.retarget(c.target | setOf(id))
		}
	}
}

// plan applies the planner's moves. It returns an error if a move leaves too few replicas.
func (c *smallCluster) plan(stands bool) error {
	for _, m := range Make(c.state(stands), 1).Moves {
		target := setOf(m.Nodes...)
		if target.len() < min(c.least, c.target.len(), (c.all&^c.drained).len()) {
			return fmt.Errorf("the target shrinks to %v in: %v", target, *c)
		}
		if target != c.target {
			c.retarget(target)
		}
	}
	return nil
}

// settle runs the planner and the Raft group until nothing changes any more.
func (c *smallCluster) settle() error {
	for range 20 {
		before := *c
		c.endChange()
		stands := c.changing
		c.grow()
		if err := c.plan(stands); err != nil || *c == before {
			return err
		}
	}
	return fmt.Errorf("the plans go in circles in: %v", *c)
}

// drain drains a node unless the controller refuses that.
func (c *smallCluster) drain(id int32) {
	next := *c
	next.drained, next.absent, next.changing = c.drained|setOf(id), 0, false
	if len(Stuck(next.state(false))) == 0 {
		c.drained, c.absent = next.drained, c.absent&^next.drained
	}
}

// followAdvice takes the steps of StuckAdvice until the drained nodes are empty. The nodes that are
// down are lost, unless the partition needs them for a majority.
func (c *smallCluster) followAdvice() error {
	for range 12 {
		if err := c.settle(); err != nil || c.named&c.drained == 0 {
			return err
		}
		before := *c
		if !c.hasQuorum() {
			c.down, c.absent = 0, 0
		}
		for _, id := range (c.down &^ c.drained).ids() {
			c.drain(id)
		}
		if *c == before && c.all.len() < 12 {
			c.all |= setOf(int32(c.all.len()))
		}
	}
	return fmt.Errorf("the drain does not end in: %v", *c)
}

// eachSmallCluster visits the clusters of so many nodes, apart from the order of the nodes.
func eachSmallCluster(c smallCluster, nodes, from int, visit func(smallCluster)) {
	if c.all.len() == nodes {
		visit(c)
		return
	}
	const conditions, roles = 6, 5
	n := setOf(int32(c.all.len()))
	for kind := from; kind < conditions*roles; kind++ {
		x := c
		for _, set := range slices.Concat(
			[][]*nodeSet{{}, {&x.full}, {&x.down}, {&x.down, &x.absent}, {&x.drained}, {&x.drained, &x.down}}[kind%conditions],
			[][]*nodeSet{{}, {&x.previous, &x.target}, {&x.previous}, {&x.target}, {&x.previous, &x.target, &x.damaged}}[kind/conditions],
		) {
			*set |= n
		}
		x.all |= n
		eachSmallCluster(x, nodes, kind, visit)
	}
}

// In every state of up to four nodes and of a move, the planner gives up a replica only if too few
// nodes are not drained, and StuckAdvice ends the drain.
func TestEverySmallDrainEndsAndKeepsEnoughReplicas(t *testing.T) {
	long.TestOrRace(t)
	long.OneThread(t)
	check := func(c smallCluster) {
		if c.previous == 0 || c.target == 0 || c.drained|c.absent == 0 || c.drained == c.all || 2*c.damaged.len() >= c.previous.len() {
			return
		}
		c.named, c.changing = c.previous|c.target, c.previous != c.target || c.damaged != 0
		c.least = min(c.target.len(), (c.previous &^ c.damaged).len())
		early, late := c, c
		early.voters, early.unfilled, late.voters = c.previous, c.damaged, c.target
		for _, start := range []smallCluster{early, late} {
			x := start
			err := x.plan(false)
			if err == nil {
				err = x.followAdvice()
			}
			if err != nil {
				t.Fatalf("%v\nit began with: %v", err, start)
			}
		}
	}
	for nodes := 2; nodes <= 4; nodes++ {
		eachSmallCluster(smallCluster{}, nodes, 0, check)
	}
}
