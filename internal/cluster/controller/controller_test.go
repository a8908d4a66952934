package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

func ptr(s string) *string { return &s }

func TestAlterConfigs(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 2)
	c := fc.ctl(2)
	mustCreate(t, c, topic("t"))
	tp := Resource{ResourceTopic, "t"}
	ops := func(ops ...config.Op) ConfigChange { return ConfigChange{Resource: tp, Ops: ops} }
	const number, other, list = "retention.ms", "retention.bytes", "cleanup.policy"
	steps := []struct {
		ch   ConfigChange
		want error
		have map[string]string
	}{
		{ops(set(number, "1"), set(other, "2")), nil, map[string]string{number: "1", other: "2"}},
		{ops(unset(number), unset("segment.ms")), nil, map[string]string{other: "2"}},
		{ops(config.Op{Kind: config.OpAppend, Name: list, Value: ptr("delete,compact")}), nil, map[string]string{other: "2", list: "delete,compact"}},
		{ops(config.Op{Kind: config.OpSubtract, Name: list, Value: ptr("delete,zz")}), nil, map[string]string{other: "2", list: "compact"}},
		{ops(config.Op{Kind: config.OpAppend, Name: other, Value: ptr("5")}), ErrInvalidConfig, nil},
		{ops(config.Op{Kind: config.OpSet, Name: other}), ErrInvalidRequest, nil},
		{ops(set(number, "3"), set("no.such", "3")), ErrInvalidConfig, nil},
		{ops(set(number, "3"), unset(number)), ErrInvalidRequest, nil},
		{ops(config.Op{Kind: 7, Name: number, Value: ptr("3")}), ErrInvalidRequest, nil},
		{ops(set("min.compaction.lag.ms", "3"), set("max.compaction.lag.ms", "2")), ErrInvalidConfig, nil},
		{ConfigChange{Resource: tp, Replace: true, Ops: []config.Op{set(number, "9")}}, nil, map[string]string{number: "9"}},
		{ConfigChange{Resource: tp, Replace: true}, nil, map[string]string{}},
		{ConfigChange{Resource: Resource{ResourceTopic, "nope"}}, ErrUnknownTopic, nil},
		{ConfigChange{Resource: Resource{9, "t"}}, ErrInvalidRequest, nil},
		{ConfigChange{Resource: Resource{ResourceBroker, "9"}}, ErrUnknownNode, nil},
		{ConfigChange{Resource: Resource{ResourceBroker, "x"}}, ErrInvalidRequest, nil},
		{ConfigChange{Resource: Resource{ResourceBroker, "1"}, Ops: []config.Op{set("log.retention.ms", "x")}}, ErrInvalidRequest, nil},
		{ConfigChange{Resource: Resource{ResourceBroker, "1"}, Ops: []config.Op{set("num.partitions", "2")}}, ErrInvalidRequest, nil},
	}
	have := map[string]string{}
	for i, s := range steps {
		r := c.AlterConfigs(testContext(t), []ConfigChange{s.ch}, false)[0]
		wantErr(t, fmt.Sprint("step ", i), r.Err, s.want)
		if s.have != nil {
			have = s.have
		}
		img, err := fc.ctl(1).Read(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		if got := img.Topics.At("t").Configs; fmt.Sprint(got) != fmt.Sprint(have) {
			t.Errorf("step %d: %v, want %v", i, got, have)
		}
	}
	img := fc.nodes[0].machine.Image()
	for _, p := range img.Topics.At("t").Partitions {
		if img.Groups.At(p.Group).Topic != img.Topics.At("t") {
			t.Error("the index by group still has the topic's old configuration")
		}
	}
	for node, name := range map[int32]string{-1: "", 2: "2"} {
		ch := []ConfigChange{{Resource: Resource{ResourceBroker, name}, Ops: []config.Op{set("log.retention.ms", name+"7")}}}
		if r := c.AlterConfigs(testContext(t), ch, false)[0]; r.Err != nil {
			t.Fatal(r.Err)
		}
		if got := fc.nodes[0].machine.Image().BrokerConfigs[node]["log.retention.ms"]; got != name+"7" {
			t.Errorf("broker %q has %q", name, got)
		}
	}
	twice := []ConfigChange{{Resource: tp}, {Resource: tp}}
	for _, r := range c.AlterConfigs(testContext(t), twice, false) {
		wantErr(t, "resource twice", r.Err, ErrInvalidRequest)
	}
}

