package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/wire"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Produce (key 0), 3–13.
//
// v3   record batches v2
// v5   log start offset in the response
// v8   error records and message (KIP-467)
// v9   flexible
// v10  the new leader in the error (KIP-951)
// v11  TRANSACTION_ABORTABLE (KIP-890)
// v12  transactions without AddPartitionsToTxn (KIP-890)
// v13  topic ids (KIP-516)
//
// acks=1 waits as acks=all does: an acknowledged record is on the disks of a majority. A request
// with acks=0 gets no answer; its connection is closed if it fails. Unknown topics are not created.
//
// The first stage gives each batch to its partition, or to the ordered stream to the node that
// leads it, and waits where there is no capacity for the batch. The second stage waits for the
// outcomes, and sends again the batches that did not get through (resend.go). When the request's
// timeout is over, the outcome of a batch is unknown (error 7).
//
// The batches of a connection to one partition are on a route (proxy.Routes), which keeps them in
// order: if one fails, those behind it wait or fail too.

func init() {
	serve(api{
		key: 0, min: 3, max: 13, start: startProduce, inFrame: true,
		access:            []need{{auth.Write, auth.Topic}},
		advertiseFromZero: true, // or librdkafka drops the compression (KAFKA-18659)
		request:           wire.Parse("s 2 4 [ 0-12 s 13+ u [ 4 B ] ]"),
	})
}

// produceCall is one request in flight.
type produceCall struct {
	b     *Broker
	conn  *conn
	rc    *request.Context
	req   *kmsg.ProduceRequest
	img   *metadata.Image
	done  chan struct{} // closed when left is 0
	slots []produceSlot
	// unsealed points to this call until seal. A batch that is still under way then must not keep
	// the request in memory, which no limit counts any more. So its callback has only this pointer.
	unsealed *atomic.Pointer[produceCall]

	mu     sync.Mutex
	left   int32 // batches without an outcome
	broke  bool  // a batch did not get through
	sealed bool  // the answer is being made: outcomes that come now are too late
}

// produceSlot is one batch.
type produceSlot struct {
	topic       *metadata.Topic
	part        *metadata.Partition // nil if the batch was refused before it got to a partition
	records     []byte              // nil once it need not be sent again
	header      [headerBytes]byte   // as the client sent it: a partition that takes a batch changes its header
	sequence    proxy.Sequence
	to          proxy.Leader // where it was sent last
	incarnation uint32
	finished    bool
	outcome     proxy.Outcome
}

// transaction returns to which transaction the batches with records belong, nil for plain ones.
// Kafka allows plain batches beside a transactional id.
func (c *produceCall) transaction(records []byte) *partition.Transaction {
	if c.req.TransactionID == nil || !transactional(records) {
		return nil
	}
	return &partition.Transaction{ID: *c.req.TransactionID, Joins: c.rc.Version >= 12}
}

func transactional(records []byte) bool {
	h, err := record.ParseHeader(records)
	return err == nil && h.Magic == record.MagicV2 && h.IsTransactional()
}

// produce gives a batch to a partition of this node, only in one term of its Raft group, because
// another replica may have led between two terms of this node.
func produce(p request.Partition, epoch int32, t *partition.Transaction, records []byte, done func(partition.ProduceResult)) {
	if t != nil {
		p.ProduceTransactional(uint64(uint32(epoch)), *t, records, done)
		return
	}
	p.ProduceIn(uint64(uint32(epoch)), records, done)
}

func startProduce(c *conn, ctx context.Context, rc *request.Context, r kmsg.Request) (func(context.Context) (kmsg.Response, error), error) {
	b := c.b
	req := r.(*kmsg.ProduceRequest)
	n, size := 0, 0
	for i := range req.Topics {
		n += len(req.Topics[i].Partitions)
		for p := range req.Topics[i].Partitions {
			size += len(req.Topics[i].Partitions[p].Records)
		}
	}
	call := &produceCall{
		b: b, conn: c, rc: rc, req: req, done: make(chan struct{}), slots: make([]produceSlot, n), left: int32(n),
		unsealed: new(atomic.Pointer[produceCall]),
	}
	call.unsealed.Store(call)
	if !c.produced {
		c.produced = true
		call.awaitQuota(ctx)
	}
	var outdated bool
	if call.img, outdated = b.env.ImageWith(ctx, rc, call.hasTopics); call.mayOvertake(outdated) {
		// An error of the first stage would drop the answers to earlier requests.
		return func(context.Context) (kmsg.Response, error) { return nil, errUnheard }, nil
	}
	if n == 0 {
		close(call.done)
	}
	i := 0
	for t := range req.Topics {
		topic := &req.Topics[t]
		for p := range topic.Partitions {
			call.enqueue(ctx, i, topic, &topic.Partitions[p])
			i++
		}
	}
	rc.Quota.Spend(quota.ProduceRate, float64(size)) // refused batches count too
	if req.Acks == 0 {                               // Clients close the connection behind such records, which are written all the same.
		return func(context.Context) (kmsg.Response, error) { return call.finish(ctx) }, nil
	}
	return call.finish, nil
}

