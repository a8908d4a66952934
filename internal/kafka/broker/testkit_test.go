package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/health"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/server"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// fleet is a cluster of brokers on real sockets. They share fake partitions.
type fleet struct {
	t     testing.TB
	nodes map[int32]*fleetNode

	mu      sync.Mutex
	changed chan struct{} // closed and replaced at every change
	img     *metadata.Image
	leaders map[uint64]proxy.Leader
	dead    map[int32]bool
	parts   map[string]*partData
	nextPID int64
	pidErr  error
	// intercept is called before a forwarded batch is delivered, if it is set. It returns true to
	// deliver or fail the batch itself.
	intercept  func(to int32, deliver func(), fail func(error)) bool
	creations  int
	asked      []controller.NewTopic // the topics of all creations
	leaderless bool                  // topics are created without leaders
	unasked    int32                 // a node that refuses MethodReadable
	lagging    int32                 // a node whose replicas lack records
	down       int                   // so many calls between nodes fail
}

type fleetNode struct {
	f      *fleet
	id     int32
	b      *Broker
	srv    *server.Server
	reg    *prometheus.Registry
	hosted func(topic string, p int32) bool // nil for all partitions
	old    *metadata.Image                  // the node's image if its metadata is out of date, otherwise nil; f.mu guards it
	health atomic.Pointer[health.Status]    // nil stands for allHealthy

	static, placeholders map[string]string // f.mu guards them
}

func newFleet(t testing.TB, n int, edit ...func(id int32, c *Config)) *fleet {
	t.Helper()
	f := newDryFleet(t, n, edit...)
	for id := int32(1); id <= int32(n); id++ {
		node := f.nodes[id]
		var err error
		node.srv, err = server.New(server.Config{
			Listeners: []server.ListenerConfig{
				{Name: "PLAINTEXT", Addr: "127.0.0.1:0"}, {Name: "one", Addr: "127.0.0.1:0"},
				{Name: "sasl", Protocol: config.SASLPlaintext, Addr: "127.0.0.1:0"},
			},
			Handler: node.b, Logger: slog.New(slog.DiscardHandler), Registerer: node.reg,
		})
		if err == nil {
			err = node.srv.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		f.img.Nodes[id].KafkaPort = int32(node.srv.Addr("PLAINTEXT").(*net.TCPAddr).Port)
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			if err := node.srv.Shutdown(ctx); err != nil {
				t.Errorf("shutdown of node %d: %v", id, err)
			}
		})
	}
	return f
}

// newDryFleet returns a fleet without sockets.
func newDryFleet(t testing.TB, n int, edit ...func(id int32, c *Config)) *fleet {
	t.Helper()
	f := &fleet{
		t: t, nodes: map[int32]*fleetNode{}, changed: make(chan struct{}), leaders: map[uint64]proxy.Leader{}, dead: map[int32]bool{},
		parts: map[string]*partData{}, nextPID: 4000,
		img: &metadata.Image{ClusterID: "abcdefghijklmnopqrstuv", Index: 7, Nodes: map[int32]*metadata.Node{}, NextGroup: 2},
	}
	for id := int32(1); id <= int32(n); id++ {
		node := &fleetNode{f: f, id: id, reg: prometheus.NewRegistry()}
		cfg := Config{
			Partitions: node, Controller: node, Cluster: node, Forwarder: node, Registerer: node.reg,
			Logger: slog.New(slog.DiscardHandler), AutoCreateTopics: true, AutoCreateWait: 300 * time.Millisecond,
			Listeners: map[string]request.ListenerConfig{"one": {ProxyMode: true, Host: "lb.example", Port: 9999}},
		}
		for _, e := range edit {
			e(id, &cfg)
		}
		var err error
		if node.b, err = New(cfg); err != nil {
			t.Fatal(err)
		}
		f.nodes[id] = node
		f.img.Nodes[id] = &metadata.Node{ID: id, KafkaHost: "127.0.0.1", KafkaPort: 9092}
	}
	return f
}

// stoppedClock stops the clock of a broker. What ends after some seconds (forwarding after a leader
// change, gaps, the wait for memory) does not end then, however slow a test is.
func stoppedClock(_ int32, c *Config) { c.Clock = clock.NewSim(time.Unix(1_700_000_000, 0)) }

// created returns how often topics were created.
func (f *fleet) created() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.creations
}