func TestAllocateProducerIDsNeverTwice(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 3)
	var mu sync.Mutex
	seen := map[int64]bool{}
	var wg sync.WaitGroup
	for i := range 12 {
		wg.Go(func() {
			first, err := fc.ctl(int32(i%3)+1).AllocateProducerIDs(testContext(t), 10)
			if err != nil {
				t.Error(err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for id := first; id < first+10; id++ {
				if seen[id] {
					t.Errorf("producer id %d twice", id)
				}
				seen[id] = true
			}
		})
	}
	wg.Wait()
	for _, n := range []int64{0, -1, 1 << 40} {
		_, err := fc.ctl(2).AllocateProducerIDs(testContext(t), n)
		wantErr(t, fmt.Sprint(n), err, ErrInvalidRequest)
	}
}

// A request with an unknown outcome is repeated, and carried out exactly once, whatever happened to
// the first attempt.
func TestUnknownOutcomeIsResolved(t *testing.T) {
	for _, tc := range []struct {
		name  string
		fates []fate
		lost  int
	}{
		{"carried out", []fate{commitUnknown}, 0}, {"lost", []fate{dropUnknown}, 0}, {"dropped", []fate{drop}, 0},
		{"again and again", []fate{dropUnknown, drop, dropUnknown, commitUnknown}, 0}, {"answer lost", nil, 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for asked := int32(1); asked <= 2; asked++ {
				fc := newFakeCluster(t, testImage(3), 2)
				set := func() {
					fc.mu.Lock()
					fc.fates, fc.lost = slices.Clone(tc.fates), map[int32]int{1: tc.lost}
					fc.mu.Unlock()
				}
				c := fc.ctl(asked)
				set()
				rs := c.CreateTopics(testContext(t), []NewTopic{topic("a"), topic("."), topic("b")}, false)
				wantErr(t, "a", rs[0].Err, nil)
				wantErr(t, ".", rs[1].Err, ErrInvalidTopic)
				wantErr(t, "b", rs[2].Err, nil)
				img := fc.nodes[0].machine.Image()
				if img.NextGroup != 2+6 || img.Topics.At("a").ID != rs[0].ID {
					t.Errorf("next group %d: made twice? topics %v, result %+v", img.NextGroup, slices.Collect(img.Topics.Keys()), rs[0])
				}
				set()
				ps := c.CreatePartitions(testContext(t), []NewPartitions{{Name: "a", Count: 4}, {Name: "b", Count: 1}}, false)
				wantErr(t, "a", ps[0].Err, nil)
				wantErr(t, "b", ps[1].Err, ErrInvalidPartitions)
				set()
				ch := []ConfigChange{{Resource: Resource{ResourceTopic, "a"},
					Ops: []config.Op{{Kind: config.OpAppend, Name: "cleanup.policy", Value: ptr("compact")}}}}
				wantErr(t, "alter", c.AlterConfigs(testContext(t), ch, false)[0].Err, nil)
				set()
				ds := c.DeleteTopics(testContext(t), []TopicKey{{Name: "a"}, {Name: "never"}})
				wantErr(t, "delete", ds[0].Err, nil)
				wantErr(t, "delete never", ds[1].Err, ErrUnknownTopic)
				fc.encodedAll(t)
			}
		})
	}
}

