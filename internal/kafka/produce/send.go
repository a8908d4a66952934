package produce

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// admission says what a batch does at a limit that is used up.
type admission uint8

const (
	waitForCapacity admission = iota // it waits until the request's time is over
	exceedCapacity                   // it is counted, and proceeds at once
)

// attempt is one try to write a batch.
type attempt struct {
	slot        int
	transaction *partition.Transaction
	bytes       int64 // what the batch counts against each limit
	holder      *waits.Holder
}

// send gives batch i to its partition, or to the ordered stream to the node that leads it.
func (c *produceCall) send(ctx context.Context, i int, admit admission) {
	s := &c.slots[i]
	if !proxy.IsNode(s.leader.Node) {
		c.complete(i, c.notLeader(s.part, "the partition has no leader at the moment"))
		return
	}

	var local request.Partition
	ledHere := s.leader.Node == c.env.Cluster.NodeID()
	if ledHere {
		local, _ = c.env.Partitions.Replica(s.part.Group)
		if local == nil {
			c.complete(i, c.notLeader(s.part, "the partition is not open on this node yet"))
			return
		}
	}

	bytes := int64(len(s.records)) + batchOverhead
	transaction := c.transaction(s.header[:])
	if transaction != nil {
		bytes += int64(len(transaction.ID)) // The batch keeps the id in memory.
	}

	try := attempt{slot: i, transaction: transaction, bytes: bytes, holder: c.rc.Holder}
	if ledHere {
		c.sendLocal(ctx, local, try, admit)
	} else {
		c.forward(ctx, try, admit)
	}
}

// sendLocal gives a batch to a partition that this node leads.
func (c *produceCall) sendLocal(ctx context.Context, local request.Partition, try attempt, admit admission) {
	s := &c.slots[try.slot]
	ticket, ok := c.enter(ctx, local.Backlog(), try.bytes, admit)
	if !ok {
		c.complete(try.slot, windowFull())
		return
	}
	try.holder.Add(waits.PartitionWrites, try.bytes)

	// The callback must not refer to c or s (see produceCall.unsealed).
	engine := c.engine
	unsealed := c.unsealed
	routes := c.routes()
	img := c.img
	mode := c.rc.Mode
	raftGroup := s.part.Group
	incarnation := s.incarnation

	if codecOf(s.records) != record.None { // The partition decompresses the batch during the call.
		try.holder.Add(waits.Decompression, try.bytes)
		defer try.holder.Add(waits.Decompression, -try.bytes)
	}

	req := writeRequest(s.leader.Epoch, try.transaction, s.validation, s.records)
	req.Ticket = ticket
	req.Delay = c.delayOf(s, admit)
	if req.Delay == partition.ThroughBucket {
		c.delayed.add(len(req.Records))
	}

	local.Write(req, func(r partition.ProduceResult) {
		o := engine.outcomeOf(r, img, mode, raftGroup)
		if o.BreaksRoute { // The partition lets the next batch proceed only after this call.
			routes.Break(raftGroup, incarnation, !o.Resendable())
		}
		try.holder.Add(waits.PartitionWrites, -try.bytes)

		if call := unsealed.Load(); call != nil {
			call.complete(try.slot, o)
		}
	})
}

// forward gives a batch to the ordered stream to its leader's node.
func (c *produceCall) forward(ctx context.Context, try attempt, admit admission) {
	s := &c.slots[try.slot]
	inFlight, ok := c.acquire(ctx, c.engine.Limits.InFlight, s.part.Group, try.bytes, admit)
	if !ok {
		c.complete(try.slot, windowFull())
		return
	}
	began := c.env.Clock.Now()
	try.holder.Add(waits.PartitionWrites, try.bytes)

	stream, ok := c.acquireStream(ctx, s.leader.Node, try.bytes, admit)
	if !ok {
		inFlight.Release(c.env.Clock.Now().Sub(began), false)
		try.holder.Add(waits.PartitionWrites, -try.bytes)
		c.complete(try.slot, noCapacity())
		return
	}

	forwarding := &c.conn.forwarding
	forwarding.Add(try.bytes)
	try.holder.Add(waits.ForwardedWrites, try.bytes)
	c.engine.metrics.forwarded.Inc()
	batch := &proxy.Batch{
		RaftGroup:   s.part.Group,
		Epoch:       s.leader.Epoch,
		Conn:        c.conn.id,
		Incarnation: s.incarnation,
		Transaction: try.transaction,
		Validation:  s.validation,
		Records:     s.records,
	}

	// The callback must not refer to c, s or batch (see produceCall.unsealed).
	env := c.env
	unsealed := c.unsealed
	img := c.img
	mode := c.rc.Mode
	raftGroup := s.part.Group

	c.routes().Forward(env.Forwarder, s.leader.Node, batch, func(o proxy.Outcome) {
		took := env.Clock.Now().Sub(began)
		written := o.Err == nil
		stream.release(try.bytes, took, written)
		forwarding.Add(-try.bytes)
		try.holder.Add(waits.ForwardedWrites, -try.bytes)
		inFlight.Release(took, written)
		try.holder.Add(waits.PartitionWrites, -try.bytes)

		// The other node names a leader without knowing that the client is in proxy mode.
		if !written && (o.Leader == proxy.NoLeader || mode.ProxyMode) {
			o.Leader = env.OtherLeader(img, mode, raftGroup)
		}

		if call := unsealed.Load(); call != nil {
			call.complete(try.slot, o)
		}
	})
}

