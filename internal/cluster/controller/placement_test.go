package controller

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
)

// holdings counts the replicas and preferred leaders on each node, of one topic or of all.
func holdings(img *metadata.Image, only string) (replicas, leaders map[int32]int) {
	replicas, leaders = map[int32]int{}, map[int32]int{}
	for id := range img.Nodes {
		replicas[id], leaders[id] = 0, 0
	}
	for _, t := range img.Topics.All() {
		for _, p := range t.Partitions {
			if only != "" && t.Name != only {
				continue
			}
			leaders[p.Replicas[0].Node]++
			for _, r := range p.Replicas {
				replicas[r.Node]++
			}
		}
	}
	return replicas, leaders
}

func spreadOf(m map[int32]int) int {
	lo, hi := -1, 0
	for _, v := range m {
		if lo < 0 || v < lo {
			lo = v
		}
		hi = max(hi, v)
	}
	return hi - lo
}

func TestPlacementIsEven(t *testing.T) {
	for _, nodes := range []int{1, 2, 3, 4, 5, 7} {
		for factor := 1; factor <= min(nodes, 3); factor++ {
			fc := newFakeCluster(t, testImage(nodes), 1)
			c, m := fc.ctl(1), fc.nodes[0].machine
			for i, partitions := range []int32{1, 6, 1, 1, 13, 2, 1, 7, 30} {
				name := fmt.Sprint("t", i)
				mustCreate(t, c, NewTopic{Name: name, Partitions: partitions, ReplicationFactor: int16(factor)})
				reps, leads := holdings(m.Image(), name)
				if spreadOf(reps) > 1 || spreadOf(leads) > 1 {
					t.Errorf("%d nodes, factor %d: topic of %d partitions: replicas %v, leaders %v", nodes, factor, partitions, reps, leads)
				}
				reps, leads = holdings(m.Image(), "")
				if spreadOf(reps) > 2 || spreadOf(leads) > 2 {
					t.Errorf("%d nodes, factor %d, after %d topics: replicas %v, leaders %v", nodes, factor, i+1, reps, leads)
				}
			}
		}
	}
}

// Auto-creation makes many topics of one partition, each in its own request.
func TestPlacementOfSmallTopicsIsEven(t *testing.T) {
	fc := newFakeCluster(t, testImage(5), 1)
	for i := range 100 {
		mustCreate(t, fc.ctl(1), NewTopic{Name: fmt.Sprint("t", i), Partitions: 1, ReplicationFactor: 3})
	}
	reps, leads := holdings(fc.nodes[0].machine.Image(), "")
	if spreadOf(reps) > 2 || spreadOf(leads) > 1 {
		t.Errorf("replicas %v, leaders %v", reps, leads)
	}
}

func TestPlacementUsesRacks(t *testing.T) {
	img := testImage(6)
	for i, n := range img.Nodes {
		n.Rack = string('a' + rune(i-1)/2) // two nodes in each of three racks
	}
	fc := newFakeCluster(t, img, 1)
	mustCreate(t, fc.ctl(1), NewTopic{Name: "t", Partitions: 30, ReplicationFactor: 3})
	for _, p := range fc.nodes[0].machine.Image().Topics.At("t").Partitions {
		racks := map[string]bool{}
		for _, r := range p.Replicas {
			racks[img.Nodes[r.Node].Rack] = true
		}
		if len(racks) != 3 {
			t.Errorf("partition %d lies in racks %v", p.Index, racks)
		}
	}
	if reps, leads := holdings(fc.nodes[0].machine.Image(), ""); spreadOf(reps) > 2 || spreadOf(leads) > 1 {
		t.Errorf("replicas %v, leaders %v", reps, leads)
	}
}

func TestPlacementAvoidsDeadNodes(t *testing.T) {
	live := []int32{1, 2, 3}
	fc := newFakeCluster(t, testImage(4), 1, func(c *Config) { c.Live = func() []int32 { return live } })
	c, m := fc.ctl(1), fc.nodes[0].machine
	mustCreate(t, c, NewTopic{Name: "three", Partitions: 12, ReplicationFactor: 3})
	if reps, _ := holdings(m.Image(), ""); reps[4] != 0 {
		t.Errorf("the dead node has %d replicas", reps[4])
	}
	live = []int32{1, 2}
	mustCreate(t, c, NewTopic{Name: "some", Partitions: 12, ReplicationFactor: 3})
	for _, p := range m.Image().Topics.At("some").Partitions {
		nodes := []int32{p.Replicas[0].Node, p.Replicas[1].Node, p.Replicas[2].Node}
		slices.Sort(nodes[:2])
		if nodes[0] != 1 || nodes[1] != 2 {
			t.Errorf("partition %d on %v: live nodes first, and one of them leads", p.Index, nodes)
		}
	}
	live = []int32{1}
	r := c.CreateTopics(testContext(t), []NewTopic{{Name: "none", Partitions: 1, ReplicationFactor: 3}}, false)[0]
	wantErr(t, "no quorum is live", r.Err, ErrInvalidReplicationFactor)
}

