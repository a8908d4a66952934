package fetch

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// A follower stands in for the leader in proxy mode, and for a moment after a leader change. Its client takes the high
// watermark for the end of the log, but a follower learns of commits late. So it asks the leader before it reads, and
// reports the leader's offsets if they are higher. The reported end thus covers every record that was acknowledged before
// the fetch arrived, while the records still come from the local replica.
//
// A fetch makes one call to each leading node. The leader responds from memory, as it does to a fetch, so idle Raft groups
// stay asleep. A consumer that reads from a follower in its rack knows that it does, and causes no call.

const (
	// confirmAttempts and confirmPause let a fetch outlast a leadership transfer, during which no node confirms.
	confirmAttempts = 4
	confirmPause    = 25 * time.Millisecond
	// minConfirmWait leaves time for those attempts, even if the client does not want to wait for records.
	minConfirmWait = 250 * time.Millisecond
	// leaderCheckInterval is how often a fetch checks that the node for which it waits still leads.
	leaderCheckInterval = 100 * time.Millisecond
)

// LeaderEnd responds to a follower's proxy.AskLeaderEnds for one partition. It reads no records.
func (e *Engine) LeaderEnd(raftGroup uint64) proxy.LeaderEnd {
	p, ok := e.env.Partitions.Replica(raftGroup)
	if !ok || !p.Status().Ready {
		return proxy.NotLed
	}

	stable := p.Readable(true) // It is read first, so that it is not above the high watermark.
	return proxy.LeaderEnd{HighWatermark: p.HighWatermark(), LastStable: stable}
}

// standsIn reports whether the client would take a follower on this node for the leader.
func (op *fetchOp) standsIn() bool { return op.rc.Mode.ProxyMode || op.locality != sameRack }

// confirmWait returns how long a fetch waits for confirmations. A client that can reach the leader itself is sent there
// after its maximum wait, because a leader that hangs would hold back the records of all other partitions.
func confirmWait(proxyMode bool, maxWait time.Duration) time.Duration {
	if proxyMode {
		return request.ConfirmTimeout
	}
	return min(max(maxWait, minConfirmWait), request.ConfirmTimeout)
}

// confirmEnds asks the leaders of the partitions that followers on this node will serve. A follower without a
// confirmation rejects the fetch, unless it is forwarded.
func (op *fetchOp) confirmEnds(ctx context.Context) {
	if !op.standsIn() {
		return
	}

	clk := op.env.Clock
	maxWait := time.Duration(op.req.MaxWaitMillis) * time.Millisecond
	deadline := clk.Now().Add(confirmWait(op.rc.Mode.ProxyMode, maxWait))
	for attempt := range confirmAttempts {
		byLeader := op.unconfirmed()
		if len(byLeader) == 0 || !clk.Now().Before(deadline) {
			return
		}
		if attempt > 0 {
			err := clock.Sleep(ctx, clk, confirmPause)
			if err != nil {
				return
			}
		}

		op.askLeaders(ctx, byLeader, deadline)
	}
}

// unconfirmed returns the reads that need a confirmation, by the node that can give it.
func (op *fetchOp) unconfirmed() map[int32][]*fetchRead {
	var byLeader map[int32][]*fetchRead
	for i := range op.reads {
		r := &op.reads[i]
		if r.local == nil || r.confirmed || !op.mayFollow(r.raftGroup) {
			continue
		}

		if byLeader == nil {
			byLeader = map[int32][]*fetchRead{}
		}
		leader, _ := op.env.Cluster.Leader(r.raftGroup)
		byLeader[leader] = append(byLeader[leader], r)
	}

	maps.DeleteFunc(byLeader, func(node int32, _ []*fetchRead) bool {
		return !proxy.IsNode(node) || op.env.Forwarder.PeerVersion(node) == 0
	})
	return byLeader
}

// askLeaders calls the nodes concurrently. It gives up early if a leader has changed, because the former one may hang.
func (op *fetchOp) askLeaders(ctx context.Context, byLeader map[int32][]*fetchRead, deadline time.Time) {
	clk := op.env.Clock
	ctx, cancel := clock.WithTimeout(ctx, clk, deadline.Sub(clk.Now()))
	calls := clock.Group{Clock: clk}
	defer calls.Wait()
	defer cancel()

	ended := make(chan struct{}, len(byLeader))
	for _, node := range slices.Sorted(maps.Keys(byLeader)) {
		calls.Go(func() {
			op.askLeader(ctx, node, byLeader[node])
			ended <- struct{}{}
		})
	}

	for pending := len(byLeader); pending > 0; {
		late, stop := clock.After(clk, leaderCheckInterval)
		responded := clock.Select(clk, ended, late) == 0
		stop()

		if responded {
			pending--
		} else if op.leaderChanged(byLeader) {
			return
		}
	}
}

// leaderChanged reports whether one of the nodes no longer leads a partition about which it was asked.
func (op *fetchOp) leaderChanged(byLeader map[int32][]*fetchRead) bool {
	for node, reads := range byLeader {
		for _, r := range reads {
			if leader, _ := op.env.Cluster.Leader(r.raftGroup); leader != node {
				return true
			}
		}
	}
	return false
}

// askLeader stores a node's confirmations in the reads.
func (op *fetchOp) askLeader(ctx context.Context, node int32, reads []*fetchRead) {
	raftGroups := make([]uint64, len(reads))
	for i, r := range reads {
		raftGroups[i] = r.raftGroup
	}

	ends, err := proxy.AskLeaderEnds(ctx, op.env.Forwarder, node, raftGroups)
	if err != nil {
		op.env.Logger.Debug("a leader has not confirmed its high watermarks", "node", node, "error", err)
		return
	}

	for i, r := range reads {
		r.leaderEnd = ends[i]
		r.confirmed = ends[i] != proxy.NotLed
	}
}

// followerSuffices reports whether the local follower can serve a read in proxy mode. A fetch that hardly waits goes to
// the leader if only the leader has records for it, because its client may take an empty response for the end of the log.
func (op *fetchOp) followerSuffices(r *fetchRead) bool {
	if r.local == nil || !r.confirmed {
		return false
	}

	end := r.leaderEnd.HighWatermark
	if op.committed {
		end = r.leaderEnd.LastStable
	}

	onlyAtLeader := r.local.Readable(op.committed) <= r.part.offset && r.part.offset < end
	waits := op.minBytes > 0 && time.Duration(op.req.MaxWaitMillis)*time.Millisecond >= catchUpTimeout
	return waits || !onlyAtLeader
}

// reportLeaderEnds raises the offsets of the results to those that the leaders have confirmed. It runs after the long
// poll, which waits for the local offsets to change.
func (op *fetchOp) reportLeaderEnds() {
	for i := range op.reads {
		if r := &op.reads[i]; r.confirmed && r.err == nil {
			r.result.HighWatermark = max(r.result.HighWatermark, r.leaderEnd.HighWatermark)
			r.result.LastStable = max(r.result.LastStable, r.leaderEnd.LastStable)
		}
	}
}
