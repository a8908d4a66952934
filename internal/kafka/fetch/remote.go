package fetch

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// remoteFetch fetches the partitions for which this node does not answer, in proxy mode. It asks their
// leaders, each node with one request.
//
// When memory is short, it is given to the first partition in the request that has records, not to the node that
// responds first. Clients and fetch sessions move the partitions that got no records to the front, so no partition
// starves.
type remoteFetch struct {
	op    *fetchOp
	nodes []int32         // the keys of parts, in the order of their first partitions
	parts map[int32][]int // node -> indices of op.reads, ascending and never empty
}

// add assigns op.reads[i] to a node.
func (rf *remoteFetch) add(node int32, i int) {
	if rf.parts == nil {
		rf.parts = map[int32][]int{}
	}
	if rf.parts[node] == nil {
		rf.nodes = append(rf.nodes, node)
	}
	rf.parts[node] = append(rf.parts[node], i)
}

// collect asks nodes for the records that they have, and waits for their responses.
func (rf *remoteFetch) collect(ctx context.Context, nodes []int32) {
	calls := rf.longPoll(ctx, nodes, 0, 0)
	defer calls.end()

	for pending := len(nodes); pending > 0; pending-- {
		clock.Select(rf.op.env.Clock, calls.arrived) // Each call ends with ctx, or after its grace.
		rf.takeArrived(calls, pending > 1)
	}
}

// collectDropped asks those nodes again whose records the fetch has dropped in order to wait.
func (rf *remoteFetch) collectDropped(ctx context.Context) {
	dropped := func(i int) bool {
		r := &rf.op.reads[i]
		return r.result.Available > 0 && r.lacksMemory == 0
	}

	var nodes []int32
	for _, node := range rf.nodes {
		if slices.ContainsFunc(rf.parts[node], dropped) {
			nodes = append(nodes, node)
		}
	}
	if len(nodes) > 0 {
		rf.collect(ctx, nodes)
	}
}

// peerAnswer is the answer of a node to a long poll.
type peerAnswer struct {
	node int32
	resp *kmsg.FetchResponse
	err  error
}

// peerCalls are long polls to other nodes.
type peerCalls struct {
	// arrived receives once for each answer, and the fetch must then call takeArrived. It exists beside answers because
	// clock.Select takes no other type of channel.
	arrived chan struct{}
	answers chan peerAnswer

	group   clock.Group
	cancels []context.CancelFunc
}

// end cancels the polls that are left, and waits until they have ended.
func (c *peerCalls) end() {
	for _, cancel := range c.cancels {
		cancel()
	}
	c.group.Wait()
}

// longPoll sends a long poll to each node. The caller must end the calls.
func (rf *remoteFetch) longPoll(ctx context.Context, nodes []int32, wait time.Duration, minBytes int) *peerCalls {
	clk := rf.op.env.Clock
	calls := &peerCalls{
		arrived: make(chan struct{}, len(nodes)),
		answers: make(chan peerAnswer, len(nodes)),
		group:   clock.Group{Clock: clk},
	}

	for _, node := range nodes {
		limit := rf.op.engine.sizes.limit(node, clk.Now())
		req, permit := rf.request(node, wait, minBytes, limit.bytes)
		ctx, cancel := clock.WithTimeout(ctx, clk, wait+limit.grace)
		calls.cancels = append(calls.cancels, cancel)

		calls.group.Go(func() {
			resp, err := rf.ask(ctx, permit, node, req, limit.grace)
			calls.answers <- peerAnswer{node, resp, err}
			calls.arrived <- struct{}{}
		})
	}
	return calls
}

// takeArrived stores the next response that has arrived in op.reads. waitsOn says that the fetch will wait for further nodes.
func (rf *remoteFetch) takeArrived(calls *peerCalls, waitsOn bool) {
	a := <-calls.answers
	rf.take(a.node, a.resp, a.err)
	rf.op.holdRemote(waitsOn)
}
