package fetch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// Consumers can fetch from the nearest replica (KIP-392):
//
//  1. A consumer names its rack in each fetch.
//  2. With Kafka's rack-aware replica selector (Config.RackAware), a leader in another rack answers
//     with a follower in the consumer's rack.
//  3. The consumer fetches from that follower until its node fails or refuses. Then it asks the
//     leader again.
//
// Before step 2 the leader asks the follower whether it can serve consumers: its replica must be intact, know the
// leader, and have everything committed that the leader has. So no consumer is sent to a replica that is corrupt or
// behind.
//
// A follower agrees only if it would serve the consumer. Otherwise the consumer would go back and
// forth between the two nodes without records.
//
// A refusal is remembered for refusalLife. An agreement is not remembered, because a consumer that
// was sent away comes back only if something is wrong.

const (
	// catchUpTimeout is how long a follower may take to reach the leader's high watermark, and
	// readableTimeout how long the leader waits for the answer. They allow for a follower that
	// learns of commits only at the leader's next tick, by default within 100 ms.
	catchUpTimeout  = 200 * time.Millisecond
	readableTimeout = 2 * catchUpTimeout
	// refusalLife is how long a follower that refused is not asked again.
	refusalLife = 5 * time.Second
)

// refusals remembers which followers can't serve consumers.
type refusals struct {
	mu     sync.Mutex
	expiry map[refusalKey]time.Time // when each refusal expires
}

type refusalKey struct {
	node      int32
	raftGroup uint64
}

// maxRefusals bounds the map. When it is full all refusals are forgotten, and followers are asked
// again.
const maxRefusals = 100_000

func (f *refusals) has(k refusalKey, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	until, ok := f.expiry[k]
	return ok && now.Before(until)
}

func (f *refusals) add(k refusalKey, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.expiry == nil || len(f.expiry) >= maxRefusals {
		f.expiry = map[refusalKey]time.Time{}
	}
	f.expiry[k] = now.Add(refusalLife)
}

// findNearest finds for each partition that this node leads the follower that the client should
// read from.
func (op *fetchOp) findNearest(ctx context.Context) {
	inOtherRack := op.req.Rack != "" && op.locality != sameRack
	redirectable := !op.rc.Mode.ProxyMode && !op.rc.FromPeer
	if !op.engine.cfg.RackAware || !inOtherRack || !redirectable {
		return
	}

	img := op.env.Cluster.Image()
	now := op.env.Clock.Now()
	var nodes []int32          // the keys of asked, in a deterministic order
	asked := map[int32][]int{} // node -> indices of op.reads
	for i := range op.reads {
		r := &op.reads[i]
		if r.local == nil {
			continue
		}

		highWatermark := r.local.HighWatermark()
		outOfRange := r.part.offset < r.local.LogStart() || r.part.offset > highWatermark
		if outOfRange {
			continue // This node answers with the error.
		}

		node := op.engine.nearReplica(img, r, op.rc.Mode, op.req.Rack, now)
		if !proxy.IsNode(node) || len(asked[node]) >= proxy.MaxReadable {
			continue
		}
		if asked[node] == nil {
			nodes = append(nodes, node)
		}
		asked[node] = append(asked[node], i)
	}
	if len(nodes) == 0 {
		return
	}

	ctx, cancel := clock.WithTimeout(ctx, op.env.Clock, readableTimeout)
	defer cancel()
	calls := clock.Group{Clock: op.env.Clock}
	for _, node := range nodes {
		calls.Go(func() { op.askReadable(ctx, node, asked[node]) })
	}
	calls.Wait()
}

// nearReplica returns a node in the rack with a replica of a partition that this node leads, proxy.NoNode if
// there is none to ask. The node must have the client's listener.
func (e *Engine) nearReplica(img *metadata.Image, r *fetchRead, mode request.ListenerConfig, rack string, now time.Time) int32 {
	if leader, _ := e.env.Cluster.Leader(r.raftGroup); leader != e.env.Cluster.NodeID() || r.topic == nil {
		return proxy.NoNode
	}

	p := r.topic.Partitions[r.part.Index]
	adding, removing := p.Moves()
	near := slices.DeleteFunc(p.Nodes(), func(id int32) bool {
		n := img.Nodes[id]
		_, reachable := mode.Endpoint(n)
		if !reachable || n.Rack != rack || !request.Healthy(e.env.Cluster, id) || e.env.Unusable(id, mode) {
			return true
		}

		reassigned := slices.Contains(adding, id) || slices.Contains(removing, id)
		return reassigned || e.refusals.has(refusalKey{id, r.raftGroup}, now)
	})
	if len(near) == 0 {
		return proxy.NoNode
	}
	return near[r.raftGroup%uint64(len(near))] // spreads the partitions over the rack's nodes
}

