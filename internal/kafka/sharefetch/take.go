package sharefetch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// shareTake is the part of a ShareFetch that locks records, and waits for them.
//
// Another node is never asked to wait and to lock in the same call. If that call were canceled, any records that it had
// locked would be unavailable until their locks expire. So a call with MaxRecords 0 only waits, and a second call
// locks.
type shareTake struct {
	*shareRequest
	waiter   *partition.Waiter
	maxBytes int
	minBytes int  // the minimum to acquire from a node, unless a limit of the request is reached
	bytes    int  // of the records that were taken
	waited   bool // another node has ended its wait, perhaps to get the member's acks

	memory      *capacity.Lease
	lacksMemory int // the size of a first batch that the last attempt has left out (memory.go)
}

// maxShareBytes bounds the records of an answer. Their lock timeouts keep running during the transfer.
const maxShareBytes = 8 << 20

func (op *shareRequest) maxWait() time.Duration {
	return min(time.Duration(op.fetch.MaxWaitMillis)*time.Millisecond, op.engine.cfg.MaxWait)
}

// run takes records until it has some, or the client must be answered.
func (t *shareTake) run(ctx context.Context) {
	clk := t.engine.env.Clock
	until := t.rc.Received.Add(t.maxWait())
	t.resolve(t.engine.sessions.addWanted(t.shareRequest))

	var spent bool
	t.maxBytes, spent = t.rc.Quota.FetchAllowance(min(max(int(t.fetch.MaxBytes), 0), maxShareBytes))
	onlyAcknowledges := t.fetch.MaxBytes == 0 && !t.rc.FromPeer // Unlike a Fetch, it then gets not even one batch.
	if spent || onlyAcknowledges || len(t.wanted) == 0 {
		return
	}

	defer t.unwatch()
	if t.fetch.MaxRecords <= 0 {
		if t.rc.FromPeer && !t.failed() {
			t.watch(ctx, until)
		}
		return
	}

	if t.fetch.MinBytes > 1 && (t.rc.FromPeer || t.maxWait() > 0) {
		t.minBytes = int(t.fetch.MinBytes)
	}
	for t.allowed(ctx) && t.takeAny(ctx) && t.bytes == 0 && !t.acked {
		if t.minBytes > 0 && !t.rc.FromPeer {
			if t.failed() || !t.gather(ctx, until) {
				t.minBytes = 0
			}
			continue
		}
		if t.failed() { // The first error is returned at once. Repeats are delayed to avoid a busy loop.
			if t.session == nil || !t.session.failing.Load() {
				break
			}
			if soon := clk.Now().Add(request.ErrorPause); soon.Before(until) {
				until = soon
			}
		}
		if !t.watch(ctx, until) {
			break
		}
	}

	t.rc.Quota.Spend(quota.FetchRate, float64(t.bytes))
	t.engine.cfg.Fetched.Add(float64(t.bytes))
	if se := t.session; se != nil {
		se.failing.Store(t.bytes == 0 && t.failed())
		if t.bytes > 0 && se.ended.Load() {
			t.engine.release(t.rc.Mode, se)
			for _, p := range t.wanted {
				p.records = nil
				p.locked = nil
			}
		}
	}
}

// gatherPause is how often a fetch checks whether MinBytes are available.
const gatherPause = 50 * time.Millisecond

// gather pauses a fetch that has found too few bytes. It holds no locks and no position in the wait
// queue meanwhile, so other members can take the records. It returns false if the request must end.
func (t *shareTake) gather(ctx context.Context, until time.Time) bool {
	clk := t.engine.env.Clock
	left := max(until.Sub(clk.Now()), 0)
	over, stop := clock.After(clk, min(left, gatherPause))
	defer stop()
	return clock.Select(clk, t.interrupt, t.engine.env.Draining, ctx.Done(), over) == 3 && left > gatherPause
}

func (t *shareTake) failed() bool {
	return slices.ContainsFunc(t.wanted, func(p *sharePart) bool { return p.err != nil })
}

// allowed says whether the permissions and configs with which the request began still hold. If they have changed, the
// request gets no records, and the client's next request is checked against the new values.
func (t *shareTake) allowed(ctx context.Context) bool {
	e := t.engine
	rc := t.rc
	switch {
	case ctx.Err() != nil, e.settings(t.member.Group) != t.member.Settings:
		return false
	case rc.FromPeer:
		return true
	case e.env.Guard.AwaitCurrentFor(ctx, rc.Who) != nil:
		return false
	}
	return e.env.Guard.Policy() == rc.Policy && e.env.Guard.CheckAccount(rc.Who) == nil
}