// hasTopics says whether an image has all partitions of the request.
func (c *produceCall) hasTopics(img *metadata.Image) bool {
	for i := range c.req.Topics {
		rt := &c.req.Topics[i]
		t, kerror := request.FindTopic(img, c.rc.Version >= 13, rt.Topic, rt.TopicID)
		for j := 0; j < len(rt.Partitions) && kerror == nil; j++ {
			_, kerror = request.FindPartition(t, rt.Partitions[j].Partition)
		}
		if kerror != nil {
			return false
		}
	}
	return true
}

// enqueue sends batch i for the first time. It waits for capacity, and for batches before it that
// did not get through. The connection is not read during that time.
func (c *produceCall) enqueue(ctx context.Context, i int, rt *kmsg.ProduceRequestTopic, rp *kmsg.ProduceRequestTopicPartition) {
	records := rp.Records
	rp.Records = nil // they belong to the partition from here on
	t, kerror := request.FindTopic(c.img, c.rc.Version >= 13, rt.Topic, rt.TopicID)
	var p *metadata.Partition
	if kerror == nil {
		p, kerror = request.FindPartition(t, rp.Partition)
	}
	if !c.may(t, rt.Topic) {
		kerror = kerr.TopicAuthorizationFailed
	}
	if kerror == nil {
		kerror = c.check(t, records)
	}
	if kerror != nil {
		if id := c.req.TransactionID; id != nil && kerror == kerr.UnknownTopicOrPartition {
			c.b.env.MissingForTransaction(c.rc, *id, rt.Topic, rp.Partition)
		}
		c.complete(i, proxy.Refused(kerror))
		return
	}
	c.b.metrics.produced.Add(float64(len(records)))
	s := &c.slots[i]
	s.topic, s.part, s.records, s.sequence = t, p, records, proxy.SequenceOf(records)
	copy(s.header[:], records)
	ok := c.takeTurn(ctx, i)
	blocked := c.routes().Blocked(p.Group, s.sequence, func(q proxy.Sequence) bool { return c.b.written(p.Group, q) })
	switch {
	case blocked != "":
		c.complete(i, final(c.notLeader(p, blocked)))
	case !ok:
		c.complete(i, c.notLeader(p, "an earlier batch on this connection failed or went to another leader"))
	case c.redirects(s):
		c.complete(i, final(c.notLeader(p, fmt.Sprintf("node %d leads the partition", s.to.Node))))
	default:
		c.send(ctx, i, false)
	}
}

// may says whether the client may write to a topic. t is nil if there is none of that name, or with
// that id.
func (c *produceCall) may(t *metadata.Topic, name string) bool {
	if t != nil {
		name = t.Name
	}
	return c.rc.Policy == nil || t == nil && c.rc.Version >= 13 || c.b.guard.May(c.rc.Subject, auth.Write, auth.Topic, name)
}

// redirects says whether the client is told to send a batch to another node. Otherwise this node
// forwards the batch.
//
// A client is redirected if it has had the time to learn of the leader by itself. There are two
// exceptions, in which its batches are forwarded until it looks up the leader:
//   - A client with acks=0 would not send the refused batch again.
//   - A client that pipelines batches without sequences would send it again after later ones.
func (c *produceCall) redirects(s *produceSlot) bool {
	ledElsewhere := s.to.Node >= 0 && s.to.Node != c.b.env.Cluster.NodeID()
	if !ledElsewhere || c.rc.Mode.OneAddress || c.req.Acks == 0 {
		return false
	}
	old := c.b.env.LeaderChanges.Old(s.part.Group, s.to.Epoch)
	if s.sequence.Producer >= 0 {
		return old
	}
	return c.routes().Redirect(s.part.Group, s.to, old)
}

