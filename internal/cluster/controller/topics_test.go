package controller

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

func TestCreateTopicsOnAnyNode(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 3)
	for node := int32(1); node <= 3; node++ {
		name := fmt.Sprintf("t%d", node)
		r := mustCreate(t, fc.ctl(node), NewTopic{Name: name, Partitions: 6, ReplicationFactor: 3, Configs: map[string]string{"retention.ms": "1"}})[0]
		img, err := fc.nodes[node-1].machine.Await(testContext(t), r.Index)
		if err != nil {
			t.Fatal(err)
		}
		got := img.Topics.At(name)
		if got == nil || got.ID != r.ID || len(got.Partitions) != 6 || r.Partitions != 6 || r.ReplicationFactor != 3 || got.Configs["retention.ms"] != "1" {
			t.Fatalf("result %+v, topic %+v", r, got)
		}
		if img.TopicsByID.At(r.ID) != got {
			t.Errorf("not found by id")
		}
		for i, p := range got.Partitions {
			if p.Index != int32(i) || img.Groups.At(p.Group).Partition != p || len(p.Replicas) != 3 {
				t.Errorf("partition %+v", p)
			}
			for _, rep := range p.Replicas {
				if rep.Dir != img.Nodes[rep.Node].Dir {
					t.Errorf("replica %+v is in directory of another node", rep)
				}
			}
		}
	}
	fc.encodedAll(t)
}

// The ids of Raft groups and replicas are never used again, whatever is deleted (rules 4 and 5 of
// docs/internals/raft.md).
func TestGroupAndReplicaIDsAreNeverReused(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	groups, replicas, ids := map[uint64]bool{metadata.MetadataGroup: true}, map[uint64]bool{1: true, 2: true, 3: true}, map[uuid.UUID]bool{}
	for range 20 {
		r := mustCreate(t, fc.ctl(1), NewTopic{Name: "again", Partitions: 3, ReplicationFactor: 3})[0]
		if ids[r.ID] {
			t.Fatalf("topic id %s twice", r.ID)
		}
		ids[r.ID] = true
		for _, p := range fc.nodes[0].machine.Image().Topics.At("again").Partitions {
			if groups[p.Group] {
				t.Fatalf("group %d twice", p.Group)
			}
			groups[p.Group] = true
			for _, rep := range p.Replicas {
				if replicas[rep.ID] {
					t.Fatalf("replica %d twice", rep.ID)
				}
				replicas[rep.ID] = true
			}
		}
		if r := fc.ctl(1).DeleteTopics(testContext(t), []TopicKey{{Name: "again"}})[0]; r.Err != nil {
			t.Fatal(r.Err)
		}
		if img := fc.nodes[0].machine.Image(); img.Groups.Len()+img.Topics.Len()+img.TopicsByID.Len() != 0 {
			t.Fatalf("left over: %+v", img)
		}
	}
}

