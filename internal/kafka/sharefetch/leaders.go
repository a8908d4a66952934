package sharefetch

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/clock"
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
	if !e.tasks.Start(func() { e.change(&c, each); done(each) }) {
		done(each)
	}
}

func (e *Engine) change(c *group.ShareCall, each []error) {
	// An old image could have another share.auto.offset.reset, or lack a topic that exists.
	img, outdated := e.env.LatestImage(e.tasks.Context())
	log := e.cfg.OffsetsPartition(img, c.Group)
	if outdated || log == nil {
		return
	}
	cfg := e.config(img, c.Group)
	call := proxy.ShareCall{Group: c.Group, Stamp: share.Stamp{Log: log.Group, Term: c.Term, Sequence: c.Sequence}, Committed: cfg.Committed}
	call.Timestamp, _ = config.ResetTimestamp(cfg.String(config.ShareOffsetReset), clock.Earliest(e.env.Clock))
	call.Finished = map[uint64]share.Finished{}
	var asked []int
	for i, ch := range c.Changes {
		each[i] = nil // A deleted topic needs nothing.
		if t := img.TopicsByID.At(ch.Topic); t != nil && int(ch.Index) < len(t.Partitions) {
			call.Items = append(call.Items, proxy.ShareItem{RaftGroup: t.Partitions[ch.Index].Group, Kind: ch.Kind, Start: ch.Start})
			asked = append(asked, i)
			if len(ch.Finished) > 0 {
				call.Finished[t.Partitions[ch.Index].Group] = ch.Finished
			}
		}
	}
	for i, r := range e.AskLeaders(e.tasks.Context(), &call) {
		if each[asked[i]] = kerr.ErrorForCode(r.Code); r.Code == request.CodeOf(share.ErrFull) {
			each[asked[i]] = share.ErrFull
		}
	}
}

// AskLeaders passes each item of a call to its partition's leader. It retries for up to request.ReachWait, so that a
// leader election does not fail the call.
func (e *Engine) AskLeaders(ctx context.Context, call *proxy.ShareCall) []proxy.ShareResult {
	clk := e.env.Clock
	unreached := proxy.ShareResult{ShareProgress: proxy.ShareProgress{Code: kerr.NotLeaderForPartition.Code, Start: -1, Lag: -1}}
	results := slices.Repeat([]proxy.ShareResult{unreached}, len(call.Items))
	for late := clk.Now().Add(request.ReachWait); ; {
		byNode := map[int32][]int{}
		for i, it := range call.Items {
			if node, _ := e.env.Cluster.Leader(it.RaftGroup); node >= 0 && results[i] == unreached {
				byNode[node] = append(byNode[node], i)
			}
		}
		var work []func()
		for _, node := range slices.Sorted(maps.Keys(byNode)) {
			work = append(work, func() { e.askNode(ctx, node, call, byNode[node], results) })
		}
		request.InParallel(clk, work, request.ParallelLookups)
		if !slices.Contains(results, unreached) || !clk.Now().Before(late) || clock.Sleep(ctx, clk, request.ReachPause) != nil {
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
	most := proxy.MaxShareItems
	if call.HasRanges() {
		most = maxItemsWithRanges
	}
	for some := range slices.Chunk(indexes, most) {
		part := *call
		part.Items = nil
		part.Finished = map[uint64]share.Finished{}
		for _, i := range some {
			part.Items = append(part.Items, call.Items[i])
			if id := call.Items[i].RaftGroup; len(call.Finished[id]) > 0 {
				part.Finished[id] = call.Finished[id]
			}
		}
		var got []proxy.ShareResult
		var err error
		ctx, cancel := clock.WithTimeout(ctx, e.env.Clock, request.CallTimeout)
		if node == e.env.Cluster.NodeID() {
			got = e.AnswerCall(ctx, &part)
		} else {
			got, err = proxy.AskShares(ctx, e.env.Forwarder, node, &part)
		}
		if cancel(); err != nil {
			return
		}
		for k, i := range some {
			results[i] = got[k]
		}
	}
}

// AnswerCall carries out a call on the node that leads its partitions.
func (e *Engine) AnswerCall(ctx context.Context, call *proxy.ShareCall) []proxy.ShareResult {
	results, work := make([]proxy.ShareResult, len(call.Items)), make([]func(), len(call.Items))
	for i, it := range call.Items {
		work[i] = func() {
			r := &results[i]
			r.Start, r.Lag = -1, -1
			r.Code = request.CodeOf(e.answerItem(ctx, call, it, r))
		}
	}
	request.InParallel(e.env.Clock, work, proxy.MaxShareItems)
	return results
}

// maxMarksAtOnce bounds the marks in one replicated operation, and so the time for which the operation locks a
// partition.
const maxMarksAtOnce = 20_000

func (e *Engine) answerItem(ctx context.Context, call *proxy.ShareCall, it proxy.ShareItem, r *proxy.ShareResult) (err error) {
	p := e.replica(it.RaftGroup)
	if p == nil {
		return kerr.NotLeaderForPartition
	}
	if it.Kind == 0 {
		if err := p.Confirm(ctx); err != nil {
			return err
		}
		at, waiting, err := p.Shares().Backlog(call.Group)
		if err == nil {
			r.Start, r.Lag, r.Epoch = at.Start, at.Lag, p.LeaderEpoch()
		}
		r.Limit = e.Limit(p, call.Group)
		r.Jobs = e.describeJobs(p, call, waiting)
		return nil
	}
	if it.Start < 0 {
		end := p.Readable(call.Committed)
		if it.Start, _, _, err = p.ListOffset(ctx, call.Timestamp, -1, call.Committed); err != nil {
			return err
		}
		if it.Start < 0 { // All records are older than the timestamp.
			it.Start = end
		}
	}
	err = e.commit(ctx, p, share.Op{Kind: it.Kind, Group: call.Group, Stamp: call.Stamp, Start: it.Start})
	finished := call.Finished[it.RaftGroup].Below(p.HighWatermark())
	for marks := range slices.Chunk(finished, maxMarksAtOnce) {
		if err == nil {
			err = e.commit(ctx, p, share.Op{Kind: share.Settle, Group: call.Group, Stamp: call.Stamp, Marks: marks})
		}
	}
	return err
}

func (e *Engine) commit(ctx context.Context, p *partition.Partition, op share.Op) error {
	var o pendingResult
	p.Shares().Commit(op, o.done)
	return o.wait(ctx, e.env)
}

// pendingResult is the future outcome of a request to a partition.
type pendingResult struct{ request.Future[error] }

func (o *pendingResult) done(err error) { o.Set(err, nil) }

func (o *pendingResult) wait(ctx context.Context, env *request.Env) error {
	err, late := o.Await(env, ctx, env.RequestTimeout)
	if late != nil {
		return kerr.RequestTimedOut
	}
	return err
}
