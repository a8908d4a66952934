package fetch

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// A fetch is answered at once in these cases:
//   - It has at least the bytes that the client asks for (fetch.min.bytes).
//   - It has some bytes, and left out records because it reached a limit, the end of a segment or
//     corruption. Waiting would not bring more.
//   - A partition has an error that the client has not been told of, a log that diverges from the
//     client's, or a replica in the client's rack.
//   - There is nothing to wait for.
//
// Otherwise it waits until a high watermark or a leader changes, or until max_wait_ms is over. A read_committed client
// waits for the last stable offset to change instead of the high watermark. A waiting fetch holds no records. If it needs
// more than one byte, it sleeps until its partitions have got as many bytes as it lacks. It then measures those that have
// changed, and reads once if that is enough.
//
// An answer has all errors that the fetch has met. But a client fetches again right after an answer, so
// these errors do not end the wait:
//   - A partition does not exist, and there are others to wait for. Kafka does the same.
//   - A follower has not reached the offset yet.
//   - In a session, the last answer had the same error, and the client has not changed its request
//     for the partition since. Such a wait lasts request.ErrorPause at most.

// run fills the reads, at once or after a wait. parts are the partitions of a fetch without a session.
func (op *fetchOp) run(ctx context.Context, parts []*fetchPart) {
	if s := op.session; s != nil {
		recheck := s.premises.renew(op)
		parts = s.due(recheck)
	}

	op.resolve(parts)
	op.confirmEnds(ctx)
	op.forwardRest()
	op.findNearest(ctx)

	if op.remote != nil {
		op.remote.collect(ctx, op.remote.nodes)
	}
	complete := op.attempt(ctx, op.req.MaxWaitMillis <= 0)

	wait := time.Duration(max(op.req.MaxWaitMillis, 0)) * time.Millisecond
	if op.awaitsBucket() {
		wait = max(wait, op.engine.cfg.DownloadWait())
		defer op.failLateDownloads()
	}
	wait = min(wait, op.engine.cfg.MaxWait)

	if !complete && wait > 0 {
		op.longPoll(ctx, wait)
	}
}

// attempt reads if that may be enough to answer, or if the wait is over. It reports whether the fetch should respond now.
// If not, the fetch holds no records.
func (op *fetchOp) attempt(ctx context.Context, over bool) (complete bool) {
	if op.minBytes > 1 && !over {
		op.measure(ctx)
		if !op.worthReading() {
			op.dropRecords()
			return false
		}
	}

	op.read(ctx)
	complete = op.enough() || over && op.bytes > 0
	if !complete {
		op.dropRecords()
	}
	return complete
}

// enough reports whether to respond with the last read instead of waiting, by the rules at the top of this file.
func (op *fetchOp) enough() bool {
	hasMinBytes := op.bytes >= op.minBytes && !op.awaitsBucket()
	reachedLimit := op.more && op.bytes > 0
	return hasMinBytes || reachedLimit || op.mustRespond()
}

// mustRespond reports whether the fetch must not wait, however few records it has.
func (op *fetchOp) mustRespond() bool { return op.urgent || op.overQuota || op.memoryTimedOut }

// longPoll makes an attempt after each change, until there is enough to answer or the request is as old as wait.
func (op *fetchOp) longPoll(ctx context.Context, wait time.Duration) {
	if op.session == nil {
		op.waiter = partition.NewWaiter()
		defer op.stopWatches()
	}
	defer op.waiter.Cancel() // Otherwise the watches of a client that has left would go on counting every write.

	deadline := op.rc.Received.Add(wait)

	var calls *peerCalls
	var peerAnswered <-chan struct{}
	if op.remote != nil {
		acquired := op.env.Polls.TryAcquire()
		if acquired {
			defer op.env.Polls.Release()
			op.rc.Holder.Add(waits.ForwardedFetches, 1)
			defer op.rc.Holder.Add(waits.ForwardedFetches, -1)

			calls = op.remote.longPoll(ctx, op.remote.nodes, wait, max(op.minBytes, 1))
			defer calls.end()
			peerAnswered = calls.arrived
		} else {
			deadline = op.shorten(deadline) // The client's next fetch asks the other nodes again.
		}
	}

	// These are the results of the Select below, in the order of its channels.
	const (
		onPartitionChange = iota
		onPeerAnswer
		onDeadline
		onShutdown
		onDisconnect
		onDownload
	)

	clk := op.env.Clock
	for {
		op.watchPartitions()
		op.waiter.Await(op.patience())
		if op.repeats {
			deadline = op.shorten(deadline)
		}

		expired, stop := clock.After(clk, deadline.Sub(clk.Now()))
		event := clock.Select(clk, op.waiter.C(), peerAnswered, expired, op.env.Draining, ctx.Done(), op.downloaded)
		if event == onPeerAnswer {
			op.remote.takeArrived(calls, false)
			deadline = op.shorten(deadline) // The other nodes are not asked again in this fetch.
		}
		stop()

		if event == onDisconnect {
			op.bytes = 0
			return
		}

		over := event == onDeadline || event == onShutdown
		op.recheckFollowers()
		op.noteChanges(over || event == onDownload)

		complete := op.attempt(ctx, over)
		if complete || over {
			return
		}
	}
}