// When its time is up, a request that may have been carried out is not reported as failed.
func TestTimeoutAfterProposalIsUnknown(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	hung := make(chan struct{})
	fc.ctl(1).SetGroup(&hangingGroup{fakeNode: fc.nodes[0], hung: hung}, nil)
	ctx, cancel := context.WithCancel(context.Background())
	go func() { <-hung; cancel() }()
	r := fc.ctl(1).CreateTopics(ctx, []NewTopic{topic("t")}, false)[0]
	wantErr(t, "hung in the log", r.Err, multiraft.ErrUnknownOutcome)
	wantErr(t, "cause", r.Err, context.Canceled)
}

// The leadership ends after the first part of a large request. The client is not told that nothing
// was done.
func TestARequestThatIsDoneInPartHasNotFailed(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.Limits.CommandBytes = 1 }) // each topic is a part
	ctx, cancel := context.WithCancel(testContext(t))
	fc.after = func() { fc.setLeader(-1) }
	fc.reject = func(int32, int32) error { cancel(); return transport.ErrPeerDown }
	rs := fc.ctl(1).CreateTopics(ctx, []NewTopic{topic("a"), topic("b")}, false)
	if img := fc.nodes[0].machine.Image(); img.Topics.At("a") == nil || img.Topics.At("b") != nil {
		t.Fatalf("topics %v are there", slices.Collect(img.Topics.Keys()))
	}
	wantErr(t, "the request", rs[0].Err, multiraft.ErrUnknownOutcome)
}

type hangingGroup struct {
	*fakeNode
	hung chan struct{}
}

func (h *hangingGroup) Enqueue(multiraft.Proposal) { close(h.hung) }

func TestNoLeaderIsNotUnknown(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 2)
	fc.setLeader(-1)
	fc.reject = func(int32, int32) error { return transport.ErrPeerDown }
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	r := fc.ctl(2).CreateTopics(ctx, []NewTopic{topic("t")}, false)[0]
	wantErr(t, "nobody leads", r.Err, ErrNoLeader)
	if errors.Is(r.Err, multiraft.ErrUnknownOutcome) {
		t.Error("nothing was sent, but the outcome is called unknown")
	}
	// A leader that is elected in time is found.
	time.AfterFunc(20*time.Millisecond, func() { fc.setLeader(2) })
	mustCreate(t, fc.ctl(2), topic("t"))
}

// Requests follow the leader when it moves, one hop at a time. The leader moves more and more
// slowly, because on a slow machine a request may take longer than the first leaders stay.
func TestForwardingFollowsTheLeader(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 3)
	var wg sync.WaitGroup
	stop := make(chan struct{})
	wg.Go(func() {
		for i := int32(0); ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(2*time.Millisecond + time.Duration(i/3)*100*time.Microsecond):
				fc.setLeader(i%3 + 1)
			}
		}
	})
	var made sync.WaitGroup
	for n := int32(1); n <= 3; n++ {
		made.Go(func() {
			for i := range 15 {
				r := fc.ctl(n).CreateTopics(testContext(t), []NewTopic{topic(fmt.Sprintf("t-%d-%d", n, i))}, false)[0]
				if r.Err != nil {
					t.Error(r.Err)
				}
			}
		})
	}
	made.Wait()
	close(stop)
	wg.Wait()
	img := fc.nodes[0].machine.Image()
	if img.Topics.Len() != 45 || img.NextGroup != 2+45*3 {
		t.Errorf("%d topics, next group %d", img.Topics.Len(), img.NextGroup)
	}
	fc.encodedAll(t)
}

var node7 = metadata.Node{ID: 7, Dir: uuid.UUID{7}, KafkaHost: "h7", KafkaPort: 1, RaftAddr: "r7:1"}

