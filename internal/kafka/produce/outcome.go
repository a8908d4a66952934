package produce

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// final marks a failure that the client must learn of, so that the batch is not sent again from
// here.
func final(o proxy.Outcome) proxy.Outcome {
	o.Final = true
	return o
}

// notLeader returns a retriable failure that names the partition's leader, if the client can be sent there.
func (c *produceCall) notLeader(p *metadata.Partition, message string) proxy.Outcome {
	o := proxy.RouteFailure(kerr.NotLeaderForPartition, message)
	o.Leader = c.env.OtherLeader(c.img, c.rc.Mode, p.Group)
	return o
}

// outcomeOf converts the result of a partition.
func (e *Engine) outcomeOf(r partition.ProduceResult, img *metadata.Image, mode request.ListenerConfig, raftGroup uint64) proxy.Outcome {
	if r.Err == nil {
		return proxy.Outcome{BaseOffset: r.BaseOffset, AppendTime: r.AppendTime, LogStart: r.LogStart, Leader: proxy.NoLeader}
	}

	o := proxy.Refused(request.ErrorOf(r.Err))
	o.Message = r.Err.Error()
	o.LogStart = r.LogStart
	o.BreaksRoute = breaksRoute(r.Err)
	o.Overloaded = errors.Is(r.Err, multiraft.ErrOverloaded)

	if invalid, ok := errors.AsType[*partition.RecordErrors](r.Err); ok {
		o.Records = invalid.Records
		if o.Err == kerr.InvalidTimestamp { // The text is Kafka's. The records' messages have the details.
			o.Message = "One or more records have been rejected due to invalid timestamp"
		}
	}
	if o.Err == kerr.NotLeaderForPartition {
		o.Leader = e.env.OtherLeader(img, mode, raftGroup)
	}
	return o
}

// breaksRoute says whether the batches behind a failed one must fail too. That is so after every
// error that clients retry, because a later batch would overtake the retry. There are two
// exceptions, in which this node must not send the batch again or wait for it:
//   - A corrupt batch is at fault itself, and some clients give it up.
//   - A batch with partition.ErrEarlyBatch must be resent by its client, to show that no batch is
//     before it.
//
// After the other errors, later batches of an idempotent producer fail by their sequence.
func breaksRoute(err error) bool {
	k := request.ErrorOf(err)
	return k.Retriable && k != kerr.CorruptMessage && !errors.Is(err, partition.ErrEarlyBatch)
}

// complete records the outcome of a batch. It may be called from any goroutine.
func (c *produceCall) complete(i int, o proxy.Outcome) {
	s := &c.slots[i]
	if o.Err == kerr.OutOfOrderSequenceNumber && c.routes().Broken(s.part.Group, s.incarnation) {
		// This node may still resend the earlier, missing batch successfully. The client would then see no cause for
		// OUT_OF_ORDER_SEQUENCE_NUMBER and give up, so the batch gets a retriable error instead.
		o = c.notLeader(s.part, "an earlier batch on this connection failed")
	}
	if o.BreaksRoute && s.part != nil {
		c.routes().Break(s.part.Group, s.incarnation, !o.Resendable())
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sealed || s.finished {
		return
	}

	s.finished = true
	s.outcome = o
	if o.BreaksRoute {
		c.routeBroken = true
	} else {
		s.records = nil
	}

	c.pending--
	if c.pending == 0 {
		close(c.done)
	}
}

// finish is the second stage of a request. It waits for the outcomes, resends batches where it may, and builds the
// response.
func (c *produceCall) finish(ctx context.Context) (kmsg.Response, error) {
	c.awaitAndResend(ctx)
	c.seal()
	c.leaveRoutes()
	if c.overloaded() {
		c.env.Waits.Queue(waits.PartitionWrites).Reject()
	}

	if c.req.Acks != acksNone {
		if c.delayed.count > 0 {
			c.observePipeline()
		}
		return c.response(), nil
	}
	for i := range c.slots {
		if o := &c.slots[i].outcome; o.Err != nil {
			// Closing the connection is the only way to tell the client. It will look for the
			// leader again.
			return nil, fmt.Errorf("produce with acks=0 failed: %w", o.Err)
		}
	}
	return nil, nil
}

// awaitAndResend returns when no batch is left to wait for or to resend. The client sees the resends to an overloaded
// partition only as a delay, so they count as one wait, and not as rejections.
func (c *produceCall) awaitAndResend(ctx context.Context) {
	var wait *waits.Wait
	for round := 0; ; round++ {
		c.await(ctx)
		if wait == nil && c.overloaded() {
			wait = c.env.Waits.Queue(waits.PartitionWrites).Begin()
		}

		resent := c.resend(ctx, round)
		if !resent {
			break
		}
	}
	wait.End()
}

// overloaded reports whether the latest outcome of any batch is that its partition had no capacity.
func (c *produceCall) overloaded() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	for i := range c.slots {
		if c.slots[i].outcome.Overloaded {
			return true
		}
	}
	return false
}

// seal freezes the outcomes. A batch that has none by now may be written later, or never.
func (c *produceCall) seal() {
	const message = "not committed within the timeout; the outcome is unknown"

	c.mu.Lock()
	defer c.mu.Unlock()
	c.sealed = true
	c.unsealed.Store(nil)

	for i := range c.slots {
		if s := &c.slots[i]; !s.finished {
			s.outcome = proxy.RouteFailure(kerr.RequestTimedOut, message)
		}
	}
}

// await waits until every batch has an outcome, or the time of the request is over.
func (c *produceCall) await(ctx context.Context) {
	select {
	case <-c.done:
		return // This saves the timer.
	default:
	}

	expired, stop := clock.After(c.env.Clock, c.remaining())
	defer stop()
	clock.Select(c.env.Clock, c.done, expired, ctx.Done())
}
