package sharefetch

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// Change implements group.Config.ChangeShares. It applies a coordinator's changes to a share group's state through the
// partition leaders, in the background. done gets an error or nil for each change.
func (e *Engine) Change(c group.ShareCall, done func([]error)) {
	each := slices.Repeat([]error{group.ErrNotAvailable}, len(c.Changes))

	started := e.tasks.Start(func() {
		e.change(&c, each)
		done(each)
	})
	if !started {
		done(each)
	}
}

// change sends a coordinator's changes to the partition leaders, and stores the outcome of c.Changes[i] in each[i]. It
// stores nothing if this node's metadata can't be brought up to date.
func (e *Engine) change(c *group.ShareCall, each []error) {
	// An old image could have another share.auto.offset.reset, or lack a topic that exists.
	img, outdated := e.env.LatestImage(e.tasks.Context())
	offsetsPartition := e.cfg.OffsetsPartition(img, c.Group)
	if outdated || offsetsPartition == nil {
		return
	}

	cfg := e.config(img, c.Group)
	call := proxy.ShareCall{
		Group:     c.Group,
		Stamp:     share.Stamp{Log: offsetsPartition.Group, Term: c.Term, Sequence: c.Sequence},
		Committed: cfg.Committed,
		Finished:  map[uint64]share.Finished{},
	}
	reset := cfg.String(config.ShareOffsetReset)
	if cfg.defaultReset && slices.ContainsFunc(c.Clients, adminapi.IsWorker) {
		reset = "earliest"
	}
	call.Timestamp, _ = config.ResetTimestamp(reset, clock.Earliest(e.env.Clock))

	var changeIndexes []int // for each item of call, the index of its change
	for i, change := range c.Changes {
		each[i] = nil
		topic := img.TopicsByID.At(change.Topic)
		if topic == nil || int(change.Index) >= len(topic.Partitions) {
			continue // A deleted topic needs no change.
		}

		raftGroup := topic.Partitions[change.Index].Group
		call.Items = append(call.Items, proxy.ShareItem{RaftGroup: raftGroup, Kind: change.Kind, Start: change.Start})
		changeIndexes = append(changeIndexes, i)
		if len(change.Finished) > 0 {
			call.Finished[raftGroup] = change.Finished
		}
	}

	for i, result := range e.AskLeaders(e.tasks.Context(), &call) {
		err := kerr.ErrorForCode(result.Code)
		if result.Code == request.CodeOf(share.ErrFull) {
			err = share.ErrFull
		}
		each[changeIndexes[i]] = err
	}
}

// AskLeaders passes each item of a call to its partition's leader. It retries for up to request.ReachWait, so that a
// leader election does not fail the call.
func (e *Engine) AskLeaders(ctx context.Context, call *proxy.ShareCall) []proxy.ShareResult {
	clk := e.env.Clock
	unreached := proxy.ShareResult{
		ShareProgress: proxy.ShareProgress{Code: kerr.NotLeaderForPartition.Code, Start: -1, Lag: -1},
	}
	results := slices.Repeat([]proxy.ShareResult{unreached}, len(call.Items))

	deadline := clk.Now().Add(request.ReachWait)
	for {
		// Each attempt sends the items that have not reached a leader yet, to all nodes in parallel.
		byNode := map[int32][]int{}
		for i, item := range call.Items {
			if node, _ := e.env.Cluster.Leader(item.RaftGroup); node >= 0 && results[i] == unreached {
				byNode[node] = append(byNode[node], i)
			}
		}

		var work []func()
		for _, node := range slices.Sorted(maps.Keys(byNode)) {
			work = append(work, func() { e.askNode(ctx, node, call, byNode[node], results) })
		}
		request.InParallel(clk, work, request.ParallelLookups)

		if !slices.Contains(results, unreached) || !clk.Now().Before(deadline) {
			return results
		}
		if err := clock.Sleep(ctx, clk, request.ReachPause); err != nil {
			return results
		}
	}
}

// maxItemsWithRanges bounds the items of a call that carries finished offset ranges, so that the call fits into one
// message between nodes even if every item has the maximum number of ranges.
const maxItemsWithRanges = 16

// askNode sends the items with the given indexes to a node, in chunks, and stores their results. If a call fails, the
// remaining results are left unchanged.
func (e *Engine) askNode(ctx context.Context, node int32, call *proxy.ShareCall, indexes []int, results []proxy.ShareResult) {
	maxItems := proxy.MaxShareItems
	if call.HasRanges() {
		maxItems = maxItemsWithRanges
	}

	for chunk := range slices.Chunk(indexes, maxItems) {
		answers, err := e.callNode(ctx, node, withItems(call, chunk))
		if err != nil {
			return
		}
		for k, i := range chunk {
			results[i] = answers[k]
		}
	}
}

// withItems returns a copy of a call that has only the items with the given indexes.
func withItems(call *proxy.ShareCall, indexes []int) *proxy.ShareCall {
	part := *call
	part.Items = nil
	part.Finished = map[uint64]share.Finished{}

	for _, i := range indexes {
		item := call.Items[i]
		part.Items = append(part.Items, item)
		if finished := call.Finished[item.RaftGroup]; len(finished) > 0 {
			part.Finished[item.RaftGroup] = finished
		}
	}
	return &part
}

