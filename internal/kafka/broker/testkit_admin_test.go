package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/health"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// adminCluster is a cluster of the nodes 1 to 3, as node 1 sees it, with its controller. Both are
// in memory, and check strictly what they are asked.
type adminCluster struct {
	mu      sync.Mutex
	changed *sync.Cond
	img     *metadata.Image
	indexes map[int32]uint64 // of other nodes; those that are missing have this node's
	dead    map[int32]bool
	leaders map[uint64]int32 // those that are missing have none
	static  map[string]string
	reg     prometheus.Registerer // may be nil
	// lead gives new topics leaders at once.
	lead bool

	creates  [][]controller.NewTopic
	deletes  [][]controller.TopicKey
	grows    [][]controller.NewPartitions
	alters   [][]controller.ConfigChange
	validate []bool
	fail     error // of every item
	short    bool  // leave out the last result
	parts    map[string]*adminPartition
}

func newAdminCluster() *adminCluster {
	c := &adminCluster{
		lead: true, indexes: map[int32]uint64{}, dead: map[int32]bool{},
		leaders: map[uint64]int32{metadata.MetadataGroup: 2}, parts: map[string]*adminPartition{},
	}
	c.changed = sync.NewCond(&c.mu)
	c.img = &metadata.Image{
		ClusterID: "cluster-id-of-22-chars", Index: 10, Nodes: map[int32]*metadata.Node{},
		BrokerConfigs: map[int32]map[string]string{}, NextGroup: 2,
	}
	for id := int32(1); id <= 3; id++ {
		c.img.Nodes[id] = &metadata.Node{ID: id, KafkaHost: fmt.Sprintf("host%d", id), KafkaPort: 9090 + id}
	}
	c.img.Nodes[2].Rack = "r2"
	return c
}

func (c *adminCluster) broker(t *testing.T) *Broker {
	t.Helper()
	b, err := New(Config{
		Partitions: c, Controller: c, Cluster: c, Forwarder: c, RequestTimeout: time.Minute,
		Logger: slog.New(slog.DiscardHandler), Registerer: c.reg,
	})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// edit publishes a new image.
func (c *adminCluster) edit(f func(img *metadata.Image)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.editLocked(f)
}

func (c *adminCluster) editLocked(f func(img *metadata.Image)) uint64 {
	next := *c.img
	next.BrokerConfigs = maps.Clone(next.BrokerConfigs)
	next.Index++
	f(&next)
	c.img = &next
	c.changed.Broadcast()
	return next.Index
}

func (c *adminCluster) addTopic(img *metadata.Image, name string, parts int32, replicas ...int32) *metadata.Topic {
	t := &metadata.Topic{Name: name, ID: uuids.Derive(uuid.Nil(), []byte(name)), Configs: map[string]string{}}
	for i := range parts {
		p := &metadata.Partition{Index: i, Group: img.NextGroup}
		img.NextGroup++
		for _, n := range replicas {
			p.Replicas = append(p.Replicas, metadata.Replica{ID: uint64(n), Node: n})
		}
		if c.lead {
			c.leaders[p.Group] = replicas[0]
		}
		t.Partitions = append(t.Partitions, p)
	}
	metadatatest.Put(img, t)
	return t
}

// setSessionTimeout sets a config of consumer groups.
func setSessionTimeout(img *metadata.Image, groups ...string) {
	configs := img.GroupConfigs.Edit()
	for _, g := range groups {
		configs.Put(g, map[string]string{"consumer.session.timeout.ms": "50000"})
	}
	img.GroupConfigs = configs.Map()
}

func (c *adminCluster) NodeID() int32 { return 1 }

func (c *adminCluster) Image() *metadata.Image {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.img
}

func (c *adminCluster) ImageIndex(node int32) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i, ok := c.indexes[node]; ok {
		return i
	}
	return c.img.Index
}

func (c *adminCluster) Leader(raftGroup uint64) (int32, int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n, ok := c.leaders[raftGroup]; ok {
		return n, 5
	}
	return -1, -1
}

func (c *adminCluster) Lags(uint64, int32) bool { return false }

func (c *adminCluster) Health() *health.Status { return allHealthy }
func (c *adminCluster) LeadsAny(int32) bool    { return true }
func (c *adminCluster) Live(node int32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.dead[node]
}