// outsider returns the controller of node 7, which has no metadata yet.
func (fc *fakeCluster) outsider(learned func(uint64, []*metadata.Node), peers ...int32) *Controller {
	fc.t.Helper()
	m, err := NewStateMachine(MachineConfig{}, 0, 0, nil)
	if err != nil {
		fc.t.Fatal(err)
	}
	c, err := New(Config{
		NodeID: 7, Machine: m, Caller: &fakeNode{fc: fc, id: 7}, Clock: fc.ctl(1).cfg.Clock, Learned: learned,
		Defaults: func() (int32, int16) { return 1, 1 }, Peers: func() []int32 { return peers },
	})
	if err != nil {
		fc.t.Fatal(err)
	}
	fc.t.Cleanup(func() { c.Close() })
	return c
}

// A node without a replica does not know the leader. It asks its peers, and follows their answers.
func TestJoiningNodeFindsLeaderAndBecomesLearner(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 3)
	fc.setLeader(3)
	fc.nodes[2].learnErr = errors.New("another membership change is under way")
	joiner := fc.outsider(nil, 99, 1, 2)
	for range 2 { // a second time changes nothing
		reg, err := joiner.Register(testContext(t), node7)
		if err != nil {
			t.Fatal(err)
		}
		if reg.Node.MetadataReplica != 4 || reg.Node.Voter || reg.ClusterID != "test-cluster" || len(reg.Members) != 4 {
			t.Fatalf("%+v", reg)
		}
	}
	if l := fc.nodes[2].learners; len(l) == 0 || l[0] != 4 {
		t.Errorf("learners %v", l)
	}
	if img := fc.nodes[0].machine.Image(); img.NextReplica != 5 || img.Nodes[7] == nil {
		t.Errorf("%+v", img)
	}
}

// A node comes back, and hears from the metadata's leader, which has another address than when the
// node left. The other nodes know it.
func TestAReturningNodeLearnsTheLeadersNewAddress(t *testing.T) {
	img := testImage(3)
	img.Nodes[3].RaftAddr = "moved:1"
	fc := newFakeCluster(t, img, 3)
	fc.setLeader(3)
	var known atomic.Bool
	fc.reject = func(from, to int32) error {
		if from == 7 && to == 3 && !known.Load() {
			return transport.ErrPeerDown
		}
		return nil
	}
	c := fc.outsider(func(_ uint64, nodes []*metadata.Node) {
		known.Store(slices.ContainsFunc(nodes, img.Nodes[3].Equal))
	}, 1, 2, 3)
	c.SetGroup(&fakeNode{fc: fc, id: 7}, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if _, err := c.Register(ctx, node7); err != nil {
		t.Fatal(err)
	}
}

func TestRegisterNodeRefusesAnotherDirectory(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 2)
	c := fc.ctl(2)
	wiped := metadata.Node{ID: 3, Dir: uuid.UUID{9}, KafkaHost: "h", KafkaPort: 1}
	wantErr(t, "without the confirmation of its Raft groups", c.RegisterNode(testContext(t), wiped), ErrNodeInUse)
	same := metadata.Node{ID: 3, Dir: uuid.UUID{15: 3}, KafkaHost: "moved", KafkaPort: 4}
	if err := c.RegisterNode(testContext(t), same); err != nil {
		t.Fatal(err)
	}
	if n := fc.nodes[0].machine.Image().Nodes[3]; n.KafkaHost != "moved" || n.MetadataReplica != 3 || !n.Voter {
		t.Errorf("%+v", n)
	}
	if len(fc.nodes[0].learners) != 0 {
		t.Error("a voter was made a learner")
	}
	for _, bad := range []metadata.Node{
		{ID: 8, Dir: uuid.UUID{8}, KafkaHost: "", KafkaPort: 1}, {ID: 8, Dir: uuid.UUID{8}, KafkaHost: "h", KafkaPort: 70000},
		{ID: 8, KafkaHost: "h", KafkaPort: 1}, {ID: -1, Dir: uuid.UUID{8}, KafkaHost: "h", KafkaPort: 1},
	} {
		wantErr(t, fmt.Sprint(bad), c.RegisterNode(testContext(t), bad), ErrInvalidRequest)
	}
}

