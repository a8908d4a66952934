package diagnose

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Healthy reports whether a node is up, not degraded, and not avoided for its certificate. Only healthy nodes are
// queried directly, because any other node that leads nothing is omitted from client metadata.
func (n *Node) Healthy() bool { return n.Up && n.Degraded == nil && !n.unusable }

// unhealthy returns the nodes that are down or degraded.
func (o *Overview) unhealthy() []int32 {
	ids := o.ids(false)
	for _, s := range o.health.Degraded {
		ids = append(ids, s.Node)
	}
	return ids
}

// fromHealthyNode replaces a degraded node's response to describeCluster by that of a healthy one, if it
// can. The degraded node may not reach all others, or have stale metadata.
func fromHealthyNode(ctx context.Context, s *client.Cluster, resp *kmsg.DescribeClusterResponse) *kmsg.DescribeClusterResponse {
	h, _ := adminapi.Get[adminapi.Health](&resp.UnknownTags, adminapi.HealthTag)
	degraded := func(node int32) bool {
		return slices.ContainsFunc(h.Degraded, func(s adminapi.Degradation) bool { return s.Node == node })
	}
	if !degraded(h.Node) {
		return resp
	}
	for _, b := range resp.Brokers {
		if b.IsFenced || degraded(b.NodeID) {
			continue
		}
		if other, err := describeCluster().RequestWith(ctx, s.Client.Broker(int(b.NodeID))); err == nil && other.ErrorCode == 0 {
			return other
		}
	}
	return resp
}

// addHealth stores the node health from a response to describeCluster. o.nodes must already be filled in.
func (o *Overview) addHealth(resp *kmsg.DescribeClusterResponse) {
	h, _ := adminapi.Get[adminapi.Health](&resp.UnknownTags, adminapi.HealthTag) // Kafka sends none.
	o.health = h
	for _, s := range h.Degraded {
		// In single-endpoint mode, the only node in the response stands for all nodes.
		if n := o.node(s.Node); n != nil && len(o.nodes) > 1 {
			n.Degraded = &s
			n.Up = true // It may seem down only because its connection to the responding node is broken.
		}
	}
}

// degradedAdvice says where to look for each cause.
var degradedAdvice = map[string]string{
	"processor": "Check the CPU limit of its container, and what else runs on its machine.",
	"disk":      "Check whether its volume is throttled or failing, and what else uses it.",
	"network":   "Check its network for packet loss and MTU mismatches.",
	"link":      "Check routes, firewalls and the MTU between the two.",
}

func (o *Overview) checkDegraded(j *checker) {
	for _, s := range o.health.Degraded {
		why := fmt.Sprintf("its %s is slow, with a latency of %d ms where the others have %d ms", s.Cause, s.DelayMillis, s.OthersMillis)
		if s.Peer != nil {
			why = fmt.Sprintf("the link between nodes %d and %d is broken", min(s.Node, *s.Peer), max(s.Node, *s.Peer))
		}
		if s.ProbationMillis > 0 {
			left := (time.Duration(s.ProbationMillis) * time.Millisecond).Round(time.Second)
			j.note(suggestion{advice: fmt.Sprintf("If it stays healthy, its leaderships begin to return in %v.", left), step: ShowNodes},
				"node %d is recovering from trouble with its %s", s.Node, s.Cause)
			continue
		}
		advice := fmt.Sprintf("%s Node %d leads only what the others can't, until it has recovered. If you stop "+
			"another node meanwhile, clients depend on it again.",
			degradedAdvice[s.Cause], s.Node)
		j.bad(suggestion{advice: advice, step: ShowNodes}, "node %d is degraded: %s", s.Node, why)
	}
}

func checkPartitioned(j *checker, n *Node) {
	advice := "Check routes, firewalls, the MTU and the certificates on its peer port (--raft-addr), and look at its log."
	j.bad(suggestion{advice: advice, step: ShowNodes}, "node %d (%s) is running, but is network-partitioned from the other nodes", n.ID, n.Address)
}

// directWait is how long a node that seems to be down may take to answer.
const directWait = 2 * time.Second

// Status is like ReadOverview, but also contacts nodes that appear to be down at their own addresses. If one
// responds, either it or the node that described the cluster is network-partitioned. The result is the
// view of the larger side. Status also checks the share groups.
func Status(ctx context.Context, s *client.Cluster) (*Overview, error) {
	first := &Overview{}
	if err := ListNodes(ctx, s, first); err != nil {
		return nil, err
	}
	running := first.ids(true)
	through := s
	most := len(running)
	for _, w := range askDownNodes(ctx, s, first) {
		defer w.cluster.Client.Close()
		running = append(running, w.node)
		if w.sees > most {
			through = w.cluster
			most = w.sees
		}
	}
	o, err := ReadOverview(ctx, through)
	if err != nil {
		return nil, err
	}
	for _, n := range o.nodes {
		// If one node supplied both views, a node that was up in the first has just stopped, and is not partitioned.
		wasUp := through == s && slices.Contains(first.ids(true), n.ID)
		n.CutOff = !n.Up && !wasUp && slices.Contains(running, n.ID)
	}
	if !o.headless {
		o.queues = checkQueues(ctx, through)
		CheckClients(ctx, through, o)
	}
	return o, nil
}

// witness is a node that was reported as down, but has responded at its own address.
type witness struct {
	node    int32
	sees    int             // how many nodes the witness sees as up
	cluster *client.Cluster // connected through the witness; the caller closes its client
}

func askDownNodes(ctx context.Context, s *client.Cluster, o *Overview) []*witness {
	ctx, cancel := context.WithTimeout(ctx, directWait)
	defer cancel()
	found := make([]*witness, len(o.nodes))
	var all sync.WaitGroup
	for i, n := range o.nodes {
		if !n.Up {
			all.Go(func() { found[i] = askDirectly(ctx, s, o.cluster, n) })
		}
	}
	all.Wait()
	return slices.DeleteFunc(found, func(w *witness) bool { return w == nil })
}

// askDirectly returns nil unless that very node of the cluster answers at its address.
func askDirectly(ctx context.Context, s *client.Cluster, cluster string, n *Node) *witness {
	cl, err := kgo.NewClient(append(slices.Clone(s.Client.Opts()), kgo.SeedBrokers(n.Address))...)
	if err != nil {
		return nil
	}
	var h adminapi.Health
	resp, err := describeCluster().RequestWith(ctx, cl.SeedBrokers()[0])
	if err == nil {
		h, err = adminapi.Get[adminapi.Health](&resp.UnknownTags, adminapi.HealthTag)
	}
	if err != nil || resp.ClusterID != cluster || h.Node != n.ID {
		cl.Close()
		return nil
	}
	through := *s
	through.Client = cl
	through.Admin = kadm.NewClient(cl)
	up := slices.DeleteFunc(resp.Brokers, func(b kmsg.DescribeClusterResponseBroker) bool { return b.IsFenced })
	return &witness{node: n.ID, sees: len(up), cluster: &through}
}