// writeRequest returns the request for a local partition, which accepts the batch only in the Raft term given by epoch.
// The term is fixed because another replica may have been the leader between two terms of this node.
func writeRequest(epoch int32, t *partition.Transaction, v *partition.ValidationResult, records []byte) partition.WriteRequest {
	req := partition.WriteRequest{Records: records, Origin: partition.FromClient, Term: uint64(uint32(epoch)), Transaction: t}
	if v != nil {
		req.Validation = *v
	}
	return req
}

// enter takes n bytes of a backlog's window. It returns false if the request has ended during the wait.
func (c *produceCall) enter(ctx context.Context, b *backlog.Backlog, n int64, admit admission) (backlog.Ticket, bool) {
	if admit == exceedCapacity {
		return b.Reenter(n), true
	}

	began := c.rc.Quota.Begin()
	defer c.rc.Quota.ExcludeWait(began)
	return b.Enter(ctx, n, c.remaining)
}

// acquire takes n bytes of a limit. It returns false if the request has ended during the wait.
func (c *produceCall) acquire(ctx context.Context, limit *capacity.Adaptive, key uint64, n int64, admit admission) (capacity.Share, bool) {
	if admit == exceedCapacity {
		return limit.Add(key, n), true
	}

	began := c.rc.Quota.Begin()
	defer c.rc.Quota.ExcludeWait(began)
	return limit.Acquire(ctx, key, n, c.remaining)
}

// streamShare is what a forwarded batch holds of the stream to its leader, and of its connection's part of that stream.
type streamShare struct {
	stream     *capacity.Limit
	connection capacity.Share
}

func (s streamShare) release(n int64, took time.Duration, written bool) {
	s.stream.Release(n)
	s.connection.Release(took, written)
}

// acquireStream takes the capacity for forwarding n bytes to a node. After a leader change, a bulk load would put its
// whole backlog into the stream, ahead of all other clients. Behind a single endpoint forwarding is the normal path, and
// a connection may use the whole stream.
func (c *produceCall) acquireStream(ctx context.Context, node int32, n int64, admit admission) (s streamShare, ok bool) {
	connectionKey := c.conn.id<<32 | uint64(uint32(node))

	admitConnection := admit
	if c.rc.Mode.ProxyMode {
		admitConnection = exceedCapacity
	}
	s.connection, ok = c.acquire(ctx, c.engine.Limits.Connections, connectionKey, n, admitConnection)
	if !ok {
		return s, false
	}

	stream := c.engine.Stream(node)
	s.stream = stream.Bytes
	if s.stream.TryAcquire(n) {
		return s, true
	}

	isLight := c.conn.forwarding.Load()+n <= int64(c.engine.cfg.ForwardBytes/lightConnectionDivisor)
	if isLight { // It uses the reserve instead of queueing behind bulk loads.
		s.stream = stream.Reserve
	}
	if admit == exceedCapacity {
		s.stream.Add(n)
		return s, true
	}

	began := c.rc.Quota.Begin()
	defer c.rc.Quota.ExcludeWait(began)
	ok = s.stream.TryAcquire(n) || s.stream.Acquire(ctx, n, c.remaining(), nil)
	if !ok {
		s.connection.Release(0, false)
	}
	return s, ok
}

// noCapacity is the outcome of a batch that waited for capacity until its time was over.
func noCapacity() proxy.Outcome {
	const message = "not written within the timeout: the partition gets records faster than it can write them"
	return proxy.RouteFailure(kerr.RequestTimedOut, message)
}

// windowFull is noCapacity for a batch that waited for its partition's window.
func windowFull() proxy.Outcome {
	o := noCapacity()
	o.Overloaded = true
	return o
}