// An assignment by the client is refused if the partition could not have a leader.
func TestAssignmentNeedsAMajorityThatLives(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.Live = func() []int32 { return []int32{1, 2} } })
	c, m := fc.ctl(1), fc.nodes[0].machine
	assign := func(name string, nodes ...[]int32) error {
		return c.CreateTopics(testContext(t), []NewTopic{{Name: name, Partitions: -1, ReplicationFactor: -1, Assignments: nodes}}, false)[0].Err
	}
	wantErr(t, "the dead one alone", assign("a", []int32{3}), ErrInvalidAssignment)
	wantErr(t, "one of two", assign("a", []int32{3, 1}), ErrInvalidAssignment)
	wantErr(t, "one partition of two", assign("a", []int32{1}, []int32{3}), ErrInvalidAssignment)
	if err := assign("a", []int32{3, 1, 2}); err != nil {
		t.Errorf("two of three: %v", err)
	}
	if err := assign("b", []int32{1}); err != nil {
		t.Errorf("one that lives: %v", err)
	}
	grow := func(nodes ...int32) error {
		return c.CreatePartitions(testContext(t), []NewPartitions{{Name: "b", Count: 2, Assignments: [][]int32{nodes}}}, false)[0].Err
	}
	wantErr(t, "one partition more, on the dead one", grow(3), ErrInvalidAssignment)
	if err := grow(2); err != nil {
		t.Errorf("one partition more: %v", err)
	}
	if n := len(m.Image().Topics.At("b").Partitions); n != 2 {
		t.Errorf("%d partitions", n)
	}
}

func TestPlacementIsDeterministic(t *testing.T) {
	place := func(request byte) any {
		fc := newFakeCluster(t, testImage(5), 1)
		r := newRound(fc.ctl(1), fc.nodes[0].machine.Image())
		ps, err := r.placer().spread(uuid.UUID{request}, "topic", 0, 11, 3)
		if err != nil {
			t.Fatal(err)
		}
		var nodes [][]int32
		for _, p := range ps {
			nodes = append(nodes, p.Nodes)
		}
		return nodes
	}
	if !reflect.DeepEqual(place(1), place(1)) {
		t.Error("the same request is placed in two ways")
	}
	starts := map[int32]bool{}
	for i := range byte(40) {
		starts[place(i).([][]int32)[0][0]] = true
	}
	if len(starts) != 5 {
		t.Errorf("first partitions land on %v only", starts)
	}
}

// A node takes as many replicas as it has memory for. What the cluster needs itself is created all
// the same.
func TestTopicsThatDoNotFitAreRefused(t *testing.T) {
	room := 10
	fc := newFakeCluster(t, testImage(3), 3, func(c *Config) { c.ReplicaCapacity = func() int { return room } })
	c := fc.ctl(1)
	mustCreate(t, c, NewTopic{Name: "a", Partitions: 10, ReplicationFactor: 3})
	full := func(err error) {
		t.Helper()
		wantErr(t, "more than fits", err, ErrPolicy)
		for _, word := range []string{"0 replicas", "--memory-limit"} {
			if !strings.Contains(err.Error(), word) {
				t.Errorf("%q is not in %v", word, err)
			}
		}
	}
	full(c.CreateTopics(testContext(t), []NewTopic{{Name: "b", Partitions: 1, ReplicationFactor: 1}}, false)[0].Err)
	full(c.CreateTopics(testContext(t), []NewTopic{{Name: "b", Partitions: -1, ReplicationFactor: -1, Assignments: [][]int32{{2}}}}, false)[0].Err)
	full(c.CreatePartitions(testContext(t), []NewPartitions{{Name: "a", Count: 11}}, false)[0].Err)
	mustCreate(t, c, NewTopic{Name: "__consumer_offsets", Partitions: 5, ReplicationFactor: 3})
	room = 20
	mustCreate(t, c, NewTopic{Name: "b", Partitions: 5, ReplicationFactor: 3})
}

