package sim

import (
	"fmt"
	"sort"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// BeginMove asks for a partition to be moved to other nodes, or without nodes for its move to be
// cancelled. It waits for the answer, and not for the move.
func (s *Script) BeginMove(topic string, nodes ...int32) (string, error) {
	req := moveRequest(topic, 0, nodes)
	return s.client(func(c *clients.Client) string {
		k := s.anybody(c)
		defer k.Close()
		resp, err := k.Ask(req, nil)
		if err != nil {
			return err.Error()
		}
		r := resp.(*kmsg.AlterPartitionAssignmentsResponse)
		if code := kerr.TypedErrorForCode(r.ErrorCode); code != nil {
			return code.Message
		}
		if code := kerr.TypedErrorForCode(r.Topics[0].Partitions[0].ErrorCode); code != nil {
			return code.Message
		}
		return "accepted"
	})
}

// moveRequest returns a request to move a partition to other nodes, or without nodes to cancel its
// move.
func moveRequest(topic string, partition int32, nodes []int32) *kmsg.AlterPartitionAssignmentsRequest {
	p := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
	p.Partition, p.Replicas = partition, nodes
	t := kmsg.NewAlterPartitionAssignmentsRequestTopic()
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.TimeoutMillis, req.Topics = int32(clients.RequestTimeout/time.Millisecond), append(req.Topics, t)
	return req
}

// anybody connects to a node that runs and is not paused.
func (s *Script) anybody(c *clients.Client) (k *clients.Conn) {
	for k == nil {
		for _, n := range s.w.Members {
			if k == nil && n.Up() && !n.Process.Paused {
				k = c.Dial(n.ID)
			}
		}
		c.Sleep(10 * ms)
	}
	return k
}

// Reassign moves a partition to other nodes, and waits until the move is over.
func (s *Script) Reassign(topic string, nodes ...int32) (string, error) {
	answer, err := s.BeginMove(topic, nodes...)
	if err != nil || answer != "accepted" {
		return answer, err
	}
	return answer, s.Moved(topic, nodes...)
}

// Moved waits until all nodes know that a partition is on these nodes, and that no move is under
// way.
func (s *Script) Moved(topic string, nodes ...int32) error {
	sort.Slice(nodes, func(i, j int) bool { return nodes[i] < nodes[j] })
	return s.until("the move", func() bool {
		for _, n := range s.w.Members {
			if !n.Up() || n.Process.Core == nil {
				continue
			}
			p := n.Image().Topics.At(topic).Partitions[0]
			if p.Change != nil || fmt.Sprint(checks.NodesOf(p)) != fmt.Sprint(nodes) {
				return false
			}
		}
		return true
	})
}

// Replicas describes where a partition is, and its move, as a node knows it.
func (s *Script) Replicas(node int32, topic string) (string, error) {
	n := s.w.Nodes[node-1]
	if !n.Up() || n.Process.Core == nil || n.Image().Topics.At(topic) == nil {
		return "", fmt.Errorf("node %d does not run, or knows no topic %s", node, topic)
	}
	p := n.Image().Topics.At(topic).Partitions[0]
	out := fmt.Sprintf("on nodes %v", checks.NodesOf(p))
	if p.Change != nil {
		adding, removing := p.Moves()
		out += fmt.Sprintf(", adding %v, removing %v", adding, removing)
	}
	return out, nil
}

// Throttle limits what replicas of a topic that catch up are sent and receive, in bytes a second
// for each node. A rate below 0 removes the limit. If side is leader or follower, only what is sent
// or what is received is limited. It waits until every node knows the limit, except for paused
// ones.
func (s *Script) Throttle(topic, side string, rate int64) error {
	var among [2]string
	for i, of := range checks.Sides {
		if rate >= 0 && (side == "" || side == of) {
			among[i] = "*"
		}
	}
	if rate < 0 {
		s.w.Throttles.Check()
	}
	known := func() bool {
		for _, n := range s.w.Members {
			if n.Up() && n.Process.Core != nil && !n.Process.Paused && !throttledTo(n, topic, among, rate) {
				return false
			}
		}
		return true
	}
	_, err := s.client(func(c *clients.Client) string {
		for !known() {
			// Without an answer from a paused node this returns after a timeout, or when all nodes
			// show the change.
			_ = c.SetThrottle(s.anybody(c), rate, among, []string{topic})
			c.Sleep(100 * ms)
		}
		return ""
	})
	return err
}

// throttledTo returns whether a node knows a throttle.
func throttledTo(n *engine.Node, topic string, among [2]string, rate int64) bool {
	for i, side := range checks.Sides {
		name := side + ".replication.throttled."
		v, ok := n.Image().BrokerConfigs[n.ID][name+"rate"]
		if ok != (rate >= 0) || ok && v != strconv.FormatInt(rate, 10) || n.Image().Topics.At(topic).Configs[name+"replicas"] != among[i] {
			return false
		}
	}
	return true
}