// takeAny takes records from the first node that has any. It returns false for lack of memory.
func (t *shareTake) takeAny(ctx context.Context) bool {
	for _, parts := range byNode(t.wanted) {
		if !t.takeFrom(ctx, parts) {
			return false
		}
		if t.bytes > 0 {
			break
		}
	}
	return true
}

// takeFrom is takeAny for the partitions of one node.
func (t *shareTake) takeFrom(ctx context.Context, parts []*sharePart) bool {
	env := t.engine.env
	deadline := env.Clock.Now().Add(request.FetchMemoryTimeout)
	defer t.memory.Trim()

	for firstBatch := 0; ; {
		t.lacksMemory = 0
		if parts[0].forwarded() {
			wanted := max(min(t.maxBytes, request.UsualBatchBytes), firstBatch)
			t.takeRemote(ctx, parts, t.memory.Offer(wanted))
		} else {
			t.takeHere(ctx, parts, t.memory.Offer(t.maxBytes))
		}
		if t.bytes > 0 || t.lacksMemory == 0 {
			return true
		}

		firstBatch = t.lacksMemory
		left := deadline.Sub(env.Clock.Now())
		if left <= 0 || t.exceedsPeerLimit(firstBatch) {
			return false
		}

		t.unwatch() // Other members must not queue behind this request meanwhile.
		granted := t.memory.Await(ctx, firstBatch, left, env.Draining)
		if !granted {
			return false
		}
	}
}

func (t *shareTake) takeHere(ctx context.Context, parts []*sharePart, maxBytes int) {
	var got []localDelivery
	t.engine.env.CountDiskReads(t.rc, func() { got = t.lockHere(parts, maxBytes) })

	t.memory.Trim()
	t.confirm(ctx, got)
}

type localDelivery struct {
	*partition.Delivery
	part      *sharePart
	confirmed *pendingResult
}

// lockHere locks records in the partitions that this node leads, and starts to confirm the leadership. It undoes the
// locks and returns nil if the records are too few for minBytes.
func (t *shareTake) lockHere(parts []*sharePart, maxBytes int) (got []localDelivery) {
	defer t.rc.Quota.Work(t.rc.Quota.Begin())

	take := share.Acquisition{
		Member: t.member.ID,
		Via:    t.member.Via,
		Most:   int64(t.fetch.MaxRecords),
		Exact:  t.fetch.ShareAcquireMode == recordLimitMode,
		Keeps:  t.member.Worker && t.config.keepsFailed,
	}
	member := t.member
	member.Reserve = t.reserve

	lacking := min(t.minBytes, maxBytes/2) // Whole batches seldom add up to maxBytes.
	for _, p := range parts {
		if t.lacksMemory > 0 && len(got) == 0 {
			break // Later partitions must not take the place of one with a large batch, or it could starve.
		}

		var d partition.Delivery
		d, p.err = p.local.Lock(&member, &take, maxBytes, t.waiter)
		if len(d.Locked) == 0 {
			continue
		}

		got = append(got, localDelivery{&d, p, &pendingResult{}})
		lacking -= len(d.Records)
		maxBytes -= cap(d.Records)
		if take.Taken >= take.Most || maxBytes <= 0 {
			lacking = 0
			break
		}
	}

	if lacking > 0 {
		for _, d := range got {
			d.part.local.Withdraw(d.Delivery)
		}
		return nil
	}

	for _, d := range got {
		t.memory.Use(cap(d.Records))
		d.part.local.Confirm(d.Delivery, d.part.ticket, d.confirmed.done)
	}
	return got
}

// confirm waits until this node's leadership of each partition is confirmed, and adds the locked records to the
// response. If a confirmation fails, it undoes that partition's locks.
func (t *shareTake) confirm(ctx context.Context, got []localDelivery) {
	if len(got) == 0 {
		return
	}

	t.unwatch()
	bounded, cancel := clock.WithTimeout(ctx, t.engine.env.Clock, request.ConfirmTimeout)
	defer cancel()

	for _, d := range got {
		p := d.part
		p.err = cmp.Or(d.confirmed.wait(bounded, t.engine.env), ctx.Err())
		if p.err != nil {
			p.local.Withdraw(d.Delivery)
			t.memory.Use(-cap(d.Records))
			continue
		}

		p.local.Sent(d.Delivery)
		p.records = d.Records
		t.bytes += len(d.Records)
		for _, m := range d.Locked {
			p.locked = append(p.locked, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{FirstOffset: m.First, LastOffset: m.End - 1, DeliveryCount: m.Count})
		}
	}
}