// The configs of a consumer group are stored even if the group does not exist, survive a snapshot,
// and are limited in number.
func TestGroupConfigs(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.Limits.ConfiguredGroups = 2 })
	c := fc.ctl(1)
	const name = "consumer.session.timeout.ms"
	change := func(group, value string) ConfigChange {
		return ConfigChange{Resource: Resource{ResourceGroup, group}, Ops: []config.Op{set(name, value)}}
	}
	back := ConfigChange{Resource: Resource{ResourceGroup, "a"}, Ops: []config.Op{unset(name)}}
	type groups = map[string]map[string]string
	for i, s := range []struct {
		changes []ConfigChange
		want    []error
		have    groups
	}{
		{[]ConfigChange{change("a", "50001"), change("b", "50001"), change("c", "50001")}, []error{nil, nil, ErrPolicy},
			groups{"a": {name: "50001"}, "b": {name: "50001"}}},
		{[]ConfigChange{change("a", "50002"), change("", "50001")}, []error{nil, ErrInvalidRequest}, groups{"a": {name: "50002"}, "b": {name: "50001"}}},
		{[]ConfigChange{change("c", "50001")}, []error{ErrPolicy}, groups{"a": {name: "50002"}, "b": {name: "50001"}}},
		{[]ConfigChange{change("b", "1")}, []error{ErrInvalidConfig}, groups{"a": {name: "50002"}, "b": {name: "50001"}}},
		{[]ConfigChange{back}, []error{nil}, groups{"b": {name: "50001"}}},
		{[]ConfigChange{change("c", "50001")}, []error{nil}, groups{"b": {name: "50001"}, "c": {name: "50001"}}},
	} {
		for j, r := range c.AlterConfigs(testContext(t), s.changes, false) {
			wantErr(t, fmt.Sprint("step ", i, ", change ", j), r.Err, s.want[j])
		}
		img := fc.nodes[0].machine.Image()
		if !reflect.DeepEqual(maps.Collect(img.GroupConfigs.All()), s.have) {
			t.Errorf("step %d: %v, want %v", i, maps.Collect(img.GroupConfigs.All()), s.have)
		}
		b, err := EncodeImage(img)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := DecodeImage(b); err != nil || !reflect.DeepEqual(maps.Collect(again.GroupConfigs.All()), s.have) {
			t.Errorf("step %d: after a snapshot: %v (%v)", i, maps.Collect(again.GroupConfigs.All()), err)
		}
	}
}

func TestLimits(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.Limits = Limits{Items: 5, Partitions: 10, PartitionsPerTopic: 8} })
	c := fc.ctl(1)
	for _, r := range c.CreateTopics(testContext(t), make([]NewTopic, 6), false) {
		wantErr(t, "items", r.Err, ErrPolicy)
	}
	n := func(name string, p int32) NewTopic { return NewTopic{Name: name, Partitions: p, ReplicationFactor: 1} }
	rs := c.CreateTopics(testContext(t), []NewTopic{n("a", 8), n("b", 3), n("c", 9), n("d", 2)}, false)
	for i, want := range []error{nil, ErrPolicy, ErrInvalidPartitions, nil} {
		wantErr(t, rs[i].Name, rs[i].Err, want)
	}
	if rs := c.CreateTopics(testContext(t), nil, false); len(rs) != 0 {
		t.Error("answers to no questions")
	}
}

// Consumer groups and transactions work in a cluster that has all the partitions that it takes.
func TestInternalTopicsAreCreatedBeyondTheLimitOfPartitions(t *testing.T) {
	c := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.Limits = Limits{Partitions: 8, PartitionsPerTopic: 8} }).ctl(1)
	n := func(name string, p int32) NewTopic { return NewTopic{Name: name, Partitions: p, ReplicationFactor: 1} }
	all := []NewTopic{n("a", 8), n("__consumer_offsets", 8), n(metadata.TransactionTopic, 9), n("b", 1)}
	rs := c.CreateTopics(testContext(t), all, false)
	for i, want := range []error{nil, nil, ErrInvalidPartitions, ErrPolicy} {
		wantErr(t, rs[i].Name, rs[i].Err, want)
	}
}

