package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// quickGroups shortens the first rebalance, and gives __consumer_offsets few partitions.
func quickGroups(c *config.Node) {
	c.Kafka = map[string]string{"group.initial.rebalance.delay.ms": "100", "offsets.topic.num.partitions": "4", "group.min.session.timeout.ms": "1000"}
}

// member is a consumer in a group, with the records that it has received.
type member struct {
	client *kgo.Client
	cancel context.CancelFunc
	done   chan struct{}

	mu   sync.Mutex
	owns map[int32]bool
	seen map[string]int
}

// join starts a consumer of a topic in a group. It commits what it has read at once.
func join(t *testing.T, nodes []*testNode, id, topic string, opts ...kgo.Opt) *member {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	m := &member{cancel: cancel, done: make(chan struct{}), owns: map[int32]bool{}, seen: map[string]int{}}
	change := func(gained bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, parts map[string][]int32) {
			m.mu.Lock()
			defer m.mu.Unlock()
			for _, p := range parts[topic] {
				if gained {
					m.owns[p] = true
				} else {
					delete(m.owns, p)
				}
			}
		}
	}
	m.client = client(t, nodes, append([]kgo.Opt{
		kgo.ConsumerGroup(id), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(), kgo.SessionTimeout(15 * time.Second),
		kgo.HeartbeatInterval(200 * time.Millisecond), kgo.RebalanceTimeout(10 * time.Second), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.OnPartitionsAssigned(change(true)), kgo.OnPartitionsRevoked(change(false)), kgo.OnPartitionsLost(change(false)),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	}, opts...)...)
	go func() {
		defer close(m.done)
		for ctx.Err() == nil {
			f := m.client.PollFetches(ctx)
			f.EachRecord(func(r *kgo.Record) {
				m.mu.Lock()
				m.seen[string(r.Value)]++
				m.mu.Unlock()
			})
			if ctx.Err() == nil {
				_ = m.client.CommitUncommittedOffsets(ctx) // it may fail during a rebalance; then the records are read again
			}
		}
	}()
	t.Cleanup(m.stop)
	return m
}

func (m *member) stop() {
	m.cancel()
	<-m.done
}

func (m *member) owned() []int32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.owns))
}

// shared waits until each of n partitions belongs to exactly one member, and each member has at
// least one.
func shared(t *testing.T, n int, members ...*member) {
	t.Helper()
	poll.NoError(t, bound, func() error {
		count := map[int32]int{}
		for _, m := range members {
			owned := m.owned()
			if len(owned) == 0 {
				return errors.New("a member owns nothing")
			}
			for _, p := range owned {
				count[p]++
			}
		}
		for p, c := range count {
			if c != 1 {
				return fmt.Errorf("partition %d has %d owners", p, c)
			}
		}
		if len(count) != n {
			return fmt.Errorf("%d partitions of %d are owned", len(count), n)
		}
		return nil
	})
}

func seenAll(t *testing.T, want int, members ...*member) {
	t.Helper()
	poll.NoError(t, bound, func() error {
		all := map[string]bool{}
		for _, m := range members {
			m.mu.Lock()
			for v := range m.seen {
				all[v] = true
			}
			m.mu.Unlock()
		}
		if len(all) != want {
			return fmt.Errorf("%d records of %d", len(all), want)
		}
		return nil
	})
}

// stream is a topic of six partitions that a group consumes. It counts the records that were sent.
type stream struct {
	t     *testing.T
	nodes []*testNode
	c     *kgo.Client
	sent  int
}

func newStream(t *testing.T, change func(*config.Node)) *stream {
	t.Helper()
	nodes := newTestCluster(t, 3, change)
	startAll(nodes)
	s := &stream{t: t, nodes: nodes, c: client(t, nodes)}
	createTopics(t, s.c, 6, 3, "t")
	return s
}

func (s *stream) send(n int) {
	s.t.Helper()
	for range n {
		produce(s.t, s.c, "t", int32(s.sent%6), fmt.Sprint("v", s.sent))
		s.sent++
	}
}

// sendSeen sends n records, and waits until the members have received all of them.
func (s *stream) sendSeen(n int, members ...*member) {
	s.t.Helper()
	s.send(n)
	seenAll(s.t, s.sent, members...)
}