// callNode carries out a call on a node, which may be this one, within request.CallTimeout.
func (e *Engine) callNode(ctx context.Context, node int32, call *proxy.ShareCall) ([]proxy.ShareResult, error) {
	ctx, cancel := clock.WithTimeout(ctx, e.env.Clock, request.CallTimeout)
	defer cancel()

	if node == e.env.Cluster.NodeID() {
		return e.AnswerCall(ctx, call), nil
	}
	return proxy.AskShares(ctx, e.env.Forwarder, node, call)
}

// AnswerCall carries out a call on the node that leads its partitions.
func (e *Engine) AnswerCall(ctx context.Context, call *proxy.ShareCall) []proxy.ShareResult {
	results := make([]proxy.ShareResult, len(call.Items))
	work := make([]func(), len(call.Items))
	for i, item := range call.Items {
		work[i] = func() {
			r := &results[i]
			r.Start = -1
			r.Lag = -1
			r.Code = request.CodeOf(e.answerItem(ctx, call, item, r))
		}
	}

	request.InParallel(e.env.Clock, work, proxy.MaxShareItems)
	return results
}

// maxMarksAtOnce bounds the marks in one replicated operation, and so the time for which the operation locks a
// partition.
const maxMarksAtOnce = 20_000

// describeKind is the kind of a proxy.ShareItem that changes nothing, and asks for the group's progress in the
// partition. The kinds of operations begin at 1.
const describeKind share.Kind = 0

// answerItem carries out one item of a call. Only an item of describeKind fills in result.
func (e *Engine) answerItem(ctx context.Context, call *proxy.ShareCall, item proxy.ShareItem, result *proxy.ShareResult) error {
	p := e.replica(item.RaftGroup)
	if p == nil {
		return kerr.NotLeaderForPartition
	}

	if item.Kind == describeKind {
		return e.describeProgress(ctx, p, call, result)
	}
	return e.applyItem(ctx, p, call, item)
}

// describeProgress fills in result with the group's progress in a partition, once this node's leadership is confirmed.
// Start and Lag keep their values if the group has no state there.
func (e *Engine) describeProgress(ctx context.Context, p *partition.Partition, call *proxy.ShareCall, result *proxy.ShareResult) error {
	if err := p.Confirm(ctx); err != nil {
		return err
	}

	progress, waiting, err := p.Shares().Backlog(call.Group)
	if err == nil {
		result.Start = progress.Start
		result.Lag = progress.Lag
		result.Epoch = p.LeaderEpoch()
	}
	result.Limit = e.Limit(p, call.Group)
	result.Jobs = e.describeJobs(p, call, waiting)
	return nil
}

// applyItem commits the operation of an item in a partition. It then marks the ranges in call.Finished as done.
func (e *Engine) applyItem(ctx context.Context, p *partition.Partition, call *proxy.ShareCall, item proxy.ShareItem) error {
	start := item.Start
	if start < 0 {
		var err error
		if start, err = resetOffset(ctx, p, call); err != nil {
			return err
		}
	}

	err := e.commit(ctx, p, share.Op{Kind: item.Kind, Group: call.Group, Stamp: call.Stamp, Start: start})
	if err != nil {
		return err
	}

	finished := call.Finished[item.RaftGroup].Below(p.HighWatermark())
	for marks := range slices.Chunk(finished, maxMarksAtOnce) {
		err := e.commit(ctx, p, share.Op{Kind: share.Settle, Group: call.Group, Stamp: call.Stamp, Marks: marks})
		if err != nil {
			return err
		}
	}
	return nil
}

// resetOffset returns the start offset that share.auto.offset.reset selects, as given by call.Timestamp.
func resetOffset(ctx context.Context, p *partition.Partition, call *proxy.ShareCall) (int64, error) {
	end := p.Readable(call.Committed)

	start, _, _, err := p.ListOffset(ctx, call.Timestamp, -1, call.Committed)
	if err != nil {
		return 0, err
	}
	if start < 0 { // All records are older than the timestamp.
		return end, nil
	}
	return start, nil
}

// commit replicates an operation in a partition, and waits for the outcome.
func (e *Engine) commit(ctx context.Context, p *partition.Partition, op share.Op) error {
	var result pendingResult
	p.Shares().Commit(op, result.done)
	return result.wait(ctx, e.env)
}

// pendingResult is the future outcome of a request to a partition.
type pendingResult struct{ request.Future[error] }

func (o *pendingResult) done(err error) { o.Set(err, nil) }

// wait returns the outcome, or kerr.RequestTimedOut if the wait ends without one.
func (o *pendingResult) wait(ctx context.Context, env *request.Env) error {
	err, waitErr := o.Await(env, ctx, env.RequestTimeout)
	if waitErr != nil {
		return kerr.RequestTimedOut
	}
	return err
}