// forPeer returns a request for partitions of one other node. The caller sets the limits on bytes, records and time.
func (t *shareTake) forPeer(parts []*sharePart) *kmsg.ShareFetchRequest {
	req := &kmsg.ShareFetchRequest{Version: 2, GroupID: &t.member.Group, MemberID: &t.member.ID, ShareAcquireMode: t.fetch.ShareAcquireMode}
	t.putSessionTag(&req.UnknownTags)
	for _, p := range parts {
		req.Topics = append(req.Topics, kmsg.ShareFetchRequestTopic{TopicID: p.Topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: p.Index}}})
	}
	return req
}

func (t *shareTake) takeRemote(ctx context.Context, parts []*sharePart, maxBytes int) {
	t.unwatch() // Other members must not queue behind this request during the call.
	req := t.forPeer(parts)
	req.MinBytes = int32(t.minBytes)
	req.MaxBytes = int32(maxBytes)
	req.MaxRecords = t.fetch.MaxRecords
	req.UnknownTags.Set(batchSizeTag, nil)
	if t.epoch == NoSession {
		// If an HTTP worker leaves now, the gateway must still learn which records are locked, so that it can withdraw them.
		ctx = context.WithoutCancel(ctx)
	}

	ctx, cancel := clock.WithTimeout(ctx, t.engine.env.Clock, request.RemoteGrace)
	defer cancel()
	answer, err := t.engine.env.AskPeer(ctx, t.may, parts[0].node, req)
	if err != nil {
		t.endUncertainSession()
		for _, p := range parts {
			p.err = kerr.NotLeaderForPartition
		}
		return
	}

	resp := answer.(*kmsg.ShareFetchResponse)
	t.rc.Usage.TakeDiskBytes(&resp.UnknownTags)
	t.takeNeeded(&resp.UnknownTags)
	for _, topic := range resp.Topics {
		for _, got := range topic.Partitions {
			if p := t.byKey[consumer.Partition{Topic: topic.TopicID, Index: got.Partition}]; p != nil {
				p.err = kerr.ErrorForCode(got.ErrorCode)
				p.records = got.Records
				p.locked = got.AcquiredRecords
				t.bytes += len(got.Records)
				t.memory.Use(len(got.Records))
			}
		}
	}
}

// watch waits until a partition may have records. It returns false if the request must end.
func (t *shareTake) watch(ctx context.Context, until time.Time) bool {
	e := t.engine
	clk := t.engine.env.Clock
	left := until.Sub(clk.Now())
	if left <= 0 || t.waited && !t.failed() {
		return false
	}

	if t.waiter == nil {
		t.waiter = partition.NewWaiter()
	}
	remote, answered := context.WithCancel(ctx)
	calls := clock.Group{Clock: clk}
	defer func() {
		answered()
		calls.Wait()
	}()

	wait := left
	for _, parts := range byNode(t.wanted) {
		switch {
		case !parts[0].forwarded():
			for _, p := range parts {
				p.ticket = p.local.Ticket()
				wait = min(wait, p.local.Watch(&t.member, t.waiter))
			}
		case !e.env.Polls.TryAcquire():
			wait = min(wait, request.ErrorPause)
		default:
			calls.Go(func() {
				defer e.env.Polls.Release()
				t.rc.Holder.Add(waits.ForwardedFetches, 1)
				defer t.rc.Holder.Add(waits.ForwardedFetches, -1)

				req := t.forPeer(parts)
				req.MaxWaitMillis = int32(left.Milliseconds()) + 1
				_, _ = e.env.AskPeer(remote, t.may, parts[0].node, req) // takeRemote will get the same error
				answered()
			})
		}
	}

	expired, stop := clock.After(clk, wait)
	defer stop()
	by := clock.Select(clk, t.interrupt, e.env.Draining, expired, t.waiter.C(), remote.Done())
	t.waited = by == 4
	return by > 2
}

func (t *shareTake) unwatch() {
	for _, p := range t.wanted {
		if p.local != nil && t.waiter != nil {
			p.local.Unwatch(t.member.Group, t.waiter)
		}
	}
	t.waiter = nil
}