func TestCreateTopicsValidation(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	c := fc.ctl(1)
	mustCreate(t, c, topic("exists"), topic("a.b"), topic("plain"))
	before := fc.encodedAll(t)
	n := func(name string, f func(*NewTopic)) NewTopic { x := topic(name); f(&x); return x }
	cases := []struct {
		t    NewTopic
		want error
	}{
		{topic(""), ErrInvalidTopic}, {topic("."), ErrInvalidTopic}, {topic(".."), ErrInvalidTopic}, {topic("a b"), ErrInvalidTopic},
		{topic("ü"), ErrInvalidTopic}, {topic("a/b"), ErrInvalidTopic}, {topic(strings.Repeat("x", 250)), ErrInvalidTopic},
		{topic("a_b"), ErrInvalidTopic}, {topic("exists"), ErrTopicExists},
		{n("a.b", func(x *NewTopic) { x.Configs = map[string]string{"no.such": "x"} }), ErrTopicExists},
		{topic("__cluster_metadata"), ErrInvalidRequest},
		{topic("dup"), ErrInvalidRequest}, {topic("dup"), ErrInvalidRequest},
		{n("p0", func(x *NewTopic) { x.Partitions = 0 }), ErrInvalidPartitions},
		{n("p-2", func(x *NewTopic) { x.Partitions = -2 }), ErrInvalidPartitions},
		{n("pmax", func(x *NewTopic) { x.Partitions = 1<<31 - 1 }), ErrInvalidPartitions},
		{n("r0", func(x *NewTopic) { x.ReplicationFactor = 0 }), ErrInvalidReplicationFactor},
		{n("r-2", func(x *NewTopic) { x.ReplicationFactor = -2 }), ErrInvalidReplicationFactor},
		{n("r4", func(x *NewTopic) { x.ReplicationFactor = 4 }), ErrInvalidReplicationFactor},
		{n("c1", func(x *NewTopic) { x.Configs = map[string]string{"no.such": "x"} }), ErrInvalidConfig},
		{n("c2", func(x *NewTopic) { x.Configs = map[string]string{"retention.ms": "bad"} }), ErrInvalidConfig},
		{n("m1", func(x *NewTopic) { x.Assignments = [][]int32{{1}}; x.Partitions = 1 }), ErrInvalidRequest},
		{n("m2", func(x *NewTopic) { x.Assignments = [][]int32{{1}}; x.ReplicationFactor = 1 }), ErrInvalidRequest},
		{n("m3", func(x *NewTopic) { x.Assignments = [][]int32{{1, 9}} }), ErrInvalidAssignment},
		{n("m4", func(x *NewTopic) { x.Assignments = [][]int32{{1, 1}} }), ErrInvalidAssignment},
		{n("m5", func(x *NewTopic) { x.Assignments = [][]int32{{1, 2}, {1}} }), ErrInvalidAssignment},
		{n("m6", func(x *NewTopic) { x.Assignments = [][]int32{{1}, {}} }), ErrInvalidAssignment},
	}
	ask := make([]NewTopic, len(cases))
	for i, tc := range cases {
		ask[i] = tc.t
	}
	check := func(rs []TopicResult) {
		t.Helper()
		for i, tc := range cases {
			var e *Error
			if !errors.Is(rs[i].Err, tc.want) || !errors.As(rs[i].Err, &e) || e.Msg == "" {
				t.Errorf("%q: %v, want %v", tc.t.Name, rs[i].Err, tc.want)
			}
		}
	}
	check(c.CreateTopics(testContext(t), ask, false))
	check(c.CreateTopics(testContext(t), ask, true))
	if string(before) != string(fc.encodedAll(t)) {
		t.Error("a request changed the state although all of it was refused")
	}
	// A refused topic does not prevent the others of the request. Names must not collide within a
	// request either.
	rs := c.CreateTopics(testContext(t), append(ask, topic("good"), topic("x_y"), topic("x.y"), topic(strings.Repeat("x", 249))), false)
	check(rs)
	rs = rs[len(ask):]
	wantErr(t, "good", rs[0].Err, nil)
	wantErr(t, "x_y", rs[1].Err, nil)
	wantErr(t, "x.y", rs[2].Err, ErrInvalidTopic)
	wantErr(t, "249", rs[3].Err, nil)
	if rs[0].Partitions != 3 || rs[0].ReplicationFactor != 1 {
		t.Errorf("defaults not taken: %+v", rs[0])
	}
}

func TestCreateTopicsManualAssignment(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	mustCreate(t, fc.ctl(1), NewTopic{Name: "m", Partitions: -1, ReplicationFactor: -1, Assignments: [][]int32{{3, 1}, {2, 3}}})
	ps := fc.nodes[0].machine.Image().Topics.At("m").Partitions
	if len(ps) != 2 || ps[0].Replicas[0].Node != 3 || ps[0].Replicas[1].Node != 1 || ps[1].Replicas[0].Node != 2 || ps[1].Replicas[1].Node != 3 {
		t.Fatalf("placed otherwise: %+v %+v", ps[0], ps[1])
	}
}

func TestValidateOnlyChangesNothing(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	c := fc.ctl(1)
	mustCreate(t, c, topic("t"))
	before := fc.encodedAll(t)
	entries := len(fc.log)
	if r := c.CreateTopics(testContext(t), []NewTopic{topic("v")}, true)[0]; r.Err != nil || r.Partitions != 3 {
		t.Errorf("%+v", r)
	}
	if r := c.CreatePartitions(testContext(t), []NewPartitions{{Name: "t", Count: 5}}, true)[0]; r.Err != nil || r.Partitions != 5 {
		t.Errorf("%+v", r)
	}
	ch := []ConfigChange{{Resource: Resource{ResourceTopic, "t"}, Ops: []config.Op{{Name: "retention.ms", Value: ptr("5")}}}}
	if r := c.AlterConfigs(testContext(t), ch, true)[0]; r.Err != nil {
		t.Error(r.Err)
	}
	if string(before) != string(fc.encodedAll(t)) || len(fc.log) != entries {
		t.Error("validating changed the state or wrote to the log")
	}
}

