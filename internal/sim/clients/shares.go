package clients

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// ShareLoad is a share group whose members consume the last permanent topic and the transactional
// topic, and an administrator of other share groups in the same partitions.
type ShareLoad struct {
	*checks.Shares
	w       *Load
	topics  []string
	ids     map[string][16]byte // topic ids by name
	running int                 // how many members are running
	stopped bool
}

// NewShareLoad starts the clients, with settings that r decides. Call it after StartClients.
func NewShareLoad(w *Load, r *rand.Rand) *ShareLoad {
	l := &ShareLoad{w: w, topics: []string{checks.TopicName(len(w.Workload.Topics) - 1)}, ids: map[string][16]byte{}, running: 2 + r.IntN(2)}
	parts := slices.DeleteFunc(slices.Clone(w.Partitions), func(p *checks.Partition) bool { return p.Topic != l.topics[0] })
	if w.Workload.Transactional > 0 {
		l.topics, parts = append(l.topics, checks.TransactionTopic), append(parts, w.Transactions.Partitions...)
	}
	l.Shares = checks.NewShares(w.Model, engine.Pick[int16](r, 2, 3, 5, 5), parts)
	w.NewClient(func(c *Client) {
		l.prepare(c)
		for i := range l.running {
			m := &shareMember{l: l, name: fmt.Sprint("worker", i), sessions: map[int32]*shareSession{}, leaders: map[*checks.Queue]int32{}}
			m.Client = w.NewClient(func(*Client) { m.run() })
			m.balanced = r.IntN(3) == 0
		}
		for i := 0; !w.Healed; i++ {
			l.administer(c, fmt.Sprint("idle", i))
		}
	})
	return l
}

// askCoordinator returns the answer of a coordinator, or nil if there is none.
func (c *Client) askCoordinator(k *coordinatorConn, req kmsg.Request) kmsg.Response {
	if k.Conn == nil || k.broken {
		if k.Conn = c.connectCoordinator(k.kind, k.key); k.Conn == nil {
			return nil
		}
	}
	resp, _ := k.Ask(req, nil)
	return resp
}

// prepare configures the group, and waits until the running nodes know the configs. The dead-letter
// topic may be created only after the first dead-letter record is due.
func (l *ShareLoad) prepare(c *Client) {
	w := l.w
	w.NewClient(func(c *Client) {
		for c.Sleep(c.Between(0, w.Workload.Chaos/2)); ; c.Sleep(100 * ms) {
			code, err := c.CreateWith(checks.DeadLetterTopic, 1, w.Workload.Replication, []string{config.DeadLetterEnable, "true"})
			if err == nil && (code == nil || code == kerr.TopicAlreadyExists) {
				return
			}
		}
	})
	c.configureGroup(checks.ShareGroup, [][2]string{
		{config.ShareOffsetReset, "earliest"}, {config.ShareIsolation, "read_committed"}, {config.ShareDeliveryLimit, fmt.Sprint(l.Limit)},
		{config.ShareMaxLocks, engine.Pick(c.Rand, "100", "2000")}, {config.ShareRedeliveryDelay, engine.Pick(c.Rand, "0", "0", "100")},
		{config.DeadLetterTopic, checks.DeadLetterTopic}, {config.DeadLetterCopy, engine.Pick(c.Rand, "true", "false")},
	})
	for _, name := range l.topics {
		for ; l.ids[name] == [16]byte{}; c.Sleep(20 * ms) {
			if t := c.describe(name); t != nil {
				l.ids[name] = t.TopicID
			}
		}
	}
	for slices.ContainsFunc(w.Members, func(n *engine.Node) bool {
		return n.Up() && n.Process.Core != nil && len(n.Image().GroupConfigs.At(checks.ShareGroup)) == 0
	}) {
		c.Sleep(20 * ms)
	}
}

// administer repeatedly sets the start offset of a share group without members, or deletes the group, and checks that
// the change lasts. It returns after a failed request, because that request could still take effect after a later one.
func (l *ShareLoad) administer(c *Client, group string) {
	k := &coordinatorConn{key: group}
	defer k.hangUp()
	for start := int64(-1); !l.w.Healed; {
		if c.Sleep(c.Between(100*ms, 500*ms)); start >= 0 && c.Rand.IntN(2) == 0 {
			start = -1
			resp, ok := c.askCoordinator(k, &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{group}}).(*kmsg.DeleteGroupsResponse)
			if !ok || resp.Groups[0].ErrorCode != 0 {
				return
			}
		} else {
			start = 1<<30 + c.Rand.Int64N(1000) // This is above any log start offset.
			resp, ok := c.askCoordinator(k, &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
				{Topic: l.topics[0], Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: start}}}}}).(*kmsg.AlterShareGroupOffsetsResponse)
			if !ok || resp.ErrorCode != 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
				return
			}
		}
		c.Sleep(c.Between(0, time.Second))
		k.hangUp()
		resp, ok := c.askCoordinator(k, &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{
			{GroupID: group, Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: l.topics[0],
				Partitions: []int32{0}}}}}}).(*kmsg.DescribeShareGroupOffsetsResponse)
		if !ok || resp.Groups[0].ErrorCode != 0 {
			continue
		}
		l.w.Counts["share offsets changed"]++
		if p := resp.Groups[0].Topics[0].Partitions[0]; p.ErrorCode == 0 && p.StartOffset != start {
			l.w.Fail("share group %s starts at %d, and was set to %d", group, p.StartOffset, start)
		}
	}
}

// Finish waits until the group has dealt with all records, its members have left, and the nodes
// have ended their sessions.
func (l *ShareLoad) Finish() {
	w, within := l.w, l.w.Bound(3*checks.WritableWithin)
	if w.Config.Store != nil {
		within *= 4 // While each small object is downloaded, a member waits at all other nodes in turn.
	}

	finished := func() bool { return l.Unfinished() == "" }
	if w.Config.Store != nil { // A long backlog in a large cluster takes longer still, so it gets a second period.
		w.Run(within, finished)
	}
	if !w.Run(within, finished) {
		w.Fail("the share group has not finished %v after healing: %s: %s", within, l.Unfinished(), w.Describe())
	}
	l.stopped = true
	hasSessions := func(n *engine.Node) bool {
		return n.Up() && n.Process.Registered && n.Process.Core.Broker().Shares().Sessions() > 0
	}
	if !w.Run(within, func() bool { return l.running == 0 && !slices.ContainsFunc(w.Members, hasSessions) }) {
		w.Fail("share sessions stay, with %d members left: %s", l.running, w.Describe())
	}
}

// configureGroup sets configs of a group, given by name and value.
func (c *Client) configureGroup(name string, configs [][2]string) {
	group := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name}
	for _, set := range configs {
		group.Configs = append(group.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: set[0], Value: &set[1]})
	}
	for done := false; !done; c.Sleep(50 * ms) {
		if k := c.AnyNode(); k != nil {
			resp, err := k.Ask(&kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{group}}, nil)
			done = err == nil && resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode == 0
			k.Close()
		}
	}
}