// The log warns once of a node that gets nearly full, and never of one without a limit.
func TestNearlyFullNodesAreLogged(t *testing.T) {
	for _, c := range []struct{ room, warnings int }{{math.MaxInt, 0}, {10, 1}, {1000, 0}} {
		var log bytes.Buffer // the controller writes to it while it creates a topic only
		fc := newFakeCluster(t, testImage(1), 1, func(cfg *Config) {
			cfg.ReplicaCapacity, cfg.Logger = func() int { return c.room }, slog.New(slog.NewTextHandler(&log, nil))
		})
		for i := range 10 {
			mustCreate(t, fc.ctl(1), NewTopic{Name: fmt.Sprint("t", i), Partitions: 1, ReplicationFactor: 1})
		}
		if got := strings.Count(log.String(), "will soon have no memory"); got != c.warnings {
			t.Errorf("room for %d replicas: %d warnings, want %d: %s", c.room, got, c.warnings, log.String())
		}
	}
}

// A request for more topics than fit gets as many as fit: a topic that is refused does not make
// room for the next.
func TestARequestForTooManyTopicsGetsThoseThatFit(t *testing.T) {
	fc := newFakeCluster(t, testImage(2), 2, func(c *Config) { c.ReplicaCapacity = func() int { return 10 } })
	var asked []NewTopic
	for i := range 100 {
		asked = append(asked, NewTopic{Name: fmt.Sprint("t", i), Partitions: 1 + int32(i%7), ReplicationFactor: 2})
	}
	made := 0
	for i, r := range fc.ctl(1).CreateTopics(testContext(t), asked, false) {
		if r.Err == nil {
			made += int(asked[i].Partitions)
		}
	}
	if made != 10 || fc.nodes[0].machine.Image().Groups.Len() != 10 {
		t.Errorf("%d partitions were made, and there is room for 10", made)
	}
}

// No request gives a node more replicas than it can open. Replicas that it has already do not count
// twice.
func TestANodeIsNotMovedMoreThanItCanOpen(t *testing.T) {
	fc := newFakeCluster(t, testImage(2), 2, func(c *Config) { c.MostReplicas = 12 })
	c := fc.ctl(1)
	mustCreate(t, c, NewTopic{Name: "a", Partitions: 20, ReplicationFactor: 1})
	var moves []Reassignment
	for i := range int32(20) {
		moves = append(moves, Reassignment{Topic: "a", Partition: i, Nodes: []int32{2}})
	}
	refused := 0
	for _, r := range c.Reassign(testContext(t), moves, false) {
		if r.Err != nil {
			wantErr(t, "a node that is full", r.Err, ErrPolicy)
			refused++
		}
	}
	if refused != 8 {
		t.Errorf("%d of 20 partitions may not move to node 2, which can open 12; want 8", refused)
	}
}

// The decision about a new topic must not read the other topics: each request would cost as much as
// the cluster is large.
func TestNewTopicIsDecidedWithoutTheOthers(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	c := fc.ctl(1)
	mustCreate(t, c, NewTopic{Name: "a.b", Partitions: 7, ReplicationFactor: 1},
		NewTopic{Name: "gone.b", Partitions: 5, ReplicationFactor: 1})
	img := *fc.nodes[0].machine.Image()
	b, gone := metadata.NewBuilder(&img), img.Topics.At("gone.b")
	b.DeleteTopic(gone)
	b.DeleteTopic(gone)
	img = *b.Build()
	moving := *img.Topics.At("a.b")
	first := *moving.Partitions[0]
	added := metadata.Replica{ID: 1000, Node: first.Replicas[0].Node%3 + 1}
	first.Change = &metadata.Change{Adding: []metadata.Replica{added}, Target: []uint64{added.ID}}
	moving.Partitions = append([]*metadata.Partition{&first}, moving.Partitions[1:]...)
	metadatatest.Put(&img, &moving)
	want := map[int32]int{}
	for _, p := range moving.Partitions {
		want[p.Target()[0].Node]++
	}

	img.Topics = metadata.Empty().Topics // A look at all topics finds none.
	r := newRound(c, &img)
	for _, s := range r.placer().nodes {
		if replicas, leaders := r.placer().Load(s.id); replicas != want[s.id] || leaders != want[s.id] {
			t.Errorf("node %d has %d replicas and %d leaders, want %d", s.id, replicas, leaders, want[s.id])
		}
	}
	for name, want := range map[string]string{"a_b": "a.b", "a.b": "", "gone_b": ""} {
		if got := r.collision(name); got != want {
			t.Errorf("%q collides with %q, want %q", name, got, want)
		}
	}
}
