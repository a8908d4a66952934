package conformance

import (
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// cluster is the cluster that the script talks to: three brokers with ids 1 to 3. Sequences are
// played on a single one.
type cluster struct {
	addrs map[int32]string
	conns map[int32]*conn
	// Ids and other values of this cluster, which the normalized answers replace by names.
	ids    map[[16]byte]string // topics
	topics map[string][16]byte
	// limited is the same cluster as a user with few permissions sees it, on another listener. It
	// is set for the script of permissions only.
	limited *cluster
	// token logs in on that listener by the mechanism PLAIN. Empty: the listener asks for no login.
	token string
	// brief shortens the wait for an answer.
	brief bool
	// For an outage: brokers a and b keep running, down is or will be stopped, and group is a
	// consumer group that down coordinated.
	a, b, down int32
	stopped    bool
	group      string
	waits      waits
}

// connect finds all brokers through one of them.
func connect(bootstrap string) (*cluster, error) { return connectAs(bootstrap, "", 3) }

// connectLimited is connect, and also connects to a SASL listener as the limited user. With a token
// it logs in as an administrator first, and creates that user.
func connectLimited(bootstrap, token, sasl string) (*cluster, error) {
	c, err := connectAs(bootstrap, token, 3)
	if err != nil {
		return nil, err
	}
	if token != "" {
		if err := c.addLimitedUser(); err != nil {
			return nil, err
		}
	}
	if c.limited, err = connectAs(sasl, "\x00"+limitedUser+"\x00"+limitedPassword, 3); err != nil {
		return nil, fmt.Errorf("as the limited user: %w", err)
	}
	c.limited.ids, c.limited.topics = c.ids, c.topics
	return c, nil
}

func connectAs(bootstrap, token string, brokers int) (*cluster, error) {
	c := &cluster{addrs: map[int32]string{}, conns: map[int32]*conn{}, ids: map[[16]byte]string{}, topics: map[string][16]byte{}, token: token}
	first, err := c.dial(bootstrap)
	if err != nil {
		return nil, err
	}
	defer first.nc.Close()
	end := time.Now().Add(patience)
	for len(c.addrs) != brokers {
		if time.Now().After(end) {
			return nil, fmt.Errorf("%d brokers, not %d", len(c.addrs), brokers)
		}
		req := kmsg.NewPtrMetadataRequest()
		req.Version, req.Topics = 9, []kmsg.MetadataRequestTopic{}
		resp, err := first.request(req)
		if err != nil {
			return nil, err
		}
		for _, b := range resp.(*kmsg.MetadataResponse).Brokers {
			c.addrs[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
		}
		pause()
	}
	return c, nil
}

// dial connects to a broker, and logs in if the listener asks for that.
func (c *cluster) dial(addr string) (*conn, error) {
	x, err := dial(addr)
	if err != nil || c.token == "" {
		return x, err
	}
	handshake, auth := kmsg.NewPtrSASLHandshakeRequest(), kmsg.NewPtrSASLAuthenticateRequest()
	handshake.Version, handshake.Mechanism, auth.SASLAuthBytes = 1, "PLAIN", []byte(c.token)
	if _, err := x.request(handshake); err != nil {
		return nil, err
	}
	resp, err := x.request(auth)
	if err != nil {
		return nil, err
	}
	return x, kerr.ErrorForCode(resp.(*kmsg.SASLAuthenticateResponse).ErrorCode)
}

func pause() { time.Sleep(20 * time.Millisecond) }

func (c *cluster) close() {
	for _, x := range c.conns {
		x.nc.Close()
	}
	if c.limited != nil {
		c.limited.close()
	}
}

// at sends a request to a broker. It opens a new connection if the last one was closed.
func (c *cluster) at(node int32, req kmsg.Request) (kmsg.Response, error) {
	if c.conns[node] == nil {
		x, err := c.dial(c.addrs[node])
		if err != nil {
			return nil, err
		}
		c.conns[node] = x
	}
	c.conns[node].patience = patience
	if c.brief {
		c.conns[node].patience = silence
	}
	resp, err := c.conns[node].request(req)
	if err != nil {
		c.conns[node].nc.Close()
		delete(c.conns, node)
	}
	return resp, err
}

// living returns the brokers that are running.
func (c *cluster) living() []int32 {
	if c.stopped {
		return []int32{min(c.a, c.b), max(c.a, c.b)}
	}
	return slices.Sorted(maps.Keys(c.addrs))
}

// must is at for requests that prepare a case. It panics on errors.
func (c *cluster) must(node int32, req kmsg.Request) kmsg.Response {
	resp, err := c.at(node, req)
	if err != nil {
		panic(fmt.Errorf("preparing: %s: %w", kmsg.NameForKey(req.Key()), err))
	}
	return resp
}

// topic creates a topic with a replica on every broker, and returns when every broker knows its
// leaders.
func (c *cluster) topic(name string, partitions int32, configs ...string) {
	req := creates(name, partitions, int16(len(c.addrs)))
	for i := 0; i < len(configs); i += 2 {
		withConfig(configs[i], &configs[i+1])(&req.Topics[0])
	}
	c.create(req)
}

// placed creates a topic with replicas on the given brokers, and returns when every running broker
// knows its leaders.
func (c *cluster) placed(name string, partitions ...[]int32) {
	req := creates(name, -1, -1)
	for i, nodes := range partitions {
		assigned(int32(i), nodes...)(&req.Topics[0])
	}
	c.create(req)
}

func (c *cluster) create(req *kmsg.CreateTopicsRequest) {
	req.Version, req.TimeoutMillis = 5, int32(patience/time.Millisecond)
	resp := c.must(c.controller(), req).(*kmsg.CreateTopicsResponse)
	t := &resp.Topics[0]
	if t.ErrorCode != 0 {
		panic(fmt.Errorf("preparing: creating %s: %w", t.Topic, kerr.ErrorForCode(t.ErrorCode)))
	}
	c.await(t.Topic, int(t.NumPartitions))
}

// until waits for a condition, up to a time limit. If it is not met, the comparison of the next
// answers fails.
func until(cond func() bool) {
	for end := time.Now().Add(patience); !cond() && time.Now().Before(end); pause() {
	}
}

// await waits until every running broker knows a leader for every partition of a topic, and all
// running replicas are in sync and know their leaders. It also stores the topic's id.
func (c *cluster) await(name string, partitions int) {
	end := time.Now().Add(patience)
	for _, node := range c.living() {
		for {
			t := c.describe(node, name)
			led := 0
			for _, p := range t.Partitions {
				if p.Leader > 0 && p.ErrorCode == 0 && len(p.ISR) == len(c.alive(p.Replicas)) {
					led++
				}
			}
			if t.ErrorCode == 0 && led == partitions {
				c.ids[t.TopicID], c.topics[name] = name, t.TopicID
				until(func() bool { return c.heard(node, &t) })
				break
			}
			if time.Now().After(end) {
				panic(fmt.Errorf("preparing: %s on broker %d: error %d, %d of %d partitions led", name, node, t.ErrorCode, led, partitions))
			}
			pause()
		}
	}
}

// heard reports whether a broker's replicas of a topic know the current leader epochs. Only then do
// they recognize a later epoch as unknown. Kafka also does that for a replica that it is still
// creating, but then the current epoch is unknown too.
func (c *cluster) heard(node int32, t *kmsg.MetadataResponseTopic) bool {
	for _, p := range t.Partitions {
		if !slices.Contains(p.Replicas, node) {
			continue
		}

		unknown := func(epoch int32) bool {
			req := epochEnds(*t.Topic, p.Partition, epoch, 0)
			req.SetVersion(3)
			resp := c.must(node, req).(*kmsg.OffsetForLeaderEpochResponse)
			return resp.Topics[0].Partitions[0].ErrorCode == kerr.UnknownLeaderEpoch.Code
		}
		if !unknown(math.MaxInt32) || unknown(p.LeaderEpoch) {
			return false
		}
	}
	return true
}

// alive returns those of the given brokers that are running.
func (c *cluster) alive(nodes []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(nodes), func(n int32) bool { return c.stopped && n == c.down })
}

func (c *cluster) describe(node int32, name string) kmsg.MetadataResponseTopic {
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.AllowAutoTopicCreation = 12, false
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	return c.must(node, req).(*kmsg.MetadataResponse).Topics[0]
}

// leader returns the leader of a partition, and its epoch.
func (c *cluster) leader(topic string, partition int32) (node, epoch int32) {
	end := time.Now().Add(patience)
	for {
		for _, p := range c.describe(c.living()[0], topic).Partitions {
			if p.Partition == partition && p.Leader > 0 {
				return p.Leader, p.LeaderEpoch
			}
		}
		if time.Now().After(end) {
			panic(fmt.Errorf("preparing: %s-%d has no leader", topic, partition))
		}
		pause()
	}
}

func (c *cluster) controller() int32 {
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.Topics = 9, []kmsg.MetadataRequestTopic{}
	first := c.living()[0]
	if id := c.must(first, req).(*kmsg.MetadataResponse).ControllerID; slices.Contains(c.living(), id) {
		return id
	}
	return first
}

// coordinator returns a group's coordinator. It waits until there is one that has loaded its
// groups.
func (c *cluster) coordinator(group string) int32 {
	end := time.Now().Add(patience)
	for {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version, req.CoordinatorKey = 3, group
		if r := c.must(c.living()[0], req).(*kmsg.FindCoordinatorResponse); r.ErrorCode == 0 &&
			slices.Contains(c.living(), r.NodeID) && c.coordinates(r.NodeID, group) {
			return r.NodeID
		}
		if time.Now().After(end) {
			panic(fmt.Errorf("preparing: no coordinator for group %s", group))
		}
		pause()
	}
}

// coordinates reports whether a broker coordinates a group.
func (c *cluster) coordinates(node int32, group string) bool {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Version, req.Groups = 0, []string{group}
	return c.must(node, req).(*kmsg.DescribeGroupsResponse).Groups[0].ErrorCode == 0
}