// takeTurn puts a batch on its route, to the current leader. It returns false if the batch must
// fail, because one before it failed for good, or is not settled and can't be waited for.
func (c *produceCall) takeTurn(ctx context.Context, i int) bool {
	s, clk := &c.slots[i], c.b.env.Clock
	raftGroup := s.part.Group
	for {
		s.to.Node, s.to.Epoch = c.b.env.Cluster.Leader(raftGroup)
		incarnation, ok, wait := c.routes().Enter(raftGroup, s.to)
		s.incarnation = incarnation
		if wait == nil {
			return ok
		}
		left := c.remaining()
		if left <= 0 || ctx.Err() != nil || c.settledLater(i) {
			s.incarnation = c.routes().EnterLate(raftGroup)
			return false
		}
		began := c.rc.Quota.Begin()
		late, stop := clock.After(clk, left)
		clock.Select(clk, wait, late, ctx.Done())
		stop()
		c.rc.Quota.Rest(began)
	}
}

// settledLater says whether the same request has an earlier batch for the partition of batch i.
// That batch is settled in the second stage, which begins after this one, so that waiting for it
// would never end.
func (c *produceCall) settledLater(i int) bool {
	for j := range c.slots[:i] {
		if p := c.slots[j].part; p != nil && p.Group == c.slots[i].part.Group {
			return true
		}
	}
	return false
}

// send gives a batch to its partition, or to the ordered stream to the node that leads it. It waits
// for capacity the first time, but not if the batch is sent again.
func (c *produceCall) send(ctx context.Context, i int, again bool) {
	s, b := &c.slots[i], c.b
	raftGroup, n, self := s.part.Group, int64(len(s.records))+batchOverhead, b.env.Cluster.NodeID()
	transaction := c.transaction(s.header[:])
	if transaction != nil {
		n += int64(len(transaction.ID)) // the batch keeps it
	}
	var local request.Partition
	if s.to.Node == self {
		local, _ = b.env.Partitions.Replica(raftGroup)
	}
	switch {
	case s.to.Node < 0:
		c.complete(i, c.notLeader(s.part, "the partition has no leader at the moment"))
		return
	case s.to.Node == self && local == nil:
		c.complete(i, c.notLeader(s.part, "the partition is not open on this node yet"))
		return
	}
	held, ok := c.acquire(ctx, b.inFlight, raftGroup, n, again)
	if !ok {
		c.complete(i, noCapacity())
		return
	}
	began := b.env.Clock.Now()
	unsealed, routes, img, mode, incarnation := c.unsealed, c.routes(), c.img, c.rc.Mode, s.incarnation
	if local != nil {
		produce(local, s.to.Epoch, transaction, s.records, func(r partition.ProduceResult) {
			o := b.outcomeOf(r, img, mode, raftGroup)
			if o.BreaksRoute { // before the next batch gets the capacity
				routes.Break(raftGroup, incarnation, !o.Resendable())
			}
			held.Release(b.env.Clock.Now().Sub(began), r.Err == nil)
			if c := unsealed.Load(); c != nil {
				c.complete(i, o)
			}
		})
		return
	}
	node := uint64(uint32(s.to.Node))
	stream, ok := c.acquire(ctx, b.streams, node, n, again)
	if !ok {
		held.Release(b.env.Clock.Now().Sub(began), false)
		c.complete(i, noCapacity())
		return
	}
	b.metrics.forwarded.Inc()
	batch := &proxy.Batch{RaftGroup: raftGroup, Epoch: s.to.Epoch, Conn: c.conn.id, Incarnation: s.incarnation, Transaction: transaction, Records: s.records}
	routes.Forward(b.env.Forwarder, s.to.Node, batch, func(o proxy.Outcome) {
		took := b.env.Clock.Now().Sub(began)
		stream.Release(took, o.Err == nil)
		held.Release(took, o.Err == nil)
		// The other node names a leader without knowing that the client has only one address.
		if o.Err != nil && (o.Leader == proxy.NoLeader || mode.OneAddress) {
			o.Leader = b.env.OtherLeader(img, mode, raftGroup)
		}
		if c := unsealed.Load(); c != nil {
			c.complete(i, o)
		}
	})
}

func (c *produceCall) acquire(ctx context.Context, of *capacity.Adaptive, key uint64, n int64, again bool) (capacity.Share, bool) {
	if again {
		return of.Add(key, n), true
	}
	defer c.rc.Quota.Rest(c.rc.Quota.Begin())
	return of.Acquire(ctx, key, n, c.remaining)
}

// noCapacity is the outcome of a batch that waited for capacity until its time was over.
func noCapacity() proxy.Outcome {
	o := proxy.Refused(kerr.RequestTimedOut)
	o.Message, o.BreaksRoute = "not written within the timeout: the partition gets records faster than it can write them", true
	return o
}