func TestDeleteTopics(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 2)
	c := fc.ctl(2)
	rs := mustCreate(t, c, topic("a"), topic("b"), topic("c"))
	ds := c.DeleteTopics(testContext(t), []TopicKey{{Name: "a"}, {ID: rs[1].ID}, {Name: "b"}, {Name: "nope"}, {ID: uuid.UUID{1}}, {Name: "c"}, {Name: "c"}})
	for i, want := range []error{nil, nil, ErrInvalidRequest, ErrUnknownTopic, ErrUnknownTopicID, ErrInvalidRequest, ErrInvalidRequest} {
		wantErr(t, fmt.Sprint("delete ", i), ds[i].Err, want)
	}
	if ds[1].Name != "b" || ds[0].ID != rs[0].ID {
		t.Errorf("names and ids: %+v", ds[:2])
	}
	if img := fc.nodes[0].machine.Image(); img.Topics.Len() != 1 || img.Topics.At("c") == nil {
		t.Errorf("left: %v", slices.Collect(img.Topics.Keys()))
	}
}

// The number of partitions of __consumer_offsets decides which partition a consumer group uses. If
// it changed, every group would look for its offsets in the wrong partition.
func TestTheNumberOfOffsetPartitionsStays(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	c := fc.ctl(1)
	mustCreate(t, c, NewTopic{Name: "__consumer_offsets", Partitions: 2, ReplicationFactor: 2})
	for _, validateOnly := range []bool{true, false} {
		rs := c.CreatePartitions(testContext(t), []NewPartitions{{Name: "__consumer_offsets", Count: 5}}, validateOnly)
		wantErr(t, "grown", rs[0].Err, ErrPolicy)
	}
	if n := len(fc.nodes[0].machine.Image().Topics.At("__consumer_offsets").Partitions); n != 2 {
		t.Errorf("%d partitions", n)
	}
}

func TestCreatePartitions(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	c := fc.ctl(1)
	mustCreate(t, c, NewTopic{Name: "t", Partitions: 2, ReplicationFactor: 2}, NewTopic{Name: "u", Partitions: 2, ReplicationFactor: 2})
	old := slices.Clone(fc.nodes[0].machine.Image().Topics.At("t").Partitions)
	rs := c.CreatePartitions(testContext(t), []NewPartitions{
		{Name: "t", Count: 5}, {Name: "u", Count: 2}, {Name: "nope", Count: 3},
	}, false)
	wantErr(t, "t", rs[0].Err, nil)
	wantErr(t, "u", rs[1].Err, ErrInvalidPartitions)
	wantErr(t, "nope", rs[2].Err, ErrUnknownTopic)
	img := fc.nodes[0].machine.Image()
	got := img.Topics.At("t")
	if len(got.Partitions) != 5 || img.TopicsByID.At(got.ID) != got {
		t.Fatalf("%+v", got)
	}
	for i, p := range got.Partitions {
		if int(p.Index) != i || len(p.Replicas) != 2 || img.Groups.At(p.Group).Topic != got {
			t.Errorf("partition %+v", p)
		}
		if i < 2 && p != old[i] {
			t.Errorf("partition %d was replaced", i)
		}
	}
	rs = c.CreatePartitions(testContext(t), []NewPartitions{{Name: "u", Count: 3, Assignments: [][]int32{{1}}}}, false)
	wantErr(t, "factor", rs[0].Err, ErrInvalidAssignment)
	rs = c.CreatePartitions(testContext(t), []NewPartitions{{Name: "u", Count: 4, Assignments: [][]int32{{1, 2}}}}, false)
	wantErr(t, "count", rs[0].Err, ErrInvalidAssignment)
	rs = c.CreatePartitions(testContext(t), []NewPartitions{{Name: "u", Count: 3, Assignments: [][]int32{{3, 2}}}}, false)
	wantErr(t, "by hand", rs[0].Err, nil)
	if p := fc.nodes[0].machine.Image().Topics.At("u").Partitions[2]; p.Replicas[0].Node != 3 {
		t.Errorf("%+v", p)
	}
}