// counter returns the value of a metric without labels.
func (n *fleetNode) counter(t testing.TB, name string) float64 {
	t.Helper()
	all, err := n.reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		if m.GetName() == name {
			return m.Metric[0].GetCounter().GetValue() + m.Metric[0].GetGauge().GetValue()
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}

func (f *fleet) edit(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
	close(f.changed)
	f.changed = make(chan struct{})
}

// setNode puts a node into a new image, because others may be reading the present one.
func (f *fleet) setNode(n metadata.Node) {
	f.edit(func() {
		img := *f.img
		img.Nodes = maps.Clone(img.Nodes)
		img.Nodes[n.ID] = &n
		f.img = &img
	})
}

// editImage puts a changed copy of the image in its place.
func (f *fleet) editImage(fn func(img *metadata.Image)) {
	f.edit(func() {
		img := *f.img
		img.Index++
		fn(&img)
		f.img = &img
	})
}

// topic creates a topic. The nodes lead its partitions in turn, or leader leads all if it is given.
func (f *fleet) topic(name string, parts int32, leader ...int32) *metadata.Topic {
	var t *metadata.Topic
	f.edit(func() { t = f.topicLocked(name, parts, leader...) })
	return t
}

func (f *fleet) topicLocked(name string, parts int32, leader ...int32) *metadata.Topic {
	img := *f.img
	img.Index++
	t := &metadata.Topic{Name: name, ID: uuid.New()}
	for i := range parts {
		p := &metadata.Partition{Index: i, Group: img.NextGroup}
		img.NextGroup++
		for id := int32(1); id <= int32(len(f.nodes)); id++ {
			p.Replicas = append(p.Replicas, metadata.Replica{ID: p.Group*10 + uint64(id), Node: id})
		}
		lead := int32(i)%int32(len(f.nodes)) + 1
		if len(leader) > 0 {
			lead = leader[0]
		}
		f.leaders[p.Group] = proxy.Leader{Node: lead, Epoch: 3}
		if f.leaderless {
			f.leaders[p.Group] = proxy.NoLeader
		}
		t.Partitions = append(t.Partitions, p)
		f.parts[fmt.Sprint(name, "-", i)] = &partData{topic: name, index: i, group: p.Group, followerHW: -1}
	}
	metadatatest.Put(&img, t)
	f.img = &img
	return t
}

func (f *fleet) part(name string, i int32) *partData {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.parts[fmt.Sprint(name, "-", i)]
}

// lead changes the leader of a partition, and wakes the fetches that wait for it.
func (f *fleet) lead(p *partData, node, epoch int32) {
	f.edit(func() { f.leaders[p.group] = proxy.Leader{Node: node, Epoch: epoch} })
	p.watchers.Notify(partition.UrgentChange)
}

// fleetNode implements Cluster ...

func (n *fleetNode) NodeID() int32 { return n.id }

func (n *fleetNode) StaticConfigs() map[string]string {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	return n.static
}

func (n *fleetNode) Placeholders() map[string]string {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	return n.placeholders
}

var allHealthy = &health.Status{}

func (n *fleetNode) Health() *health.Status { return cmp.Or(n.health.Load(), allHealthy) }

func (n *fleetNode) LeadsAny(node int32) bool {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	for _, l := range n.f.leaders {
		if l.Node == node {
			return true
		}
	}
	return false
}
func (n *fleetNode) Image() *metadata.Image {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	if n.old != nil {
		return n.old
	}
	return n.f.img
}

// keep makes the node use an old image, or the present one if old is nil. The node still learns the
// image index of the other nodes.
func (n *fleetNode) keep(old *metadata.Image) {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	n.old = old
}

func (n *fleetNode) ImageIndex(int32) uint64 {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	return n.f.img.Index
}
func (n *fleetNode) Leader(group uint64) (int32, int32) {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	h, ok := n.f.leaders[group]
	if !ok {
		return -1, -1
	}
	return h.Node, h.Epoch
}
func (n *fleetNode) Lags(_ uint64, node int32) bool {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	return n.f.lagging == node
}
func (n *fleetNode) Live(id int32) bool {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	return !n.f.dead[id]
}
func (n *fleetNode) Await(ctx context.Context, cond func() bool) error {
	for {
		n.f.mu.Lock()
		changed := n.f.changed
		n.f.mu.Unlock()
		if cond() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// ... Controller ...

func (n *fleetNode) CreateTopics(_ context.Context, topics []controller.NewTopic, _ bool) []controller.TopicResult {
	var out []controller.TopicResult
	n.f.edit(func() {
		n.f.creations++
		n.f.asked = append(n.f.asked, topics...)
		for _, t := range topics {
			r := controller.TopicResult{Name: t.Name}
			switch {
			case t.Name == "bad name":
				r.Err = &controller.Error{Kind: controller.ErrInvalidTopic, Msg: "a space"}
			case n.f.img.Topics.At(t.Name) != nil:
				r.Err = controller.ErrTopicExists
			default:
				r.Partitions = max(2, t.Partitions)
				r.ID = n.f.topicLocked(t.Name, r.Partitions).ID
			}
			out = append(out, r)
		}
	})
	return out
}
func (n *fleetNode) DeleteTopics(context.Context, []controller.TopicKey) []controller.TopicResult {
	return nil
}
func (n *fleetNode) CreatePartitions(context.Context, []controller.NewPartitions, bool) []controller.TopicResult {
	return nil
}
func (n *fleetNode) ChangeUsers(_ context.Context, changes []auth.UserChange) []controller.SecurityResult {
	n.f.editImage(func(img *metadata.Image) { img.Users = img.Users.With([]byte("secret"), changes...) })
	return make([]controller.SecurityResult, len(changes))
}
func (n *fleetNode) ChangePassword(context.Context, auth.PasswordChange, bool) controller.SecurityResult {
	return controller.SecurityResult{}
}
func (n *fleetNode) CreateACLs(_ context.Context, acls []auth.ACL) []controller.SecurityResult {
	n.f.editImage(func(img *metadata.Image) { img.ACLs = img.ACLs.With(acls, nil) })
	return make([]controller.SecurityResult, len(acls))
}
func (n *fleetNode) DeleteACLs(_ context.Context, filters []auth.Filter) []controller.SecurityResult {
	out := make([]controller.SecurityResult, len(filters))
	n.f.editImage(func(img *metadata.Image) {
		for i, f := range filters {
			out[i].Deleted = img.ACLs.List(f)
			img.ACLs = img.ACLs.With(nil, out[i].Deleted)
		}
	})
	return out
}
func (n *fleetNode) ChangeQuotas(_ context.Context, entities [][]quota.Change, validateOnly bool) []controller.SecurityResult {
	if !validateOnly {
		n.f.editImage(func(img *metadata.Image) { img.Quotas = img.Quotas.With(slices.Concat(entities...)...) })
	}
	return make([]controller.SecurityResult, len(entities))
}
func (n *fleetNode) AlterConfigs(_ context.Context, changes []controller.ConfigChange, _ bool) []controller.ConfigResult {
	return make([]controller.ConfigResult, len(changes))
}
func (n *fleetNode) Reassign(context.Context, []controller.Reassignment, bool) []controller.ReassignResult {
	return nil
}
func (n *fleetNode) RemoveNode(context.Context, int32) error { return nil }
func (n *fleetNode) AllocateProducerIDs(_ context.Context, k int64) (int64, error) {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	if n.f.pidErr != nil {
		return 0, n.f.pidErr
	}
	first := n.f.nextPID
	n.f.nextPID += k
	return first, nil
}

// ... Forwarder ...

func (n *fleetNode) PeerVersion(int32) uint32 { return transport.ProtocolVersion }
func (n *fleetNode) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	if !n.Live(node) {
		return nil, transport.ErrPeerDown
	}
	n.f.mu.Lock()
	unknown := n.f.unasked == node && method == rpc.MethodReadable
	down := n.f.down > 0
	n.f.down = max(n.f.down-1, 0)
	n.f.mu.Unlock()
	if down {
		return nil, transport.ErrPeerDown
	}
	if unknown {
		return nil, &transport.RemoteError{}
	}
	answer, err := n.f.nodes[node].b.HandleCall(ctx, n.id, method, slices.Clone(body))
	if len(answer) > transport.MaxBodyBytes {
		return nil, &transport.RemoteError{Message: transport.ErrTooLarge.Error()}
	}
	return answer, err
}
func (n *fleetNode) Forward(node int32, method uint16, body []byte, done func([]byte, error)) {
	deliver := func() { n.f.nodes[node].b.HandleForward(n.id, method, slices.Clone(body), done) }
	n.f.mu.Lock()
	intercept := n.f.intercept
	n.f.mu.Unlock()
	switch {
	case intercept != nil && intercept(node, deliver, func(err error) { done(nil, err) }):
	case len(body) > transport.MaxBodyBytes:
		done(nil, errors.Join(transport.ErrNotSent, transport.ErrTooLarge))
	case !n.Live(node):
		done(nil, transport.ErrNotSent)
	default:
		deliver()
	}
}

// ... and Partitions.

func (n *fleetNode) Replica(raftGroup uint64) (request.Partition, bool) {
	ref := n.Image().Groups.At(raftGroup)
	if ref.Topic == nil {
		return nil, false
	}
	topic, i := ref.Topic.Name, ref.Partition.Index
	if n.hosted != nil && !n.hosted(topic, i) {
		return nil, false
	}
	p := n.f.part(topic, i)
	if p == nil {
		return nil, false
	}
	return &fakePart{n, p}, true
}