// askReadable asks a node whether it can serve these partitions. It makes the node the preferred read replica of each
// partition that the node can serve, and remembers a refusal for the others.
func (op *fetchOp) askReadable(ctx context.Context, node int32, reads []int) {
	replicas := make([]proxy.Readable, len(reads))
	for i, at := range reads {
		r := &op.reads[at]
		replicas[i] = proxy.Readable{RaftGroup: r.raftGroup, HighWatermark: r.local.HighWatermark()}
	}

	logStarts, err := proxy.AskReadable(ctx, op.env.Forwarder, node, replicas)
	if err != nil {
		op.env.Logger.Debug("consumers are not sent to a node in their rack", "node", node, "error", err)
	}

	for i, at := range reads {
		r := &op.reads[at]
		agreed := err == nil && logStarts[i] >= 0
		if agreed && logStarts[i] <= r.part.offset {
			r.preferred = node
		} else {
			op.engine.refusals.add(refusalKey{node, r.raftGroup}, op.env.Clock.Now())
		}
	}
}

// redirectToLeader returns the leader's node id, for use as the preferred read replica, if this node rejects the fetch
// of a consumer in its own rack. Otherwise it returns proxy.NoNode. It is needed because franz-go before 1.22.4
// otherwise leaves a follower only when it learns of a later leader epoch. In Kafka the removal of a replica begins a
// new epoch, but here an epoch is a Raft term.
//
// franz-go and librdkafka ignore the error of an answer that names a replica, and do not ask for
// metadata. So redirectToLeader never returns this node, and requires the client to name the leader's
// epoch.
func (op *fetchOp) redirectToLeader(r *fetchRead) int32 {
	if op.locality != sameRack {
		return proxy.NoNode
	}

	corrupt := r.err == kerr.KafkaStorageError && r.local != nil && !canServe(r.local)
	if r.err != kerr.NotLeaderForPartition && !corrupt {
		return proxy.NoNode
	}

	leader := op.env.OtherLeader(op.env.Cluster.Image(), op.rc.Mode, r.raftGroup)
	if r.part.currentEpoch != leader.Epoch {
		return proxy.NoNode
	}
	return leader.Node
}

// AnswerReadable handles a leader's proxy.AskReadable call, which asks whether this node's followers can serve
// consumers. The response has the log start offset of each replica, or -1 if the replica can't serve them.
func (e *Engine) AnswerReadable(ctx context.Context, body []byte) ([]byte, error) {
	replicas, err := proxy.DecodeReadable(body)
	if err != nil {
		return nil, err
	}

	if e.env.Guard.Outdated() {
		if err := e.env.Guard.AwaitCurrent(ctx); err != nil {
			return nil, err
		}
	}

	// All replicas share one timeout to catch up.
	waiter := partition.NewWaiter()
	var watch partition.Watch
	defer watch.Stop()
	expired, stop := clock.After(e.env.Clock, catchUpTimeout)
	defer stop()
	timedOut := false

	logStarts := make([]int64, len(replicas))
	for i, want := range replicas {
		logStarts[i] = noOffset
		p, ok := e.env.Partitions.Replica(want.RaftGroup)
		if !ok || !keepsUp(e.env.Cluster, want.RaftGroup) {
			continue
		}

		for !timedOut {
			version := p.Watchers().Version()
			if !canServe(p) || p.HighWatermark() >= want.HighWatermark {
				break
			}

			p.Watchers().Add(&watch, waiter, version, false)
			waiter.Await(0)
			timedOut = clock.Select(e.env.Clock, waiter.C(), expired, ctx.Done()) != 0
			waiter.Changed()
		}
		if p.HighWatermark() < want.HighWatermark {
			continue
		}

		logStart := p.LogStart()
		if canServe(p) {
			logStarts[i] = logStart
		}
	}
	return proxy.EncodeLogStarts(logStarts), nil
}