// withoutCoordinator stops the coordinator of group "app". The group must continue where it was.
// check is called before the node is started again.
func (s *stream) withoutCoordinator(check func(), members ...*member) {
	s.t.Helper()
	coordinator := leaderOf(s.t, s.nodes, group.Topic, coord.PartitionOf("app", 4))
	coordinator.stop()
	s.sendSeen(30, members...)
	shared(s.t, 6, members...)
	check()
	coordinator.start()
}

// leave makes a member leave its group.
func (m *member) leave() {
	m.stop()
	m.client.Close()
}

func TestConsumerGroupRebalancesAndSurvivesItsCoordinator(t *testing.T) {
	t.Parallel()
	for name, balancer := range map[string]kgo.GroupBalancer{"range": kgo.RangeBalancer(), "cooperative": kgo.CooperativeStickyBalancer()} {
		t.Run(name, func(t *testing.T) {
			s := newStream(t, quickGroups)
			nodes := s.nodes
			s.send(30)
			a := join(t, nodes, "app", "t", kgo.Balancers(balancer))
			shared(t, 6, a)
			b := join(t, nodes, "app", "t", kgo.Balancers(balancer))
			shared(t, 6, a, b)
			s.sendSeen(30, a, b)

			lag := func() error {
				// A new client each time, because franz-go keeps using a coordinator that it can't
				// reach.
				other := client(t, slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n.Node == nil }))
				defer other.Close()
				ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
				defer cancel()
				l, err := kadm.NewClient(other).Lag(ctx, "app")
				if err != nil {
					return err
				}
				if d := l["app"]; d.Error() != nil || d.Lag.Total() != 0 || d.State != "Stable" {
					return fmt.Errorf("lag %d, state %s, %v", d.Lag.Total(), d.State, d.Error())
				}
				return nil
			}
			poll.NoError(t, bound, lag)

			s.withoutCoordinator(func() { poll.NoError(t, bound, lag) }, a, b)

			// One member leaves, and the other takes over its partitions.
			b.leave()
			shared(t, 6, a)
			s.sendSeen(12, a, b)
		})
	}
}

func TestStaticMemberComesBackToItsPartitions(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 1, quickGroups)
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 4, 1, "t")
	static := func(id string) []kgo.Opt { // the session is so long that a member returns in time, also on a slow machine
		return []kgo.Opt{kgo.InstanceID(id), kgo.Balancers(kgo.RangeBalancer()), kgo.SessionTimeout(time.Minute)}
	}
	a := join(t, nodes, "app", "t", static("one")...)
	b := join(t, nodes, "app", "t", static("two")...)
	shared(t, 4, a, b)
	before := b.owned()
	adm := kadm.NewClient(c)
	stable := func() {
		t.Helper()
		poll.NoError(t, bound, func() error {
			d, err := adm.DescribeGroups(testContext(t), "app")
			if err != nil {
				return err
			}
			if g := d["app"]; g.State != "Stable" || len(g.Members) != 2 {
				return fmt.Errorf("%+v", g)
			}
			return nil
		})
	}
	stable()
	b.stop()
	b.client.Close() // a static member does not leave
	b = join(t, nodes, "app", "t", static("two")...)
	shared(t, 4, a, b)
	if after := b.owned(); !slices.Equal(before, after) {
		t.Errorf("partitions %v before, %v after", before, after)
	}
	stable()
}