// Applications and scripts match these messages.
func TestRefusalsAboutTopicsHaveKafkasText(t *testing.T) {
	c := newFakeCluster(t, testImage(3), 1).ctl(1)
	topic := NewTopic{Name: "t", Partitions: 2, ReplicationFactor: 1}
	mustCreate(t, c, topic)

	check := func(err error, want string) {
		t.Helper()
		if err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	grow := func(name string, count int32, assignments ...[]int32) error {
		ask := []NewPartitions{{Name: name, Count: count, Assignments: assignments}}
		return c.CreatePartitions(testContext(t), ask, false)[0].Err
	}

	check(c.CreateTopics(testContext(t), []NewTopic{topic}, false)[0].Err, "Topic 't' already exists.")
	check(grow("nope", 3), "This server does not host this topic-partition.")
	check(grow("t", 2), "Topic already has 2 partition(s).")
	check(grow("t", -22), "The topic t currently has 2 partition(s); -22 would not be an increase.")

	const includes = "The manual partition assignment includes "
	check(grow("t", 3, []int32{1, 1}), includes+"the broker 1 more than once.")
	check(grow("t", 3, []int32{12}), includes+"broker 12, but no such broker is registered.")
	check(grow("t", 3, []int32{1, 2}), includes+"a partition with 2 replica(s), but this is not consistent with "+
		"previous partitions, which have 1 replica(s).")

	moves := []Reassignment{{Topic: "t", Nodes: []int32{1, 2}}}
	check(c.Reassign(testContext(t), moves, true)[0].Err, "The replication factor is changed from 1 to 2")
}

// A request for 2,000 topics takes few entries and bounded memory, and reaches every node
// completely. On a machine so slow that the request times out and is repeated, the test tries
// again.
func TestTwoThousandTopicsInOneRequest(t *testing.T) {
	for attempt := 1; !twoThousandTopics(t, attempt == 3); attempt++ {
	}
}

// twoThousandTopics reports whether the result counts. It does not if the request took too long,
// unless anyhow is set.
func twoThousandTopics(t *testing.T, anyhow bool) bool {
	fc := newFakeCluster(t, testImage(3), 3)
	ask := make([]NewTopic, 2000)
	for i := range ask {
		ask[i] = NewTopic{Name: fmt.Sprintf("storm_%04d", i), Partitions: 3, ReplicationFactor: 3}
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	start := time.Now()
	mustCreate(t, fc.ctl(2), ask...)
	took := time.Since(start)
	runtime.ReadMemStats(&after)
	t.Logf("2,000 topics, 6,000 partitions, three nodes in one process: %v, %d KiB allocated, entry of %d KiB", took,
		(after.TotalAlloc-before.TotalAlloc)>>10, fc.size>>10)
	if took >= attemptTimeout && !anyhow {
		return false
	}
	if n := len(fc.log); n > 3 {
		t.Errorf("%d entries, want one for each full round", n)
	}
	if a := after.TotalAlloc - before.TotalAlloc; a > 64<<20 {
		t.Errorf("%d MiB allocated", a>>20)
	}
	for _, n := range fc.nodes {
		img := n.machine.Image()
		if img.Topics.Len() != 2000 || img.Groups.Len() != 6000 {
			t.Errorf("node %d: %d topics, %d groups", n.id, img.Topics.Len(), img.Groups.Len())
		}
	}
	fc.encodedAll(t)
	return true
}

// A request that is larger than a command is split between topics, never within one.
func TestLargeRequestIsSplitBetweenTopics(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.Limits.CommandBytes = 4 << 10 })
	whole := func() {
		for _, tp := range fc.nodes[0].machine.Image().Topics.All() {
			if len(tp.Partitions) != 20 {
				t.Errorf("%s has %d partitions", tp.Name, len(tp.Partitions))
			}
		}
	}
	fc.after = whole
	ask := make([]NewTopic, 100)
	for i := range ask {
		ask[i] = NewTopic{Name: fmt.Sprint("t", i), Partitions: 20, ReplicationFactor: 3}
	}
	fc.fates = []fate{commit, commitUnknown, dropUnknown, drop}
	mustCreate(t, fc.ctl(1), ask...)
	if len(fc.log) < 3 || fc.size > 6<<10 {
		t.Errorf("%d entries, the largest of %d bytes", len(fc.log), fc.size)
	}
	if img := fc.nodes[0].machine.Image(); img.Topics.Len() != 100 || img.NextGroup != 2+2000 {
		t.Errorf("%d topics, next group %d", img.Topics.Len(), img.NextGroup)
	}
}