// check refuses batches for reasons that can be told without the partition.
func (c *produceCall) check(t *metadata.Topic, records []byte) *kerr.Error {
	b := c.b
	switch {
	case c.req.Acks < -1 || c.req.Acks > 1:
		return kerr.InvalidRequiredAcks
	case t.Internal, t.OfRegistry():
		return kerr.InvalidTopicException
	case transactional(records) && (c.req.TransactionID == nil || b.cfg.Transactions == nil || !b.guard.May(c.rc.Subject, auth.Write, auth.TransactionalID, *c.req.TransactionID)):
		return kerr.TransactionalIDAuthorizationFailed
	case len(records) == 0, len(records) > magicAt && records[magicAt] != 2:
		return kerr.InvalidRecord
	case len(records) > magicAt && binary.BigEndian.Uint64(records) != 0: // the leader assigns the base offset
		return kerr.InvalidRecord
	case len(records) > config.MaxBatchBytes: // no topic takes it, and it may not fit into a message between nodes
		return kerr.MessageTooLarge
	case c.rc.Version < 7 && len(records) > attributesAt && record.Codec(records[attributesAt]&7) == record.Zstd:
		return kerr.UnsupportedCompressionType // consumers of the same age could not read it
	}
	return nil
}

// The limit of a partition's bytes in flight begins at startBytes, and never falls below leastBytes
// (capacity.Adaptive). A batch counts batchOverhead more than its records.
const (
	startBytes, leastBytes = 4 << 20, 1 << 20
	batchOverhead          = 512
)

// Offsets in a record batch of version 2. The magic byte is at the same place in every format.
const (
	magicAt      = 16
	attributesAt = 22 // of their low byte
	headerBytes  = record.BatchOverhead
)

func (c *produceCall) routes() *proxy.Routes { return &c.conn.routes }

// final marks a failure that the client must learn of, so that the batch is not sent again from
// here.
func final(o proxy.Outcome) proxy.Outcome {
	o.Final = true
	return o
}

func (c *produceCall) notLeader(p *metadata.Partition, message string) proxy.Outcome {
	o := proxy.Refused(kerr.NotLeaderForPartition)
	o.Message, o.Leader, o.BreaksRoute = message, c.b.env.OtherLeader(c.img, c.rc.Mode, p.Group), true
	return o
}

// outcomeOf converts the result of a partition.
func (b *Broker) outcomeOf(r partition.ProduceResult, img *metadata.Image, mode request.ListenerConfig, raftGroup uint64) proxy.Outcome {
	o := proxy.Outcome{BaseOffset: r.BaseOffset, AppendTime: r.AppendTime, LogStart: r.LogStart, Leader: proxy.NoLeader}
	if r.Err == nil {
		return o
	}
	o.Err, o.Message, o.BaseOffset, o.AppendTime = request.ErrorOf(r.Err), r.Err.Error(), -1, -1
	o.BreaksRoute = breaksRoute(r.Err)
	var bad *partition.RecordErrors
	if errors.As(r.Err, &bad) {
		o.Records = bad.Records
	}
	if o.Err == kerr.NotLeaderForPartition {
		o.Leader = b.env.OtherLeader(img, mode, raftGroup)
	}
	return o
}

// breaksRoute says whether the batches behind a failed one must fail too. That is so after every
// error that clients retry, because a later batch would overtake the retry. There are two
// exceptions, in which this node must not send the batch again or wait for it:
//   - A corrupt batch is at fault itself, and some clients give it up.
//   - An early batch must come again from its client, to show that no batch is before it.
//
// After the other errors, later batches of an idempotent producer fail by their sequence.
func breaksRoute(err error) bool {
	k := request.ErrorOf(err)
	return k.Retriable && k != kerr.CorruptMessage && !errors.Is(err, partition.ErrEarlyBatch)
}

// written says whether this node's replica of a partition has applied the batch with that sequence,
// or a later one.
func (b *Broker) written(raftGroup uint64, s proxy.Sequence) bool {
	p, ok := b.env.Partitions.Replica(raftGroup)
	if !ok {
		return false
	}
	epoch, last, ok := p.LastSequence(s.Producer)
	return ok && epoch == s.Epoch && !(proxy.Sequence{Base: last}).Before(s)
}