func TestOffsetsTopic(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 3)
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 1, 3, "t")
	adm := kadm.NewClient(c)
	offsets := kadm.Offsets{}
	offsets.AddOffset("t", 0, 7, -1)
	poll.NoError(t, bound, func() error {
		r, err := adm.CommitOffsets(testContext(t), "admin", offsets)
		if err != nil {
			return err
		}
		return r.Error()
	})
	for _, n := range nodes { // each of them must answer
		poll.Until(t, bound, "every node knows of the topic", func() bool { return n.image().Topics.At(group.Topic) != nil })
	}
	topic := nodes[0].image().Topics.At(group.Topic)
	if topic == nil || !topic.Internal || len(topic.Partitions) != 50 || len(topic.Partitions[0].Replicas) != 3 ||
		topic.Configs["cleanup.policy"] != "compact" {
		t.Fatalf("%+v", topic)
	}
	if l, err := adm.ListTopicsWithInternal(testContext(t), group.Topic); err != nil || !l[group.Topic].IsInternal {
		t.Errorf("not internal: %+v, %v", l, err)
	}
	if r, err := adm.DeleteTopics(testContext(t), group.Topic); err != nil || !errors.Is(r[group.Topic].Err, kerr.InvalidTopicException) {
		t.Errorf("deleting it: %+v, %v", r, err)
	}
	if err := c.ProduceSync(testContext(t), &kgo.Record{Topic: group.Topic, Value: []byte("x")}).FirstErr(); !errors.Is(err, kerr.InvalidTopicException) {
		t.Errorf("producing to it: %v", err)
	}
	// The committed offsets of a topic are deleted with the topic.
	if r, err := adm.DeleteTopics(testContext(t), "t"); err != nil || r["t"].Err != nil {
		t.Fatalf("%+v, %v", r, err)
	}
	poll.NoError(t, bound, func() error {
		f, err := adm.FetchOffsets(testContext(t), "admin")
		if err != nil || len(f) != 0 {
			return fmt.Errorf("%+v, %v", f, err)
		}
		return nil
	})
}

// Behind one address a client sends everything to one node, whichever node coordinates its group.
func TestGroupsInProxyMode(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 3, quickGroups, func(c *config.Node) { c.ProxyMode = true })
	startAll(nodes)
	only := nodes[:1]
	c := client(t, only, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	createTopics(t, c, 4, 3, "t")
	for i := range 20 {
		produce(t, c, "t", int32(i%4), fmt.Sprint("v", i))
	}
	var members []*member
	ids := []string{"a", "b", "c", "d", "e"}
	coordinators := map[int32]bool{}
	for _, id := range ids {
		members = append(members, join(t, only, id, "t"))
		coordinators[coord.PartitionOf(id, 4)] = true
	}
	second := join(t, only, "a", "t")
	shared(t, 4, members[0], second)
	for _, m := range members[1:] {
		shared(t, 4, m)
		seenAll(t, 20, m)
	}
	adm := kadm.NewClient(c)
	ctx := longContext(t)
	// On a busy machine the coordinator may move meanwhile, and a member may miss its heartbeats
	// and join again.
	poll.NoError(t, bound, func() error {
		list, err := adm.ListGroups(ctx)
		if err != nil || len(list) != len(ids) {
			return fmt.Errorf("%v, %w", list, err)
		}
		described, err := adm.DescribeGroups(ctx, ids...)
		if err != nil || len(described) != len(ids) || described["a"].State != "Stable" || len(described["a"].Members) != 2 ||
			described["a"].Members[0].ClientHost != "/127.0.0.1" {
			return fmt.Errorf("%+v, %w", described, err)
		}
		return nil
	})
	poll.NoError(t, bound, func() error {
		for _, id := range ids {
			f, err := adm.FetchOffsets(ctx, id)
			if err != nil || len(f["t"]) != 4 {
				return fmt.Errorf("%s: %v, %v", id, f, err)
			}
		}
		return nil
	})
	members[4].stop()
	members[4].client.Close()
	asked := false
	poll.NoError(t, bound, func() error {
		r, err := adm.DeleteGroups(ctx, "e")
		if err == nil {
			err = r["e"].Err
		}
		if asked && errors.Is(err, kerr.GroupIDNotFound) { // an earlier request succeeded, but its answer was late
			return nil
		}
		asked = true
		return err
	})
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKeys = ids
	poll.NoError(t, bound, func() error {
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		for _, r := range resp.Coordinators {
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
				return fmt.Errorf("finding the coordinator of %s: %w", r.Key, err)
			}
			if r.NodeID != 1 {
				t.Fatalf("%s is at node %d", r.Key, r.NodeID)
			}
		}
		return nil
	})
}

// The largest values of offsets.retention.minutes and of the interval between two checks must not
// overflow. Otherwise all offsets would expire at once, or the coordinator would check them all the
// time.
func TestTimesOfGroupsHaveAnEnd(t *testing.T) {
	t.Parallel()
	n, _ := startSingle(t, map[string]string{"offsets.retention.minutes": "2147483647", "offsets.retention.check.interval.ms": "9223372036854775807"})
	s := n.core.Load().groupSettings()
	for what, d := range map[string]time.Duration{"retention": s.OffsetsRetention, "interval": s.RetentionInterval} {
		if d < 50*365*24*time.Hour || d+50*365*24*time.Hour < d {
			t.Errorf("%s: %v", what, d)
		}
	}
}