// shorten returns a deadline that is at most request.ErrorPause away.
func (op *fetchOp) shorten(deadline time.Time) time.Time {
	soon := op.env.Clock.Now().Add(request.ErrorPause)
	if soon.Before(deadline) {
		return soon
	}
	return deadline
}

// watchPartitions makes the local partitions report their changes since they were last looked at.
func (op *fetchOp) watchPartitions() {
	for i := range op.reads {
		if r := &op.reads[i]; r.local != nil && !r.watched {
			op.watch(r)
		}
	}
}

func (op *fetchOp) watch(r *fetchRead) {
	r.part.watch.Key = r.part
	r.local.Watchers().Add(&r.part.watch, op.waiter, r.version, op.committed)
	r.watched = true
}

// stopWatches ends the watches of a fetch without a session.
func (op *fetchOp) stopWatches() {
	for i := range op.reads {
		op.reads[i].part.watch.Stop()
	}
}

// patience returns how many bytes can be written to the partitions before there may be a reason to respond: either the
// client's minimum, or more than the limit of one partition.
func (op *fetchOp) patience() int {
	patience := op.minBytes - op.bytes - 1
	if patience <= 0 {
		return 0
	}

	if op.session != nil {
		patience = min(patience, int(op.session.leastMaxBytes))
	}
	for i := range op.reads {
		r := &op.reads[i]
		patience = min(patience, int(r.part.maxBytes)-r.result.Available)
	}
	return patience
}

// noteChanges marks the reads whose partitions have changed, and adds those of parked partitions that have. With all it
// also marks the reads whose results can change without notice, which excludes a leader that has nothing to read.
func (op *fetchOp) noteChanges(all bool) {
	changed := op.waiter.Changed()
	if op.hasParked() {
		op.reads = slices.Grow(op.reads, len(changed))
	}

	for _, watch := range changed {
		part := watch.Key.(*fetchPart)
		if part.parked {
			op.join(part)
			continue
		}

		r := &op.reads[part.read]
		r.watched = false
		r.current = false
	}
	if !all {
		return
	}

	for i := range op.reads {
		if r := &op.reads[i]; r.followed || !op.caughtUpWith(r) {
			r.current = false
		}
	}
}

// awaitsBucket reports whether a client's fetch has no records, and some are being downloaded from
// object storage.
func (op *fetchOp) awaitsBucket() bool {
	hasBucket := op.engine.cfg.DownloadWait != nil
	hasAnswer := op.bytes > 0 || op.mustRespond()
	if !hasBucket || hasAnswer || op.rc.FromPeer {
		return false
	}

	for i := range op.reads {
		if op.reads[i].downloading() {
			return true
		}
	}
	return false
}

// downloading reports whether an empty read is of a tiered topic that has records beyond the fetch
// offset. The read may have been made by another node.
func (r *fetchRead) downloading() bool {
	return r.err == nil && r.part.offset < r.result.LastStable && r.topic != nil && metadata.Tiered(r.topic.Configs)
}

// failLateDownloads sets a retriable error if the download from object storage did not finish in time. Only a
// client with MinBytes 0 needs that: it may mistake an empty response for the end of the log.
func (op *fetchOp) failLateDownloads() {
	if op.req.MinBytes > 0 || !op.awaitsBucket() {
		return
	}
	for i := range op.reads {
		if r := &op.reads[i]; r.downloading() {
			op.failed(r, partition.ErrStorage)
		}
	}
}

// classifyRead decides how the last read affects the wait, by the rules at the top of this file.
func (op *fetchOp) classifyRead() {
	op.urgent = false
	op.repeats = false

	anyExists := op.hasParked() // some partition exists, and can be waited for
	newlyGone := false          // some partition does not exist, and the client has not been told
	for i := range op.reads {
		r := &op.reads[i]
		known := r.err != nil && r.part.reported == r.toReport() // the last answer of the session had this error
		if r.gone {
			newlyGone = newlyGone || !known
			continue
		}

		anyExists = true
		switch {
		case r.err == nil:
			op.urgent = op.urgent || r.result.Diverging != nil || r.redirected()
		case known:
			op.repeats = true
		case r.err != kerr.OffsetNotAvailable:
			op.urgent = true
		}
	}
	if anyExists {
		return
	}

	// There is nothing to wait for.
	if newlyGone || len(op.reads) == 0 {
		op.urgent = true
	} else {
		op.repeats = true
	}
}

// reportedError is the error that an answer has for a partition, with the epoch of the leader that
// it names. It is zero without an error.
type reportedError struct {
	code  int16
	epoch int32
}

func (r *fetchRead) toReport() reportedError {
	if r.err == nil {
		return reportedError{}
	}
	return reportedError{r.err.Code, r.leader.Epoch}
}