// complete records the outcome of a batch. It may be called from any goroutine.
func (c *produceCall) complete(i int, o proxy.Outcome) {
	s := &c.slots[i]
	if o.Err == kerr.OutOfOrderSequenceNumber && c.routes().Broken(s.part.Group, s.incarnation) {
		// The missing batch may be sent again from here and succeed. The client would then see
		// no reason for this error, and give up.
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
	s.finished, s.outcome = true, o
	if c.broke = c.broke || o.BreaksRoute; !o.BreaksRoute {
		s.records = nil
	}
	if c.left--; c.left == 0 {
		close(c.done)
	}
}

// finish is the second stage.
func (c *produceCall) finish(ctx context.Context) (kmsg.Response, error) {
	c.await(ctx)
	for round := 0; c.resend(ctx, round); round++ {
		c.await(ctx)
	}
	c.seal()
	c.leaveRoutes()
	if c.req.Acks != 0 {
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

// seal fixes the outcomes. A batch that has none by now may be written later, or never.
func (c *produceCall) seal() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sealed = true
	c.unsealed.Store(nil)
	for i := range c.slots {
		if s := &c.slots[i]; !s.finished {
			s.outcome = proxy.Refused(kerr.RequestTimedOut)
			s.outcome.Message, s.outcome.BreaksRoute = "not committed within the timeout; the outcome is unknown", true
		}
	}
}

// leaveRoutes takes the batches off their routes.
func (c *produceCall) leaveRoutes() {
	for i := range c.slots {
		s := &c.slots[i]
		if s.part == nil {
			continue
		}
		// Later batches that the producer has already sent must not pass this one. That holds for
		// an early batch too: the partition may have forgotten it when they arrive.
		if s.outcome.BreaksRoute || s.outcome.Err == kerr.NotEnoughReplicas {
			c.routes().RecordGap(s.part.Group, s.sequence)
		}
		if s.outcome.BreaksRoute {
			c.routes().Fail(s.part.Group) // later batches on the route fail too
		} else {
			c.b.leaderless.Forget(s.part.Group) // a leader has answered
		}
		c.routes().Leave(s.part.Group)
	}
}

// await waits until every batch has an outcome, or the time of the request is over.
func (c *produceCall) await(ctx context.Context) {
	select {
	case <-c.done:
		return
	default:
	}
	expired, stop := clock.After(c.b.env.Clock, c.remaining())
	defer stop()
	clock.Select(c.b.env.Clock, c.done, expired, ctx.Done())
}

// remaining returns how much of the request's time is left.
func (c *produceCall) remaining() time.Duration {
	timeout := c.b.cfg.ProduceTimeout
	if ms := c.req.TimeoutMillis; ms > 0 {
		// The client may close the connection after its full timeout. It would then send batches
		// again that are already written.
		timeout = min(timeout, time.Duration(ms)*time.Millisecond*9/10)
	}
	return timeout - c.b.env.Clock.Now().Sub(c.rc.Received)
}

func (c *produceCall) response() *kmsg.ProduceResponse {
	resp := kmsg.NewPtrProduceResponse()
	nodes := request.NodeSet{Image: c.img, Mode: c.rc.Mode}
	i := 0
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(c.req.Topics))
	for t := range c.req.Topics {
		rt, out := &c.req.Topics[t], &resp.Topics[t]
		out.Topic, out.TopicID = rt.Topic, rt.TopicID
		out.Partitions = make([]kmsg.ProduceResponseTopicPartition, len(rt.Partitions))
		for p := range rt.Partitions {
			po, o := &out.Partitions[p], &c.slots[i].outcome
			i++
			po.Default()
			po.Partition = rt.Partitions[p].Partition
			po.BaseOffset, po.LogAppendTime, po.LogStartOffset = o.BaseOffset, o.AppendTime, o.LogStart
			if o.Err == nil {
				continue
			}
			c.b.env.CountRefusal(c.rc.Key, o.Err)
			po.ErrorCode, po.ErrorMessage = request.KnownError(o.Err, c.rc).Code, &o.Message
			if o.Err == kerr.TransactionAbortable && c.rc.Version < 11 {
				po.ErrorCode = kerr.InvalidTxnState.Code
			}
			for _, re := range o.Records {
				e := kmsg.NewProduceResponseTopicPartitionErrorRecord()
				e.RelativeOffset, e.ErrorMessage = re.Index, kmsg.StringPtr(re.Message)
				po.ErrorRecords = append(po.ErrorRecords, e)
			}
			if o.Err == kerr.NotLeaderForPartition && c.rc.Version >= 10 && nodes.Add(o.Leader.Node) {
				po.CurrentLeader.LeaderID, po.CurrentLeader.LeaderEpoch = o.Leader.Node, o.Leader.Epoch
			}
		}
	}
	for _, n := range nodes.Nodes {
		b, at := kmsg.NewProduceResponseBroker(), nodes.At(n)
		b.NodeID, b.Host, b.Port, b.Rack = n.ID, at.Host, at.Port, request.RackOf(n)
		resp.Brokers = append(resp.Brokers, b)
	}
	return resp
}