// In a cluster that an earlier version formed, a node finds the offsets of all groups in the
// partitions in which that version wrote them. A new cluster uses the same partitions as Kafka.
func TestGroupsStayWhereTheirClusterHasThem(t *testing.T) {
	const id, kafka, earlier = "my-group", 12, 36 // of 50 partitions; the id's hash in Java is negative
	for name, c := range map[string]struct {
		dir  uuid.UUID
		want int32
	}{"new": {want: kafka}, "formed by an earlier version": {uuid.New(), earlier}} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t, 1, quickGroups, func(c *config.Node) { c.Kafka["offsets.topic.num.partitions"] = "50" })
			if c.dir != uuid.Nil() {
				if err := n.fs.MkdirAll(n.cfg.DataDir); err != nil {
					t.Fatal(err)
				}
				if err := (&bootstrap.Identity{Format: bootstrap.FormatVersion, Dir: c.dir, Node: 1}).Save(n.fs, n.cfg.DataDir); err != nil {
					t.Fatal(err)
				}
			}
			n.start()
			cl := client(t, []*testNode{n})
			createTopics(t, cl, 1, 1, "t")
			adm := kadm.NewClient(cl)
			var offsets kadm.Offsets
			offsets.Add(kadm.Offset{Topic: "t", At: 7, LeaderEpoch: -1})
			poll.NoError(t, bound, func() error { return adm.CommitAllOffsets(testContext(t), id, offsets) })
			for range 2 {
				ends, err := adm.ListEndOffsets(testContext(t), group.Topic)
				if err != nil {
					t.Fatal(err)
				}
				if o, _ := ends.Lookup(group.Topic, c.want); o.Offset == 0 {
					t.Fatalf("the group is not in partition %d", c.want)
				}
				var got kadm.OffsetResponses
				poll.NoError(t, bound, func() error { got, err = adm.FetchOffsets(testContext(t), id); return err })
				if o, ok := got.Lookup("t", 0); !ok || o.At != 7 {
					t.Fatalf("fetched %+v", got)
				}
				cl.Close()
				n.stop()
				n.start()
				cl = client(t, []*testNode{n})
				adm = kadm.NewClient(cl)
			}
		})
	}
}

// If members subscribe to thousands of topics, the record of their group is larger than other
// topics accept by default.
func TestLargeGroupsForm(t *testing.T) {
	n := newTestNode(t, 1, quickGroups)
	n.start()
	cl, random := client(t, []*testNode{n}), rand.New(rand.NewPCG(1, 1))
	large := make([]byte, 1500<<10) // random, so that compression does not make it smaller
	for i := range large {
		large[i] = byte(random.Uint32())
	}
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis, join.ProtocolType = "large", 60_000, 60_000, "consumer"
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name, p.Metadata = "range", large
	join.Protocols = append(join.Protocols, p)
	joined, err := join.RequestWith(testContext(t), cl)
	if err == nil && joined.ErrorCode == kerr.MemberIDRequired.Code {
		join.MemberID = joined.MemberID
		joined, err = join.RequestWith(testContext(t), cl)
	}
	if err != nil || joined.ErrorCode != 0 {
		t.Fatalf("joining: %+v, %v", joined, err)
	}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.Generation, sync.MemberID = "large", joined.Generation, joined.MemberID
	a := kmsg.NewSyncGroupRequestGroupAssignment()
	a.MemberID, a.MemberAssignment = joined.MemberID, large
	sync.GroupAssignment = append(sync.GroupAssignment, a)
	synced, err := sync.RequestWith(testContext(t), cl)
	if err != nil || synced.ErrorCode != 0 || !bytes.Equal(synced.MemberAssignment, large) {
		t.Fatalf("assigning: %d bytes, error %d, %v", len(synced.MemberAssignment), synced.ErrorCode, err)
	}
	cl.Close()
	n.stop()
	n.start() // the coordinator loads the group again
	cl = client(t, []*testNode{n})
	poll.NoError(t, bound, func() error {
		d, err := kadm.NewClient(cl).DescribeGroups(testContext(t), "large")
		if err == nil && len(d["large"].Members) != 1 {
			err = fmt.Errorf("%+v", d["large"])
		}
		return err
	})
}