func TestReadIsCurrent(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 3)
	for i := range 10 {
		name := fmt.Sprint("t", i)
		mustCreate(t, fc.ctl(1), topic(name))
		img, err := fc.ctl(3).Read(testContext(t))
		if err != nil || img.Topics.At(name) == nil {
			t.Fatalf("%v: %v", name, err)
		}
	}
	// A deposed leader that does not know of its successor answers no request.
	fc.ctl(1).SetGroup(&deposed{fakeNode: fc.nodes[0]}, nil)
	fc.setLeader(2)
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Millisecond)
	defer cancel()
	if _, err := fc.ctl(1).Read(ctx); !errors.Is(err, ErrNoLeader) {
		t.Errorf("a deposed leader read: %v", err)
	}
	ctx, cancel = context.WithTimeout(context.Background(), 60*time.Millisecond)
	defer cancel()
	if r := fc.ctl(1).CreateTopics(ctx, []NewTopic{topic("t1")}, false)[0]; !errors.Is(r.Err, ErrNoLeader) {
		t.Errorf("a deposed leader refused by what it remembers: %v", r.Err)
	}
}

// deposed is a replica that still takes itself for the leader.
type deposed struct{ *fakeNode }

func (d *deposed) Status() multiraft.Status {
	return multiraft.Status{Term: 1, LeaderNode: 1, IsLeader: true, Ready: true}
}

func TestCloseFailsWhatWaits(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	hung := make(chan struct{})
	c := fc.ctl(1)
	c.SetGroup(&hangingGroup{fakeNode: fc.nodes[0], hung: hung}, nil)
	errs := make(chan error, 2)
	go func() { errs <- c.CreateTopics(context.Background(), []NewTopic{topic("t")}, false)[0].Err }()
	<-hung
	go func() { _, err := c.AllocateProducerIDs(context.Background(), 1); errs <- err }()
	for queued := 0; queued == 0; runtime.Gosched() {
		c.mu.Lock()
		queued = len(c.queue)
		c.mu.Unlock()
	}
	c.Close()
	c.Close()
	a, b := <-errs, <-errs
	if errors.Is(b, multiraft.ErrUnknownOutcome) {
		a, b = b, a
	}
	wantErr(t, "in the log", a, multiraft.ErrUnknownOutcome)
	wantErr(t, "queued", b, ErrClosed)
	if errors.Is(b, multiraft.ErrUnknownOutcome) {
		t.Error("what was only queued is called unknown")
	}
	wantErr(t, "later", c.RegisterNode(context.Background(), *testImage(1).Nodes[1]), ErrClosed)
}

func TestHandleCallRefusesNonsense(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	if _, err := fc.ctl(1).HandleCall(testContext(t), 2, 99, nil); err == nil {
		t.Error("unknown method")
	}
	for _, body := range [][]byte{nil, {1}, []byte("CMC\x01\x00\x00\x00\x01abc"), []byte("CMB\x01\x00\x00\x00\x00")} {
		_, err := fc.ctl(1).HandleCall(testContext(t), 2, rpc.MethodController, body)
		wantErr(t, fmt.Sprintf("%q", body), err, ErrCorrupt)
	}
}

// The nodes that a new node was told of may be down or removed. One that answers is enough,
// whichever it is.
func TestJoiningNodeAsksEachOfItsPeers(t *testing.T) {
	for _, peers := range [][]int32{{0, 2, 9}, {2, 8, 9}, {0, 2}, {0, 2, 8, 9}, {0, 2, 8, 9, 10}} {
		fc := newFakeCluster(t, testImage(3), 3)
		fc.setLeader(3)
		if _, err := fc.outsider(nil, peers...).Register(testContext(t), node7); err != nil {
			t.Fatalf("with the peers %v: %v", peers, err)
		}
	}
}