func (c *adminCluster) StaticConfigs() map[string]string { return c.static }

func (c *adminCluster) Await(ctx context.Context, cond func() bool) error {
	stop := context.AfterFunc(ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.changed.Broadcast()
	})
	defer stop()
	for !cond() {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		c.mu.Lock()
		// The timer finds a change that happened between cond and this line. It takes the lock,
		// which is held until Wait has begun, because an earlier broadcast would be lost and the
		// wait would never end.
		timer := time.AfterFunc(5*time.Millisecond, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.changed.Broadcast()
		})
		c.changed.Wait()
		timer.Stop()
		c.mu.Unlock()
	}
	return nil
}

func (c *adminCluster) Replica(raftGroup uint64) (request.Partition, bool) {
	for _, t := range c.Image().Topics.All() {
		for _, p := range t.Partitions {
			if p.Group == raftGroup {
				part, ok := c.parts[fmt.Sprintf("%s/%d", t.Name, p.Index)]
				return part, ok
			}
		}
	}
	return nil, false
}

func (c *adminCluster) PeerVersion(int32) uint32 { return 0 }

func (c *adminCluster) Call(context.Context, int32, uint16, []byte) ([]byte, error) {
	return nil, errors.New("no admin request calls another node here")
}

func (c *adminCluster) Forward(_ int32, _ uint16, _ []byte, done func([]byte, error)) {
	done(nil, errors.New("no admin request forwards here"))
}

func (c *adminCluster) CreateTopics(_ context.Context, topics []controller.NewTopic, validateOnly bool) []controller.TopicResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.creates, c.validate = append(c.creates, topics), append(c.validate, validateOnly)
	out := make([]controller.TopicResult, len(topics))
	var index uint64
	for i, nt := range topics {
		out[i] = controller.TopicResult{Name: nt.Name, Partitions: max(nt.Partitions, 1), ReplicationFactor: 3, Err: c.fail}
		if _, ok := c.img.Topics.Get(nt.Name); ok {
			out[i].Err = &controller.Error{Kind: controller.ErrTopicExists, Msg: "Topic '" + nt.Name + "' already exists."}
		}
		if err := config.ValidateTopic(nt.Configs, config.Layers{}); err != nil {
			out[i].Err = &controller.Error{Kind: controller.ErrInvalidConfig, Msg: err.Error()}
		}
		if out[i].Err != nil || validateOnly {
			continue
		}
		index = c.editLocked(func(img *metadata.Image) {
			t := c.addTopic(img, nt.Name, out[i].Partitions, 1, 2, 3)
			t.Configs = nt.Configs
			out[i].ID = t.ID
		})
	}
	for i := range out {
		out[i].Index = index
	}
	return c.cut(out)
}

func (c *adminCluster) cut(out []controller.TopicResult) []controller.TopicResult {
	if c.short {
		return out[:len(out)-1]
	}
	return out
}

func (c *adminCluster) DeleteTopics(_ context.Context, keys []controller.TopicKey) []controller.TopicResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deletes = append(c.deletes, keys)
	out := make([]controller.TopicResult, len(keys))
	for i, k := range keys {
		t := c.img.Topics.At(k.Name)
		kind := controller.ErrUnknownTopic
		if k.ID != uuid.Nil() {
			t, kind = c.img.TopicsByID.At(k.ID), controller.ErrUnknownTopicID
		}
		if t == nil {
			out[i].Err = &controller.Error{Kind: kind, Msg: "unknown"}
			continue
		}
		index := c.editLocked(func(img *metadata.Image) { metadatatest.Delete(img, t.Name) })
		out[i] = controller.TopicResult{Name: t.Name, ID: t.ID, Index: index, Err: c.fail}
	}
	return c.cut(out)
}

func (c *adminCluster) CreatePartitions(_ context.Context, topics []controller.NewPartitions, validateOnly bool) []controller.TopicResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.grows, c.validate = append(c.grows, topics), append(c.validate, validateOnly)
	out := make([]controller.TopicResult, len(topics))
	for i, np := range topics {
		t := c.img.Topics.At(np.Name)
		switch {
		case t == nil:
			out[i].Err = &controller.Error{Kind: controller.ErrUnknownTopic, Msg: "unknown"}
		case int(np.Count) <= len(t.Partitions):
			out[i].Err = &controller.Error{Kind: controller.ErrInvalidPartitions, Msg: "not more than there are"}
		case !validateOnly:
			out[i].Index = c.editLocked(func(img *metadata.Image) { c.addTopic(img, np.Name, np.Count, 1, 2, 3) })
		}
	}
	return c.cut(out)
}

func (c *adminCluster) AlterConfigs(_ context.Context, changes []controller.ConfigChange, validateOnly bool) []controller.ConfigResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.alters, c.validate = append(c.alters, changes), append(c.validate, validateOnly)
	out := make([]controller.ConfigResult, len(changes))
	for i, ch := range changes {
		out[i] = controller.ConfigResult{Resource: ch.Resource, Err: c.fail}
		t := c.img.Topics.At(ch.Resource.Name)
		if ch.Resource.Type != controller.ResourceTopic || c.fail != nil || validateOnly {
			continue
		}
		if t == nil {
			out[i].Err = &controller.Error{Kind: controller.ErrUnknownTopic, Msg: "unknown"}
			continue
		}
		base := t.Configs
		if ch.Replace {
			base = nil
		}
		set, err := config.AlterTopic(base, ch.Ops, config.Layers{})
		out[i].Err = err
		out[i].Index = c.editLocked(func(img *metadata.Image) {
			next := *t
			next.Configs = set
			metadatatest.Put(img, &next)
		})
	}
	return out
}

func (c *adminCluster) Read(context.Context) (*metadata.Image, error) { return c.Image(), nil }
func (c *adminCluster) AllocateProducerIDs(context.Context, int64) (int64, error) {
	return 0, errors.New("no admin request takes producer ids")
}

// adminPartition is a partition of which only DeleteRecords and the producers are used.
type adminPartition struct {
	request.Partition
	leader bool
	hang   bool
	now    bool // answer before DeleteRecords returns
	asked  []int64
	err    error

	producers int // 0 means one
	unopened  bool
}

func (p *adminPartition) Status() multiraft.Status {
	return multiraft.Status{IsLeader: p.leader, Ready: p.leader}
}

func (p *adminPartition) DeleteRecords(offset int64, done func(int64, error)) {
	p.asked = append(p.asked, offset)
	if p.hang {
		return
	}
	if p.now {
		done(max(offset, 7), p.err)
		return
	}
	go done(max(offset, 7), p.err) // done may be called from any goroutine
}

// callAdmin encodes and decodes a request in a version, and does the same with the response.
func callAdmin[R kmsg.Response](t *testing.T, b *Broker, version int16, req kmsg.Request, mode ...request.ListenerConfig) R {
	t.Helper()
	a := lookupAPI(req.Key(), version)
	if a == nil {
		t.Fatalf("key %d version %d is not served", req.Key(), version)
	}
	req.SetVersion(version)
	in := kmsg.RequestForKey(req.Key())
	in.SetVersion(version)
	if err := in.ReadFrom(req.AppendTo(nil)); err != nil {
		t.Fatalf("request key %d v%d: %v", req.Key(), version, err)
	}
	rc := &request.Context{Key: req.Key(), Version: version}
	if len(mode) > 0 {
		rc.Mode = mode[0]
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	resp, err := a.handle(b, ctx, rc, in)
	if err != nil || resp == nil {
		t.Fatalf("key %d v%d: %v %v", req.Key(), version, resp, err)
	}
	if resp.GetVersion() != version {
		t.Fatalf("key %d: answered in v%d, asked in v%d", req.Key(), resp.GetVersion(), version)
	}
	out := req.ResponseKind()
	out.SetVersion(version)
	if err := out.ReadFrom(resp.AppendTo(nil)); err != nil {
		t.Fatalf("response key %d v%d: %v", req.Key(), version, err)
	}
	return out.(R)
}

// everyVersion runs f for every version of an API.
func everyVersion(t *testing.T, key int16, f func(t *testing.T, v int16)) {
	t.Helper()
	a := apis[key]
	if a == nil {
		t.Fatalf("key %d is not served", key)
	}
	for v := a.min; v <= a.max; v++ {
		t.Run(fmt.Sprintf("v%d", v), func(t *testing.T) { f(t, v) })
	}
}

// Read implements Controller. Afterwards the node has the present image.
func (n *fleetNode) Read(context.Context) (*metadata.Image, error) {
	n.keep(nil)
	return n.Image(), nil
}
