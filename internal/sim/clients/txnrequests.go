package clients

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

// This file has the requests of transactional producers, and their handling of the answers.

// responseClass is a producer's interpretation of a response.
type responseClass int

const (
	accepted   responseClass = iota
	unanswered               // the outcome is unknown
	retriable                // the request is to be sent again
	abortable                // the transaction must be aborted
	fenced                   // the producer must end
)

// classify interprets a response as Kafka's producers do.
func (p *txnProducer) classify(what string, code int16, err error) responseClass {
	k := typed(code)
	switch {
	case err != nil:
		p.w.Log("%s: %s of %+v: %v", p.id.Name, what, p.identity, err)
	case k != nil:
		p.w.Counts[what+": "+k.Message]++
		p.w.Log("%s: %s of %+v: %s", p.id.Name, what, p.identity, k.Message)
	}
	switch {
	case err != nil:
		return unanswered
	case k == nil:
		return accepted
	case k == kerr.OutOfOrderSequenceNumber && p.repeats:
		return abortable
	case k == kerr.InvalidProducerEpoch, k == kerr.ProducerFenced:
		p.checkFenced(what)
		return fenced
	case k == kerr.InvalidTxnState, k == kerr.TransactionAbortable, k == kerr.InvalidProducerIDMapping, k == kerr.UnknownProducerID:
		return abortable
	case k.Retriable, k == kerr.ConcurrentTransactions:
		return retriable
	}
	p.w.Fail("%s: %s of %+v: %v, which ends a client", p.id.Name, what, p.identity, k)
	return fenced
}

// persist repeats a request until it gets a response that is not retriable.
func (p *txnProducer) persist(ask func() responseClass) responseClass {
	for {
		if v := ask(); v != unanswered && v != retriable {
			return v
		}
		p.Sleep(p.Between(5*ms, 50*ms))
	}
}

// coordinatorConn is a connection to a coordinator.
type coordinatorConn struct {
	kind int8
	key  string // a group or a transactional id
	*Conn
}

// The kinds of coordinators, by Kafka's numbers.
const (
	coordinatorOfGroups       = 0
	coordinatorOfTransactions = 1
)

func (c *coordinatorConn) hangUp() {
	if c.Conn != nil {
		c.Close()
		c.Conn = nil
	}
}

// connectCoordinator asks any node for a coordinator, and connects to it. After a pause it returns
// nil if there is none at the moment.
func (c *Client) connectCoordinator(kind int8, key string) (found *Conn) {
	if k := c.AnyNode(); k != nil {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.SetVersion(3)
		req.CoordinatorKey, req.CoordinatorType = key, kind
		resp, err := k.Ask(req, nil)
		k.Close()
		if err == nil {
			r := resp.(*kmsg.FindCoordinatorResponse)
			if r.ErrorCode == 0 {
				found = c.Dial(r.NodeID)
			} else if code := typed(r.ErrorCode); code != kerr.CoordinatorNotAvailable {
				c.w.Fail("%s: finding its coordinator: %v", key, code)
			}
		}
	}
	if found == nil {
		c.Sleep(c.Between(10*ms, 100*ms))
	}
	return found
}

// ask sends a request to a coordinator. heard, if it is not nil, is called when the coordinator
// answers, even if the answer is lost.
func (p *txnProducer) ask(
	c *coordinatorConn, what string, req kmsg.Request, code func(kmsg.Response) int16,
	heard func(kmsg.Response, *kerr.Error),
) (kmsg.Response, responseClass) {
	if c.Conn == nil || c.broken {
		if c.Conn = p.connectCoordinator(c.kind, c.key); c.Conn == nil {
			return nil, retriable
		}
	}
	resp, err := c.Ask(req, func(resp kmsg.Response) {
		if heard != nil {
			heard(resp, typed(code(resp)))
		}
	})
	if err != nil {
		c.hangUp()
		return nil, p.classify(what, 0, err)
	}
	v := p.classify(what, code(resp), nil)
	if k := typed(code(resp)); k == kerr.NotCoordinator || k == kerr.CoordinatorNotAvailable {
		c.hangUp()
	}
	return resp, v
}

// initialize gets a producer id and epoch, which fences all earlier producers with the transactional id.
func (p *txnProducer) initialize() responseClass {
	raises := p.raises
	p.raises = false
	return p.persist(func() responseClass {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.SetVersion(4)
		req.TransactionalID, req.TransactionTimeoutMillis = &p.id.Name, int32(p.timeout/time.Millisecond)
		if raises {
			req.ProducerID, req.ProducerEpoch = p.identity.ID, p.identity.Epoch
		}
		p.pending++
		resp, v := p.ask(&p.ids, "InitProducerId", req, func(r kmsg.Response) int16 { return r.(*kmsg.InitProducerIDResponse).ErrorCode },
			func(resp kmsg.Response, k *kerr.Error) {
				if r := resp.(*kmsg.InitProducerIDResponse); k == nil {
					p.id.Initialized(checks.Identity{ID: r.ProducerID, Epoch: r.ProducerEpoch})
				}
			})
		if v != unanswered {
			p.pending--
		}
		if v == accepted {
			r := resp.(*kmsg.InitProducerIDResponse)
			p.become(checks.Identity{ID: r.ProducerID, Epoch: r.ProducerEpoch})
		}
		return v
	})
}

// become gives the producer an identity. Sequence numbers begin again with each epoch.
func (p *txnProducer) become(x checks.Identity) {
	if x == p.identity {
		return
	}
	p.identity, p.repeats = x, false
	for _, r := range p.routes {
		r.next, r.known, r.again = 0, false, 0
	}
}

// addPartitions adds partitions to the transaction, as producers do with version 1.
func (p *txnProducer) addPartitions(routes []*txnRoute) responseClass {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.SetVersion(3)
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = p.id.Name, p.identity.ID, p.identity.Epoch
	t := kmsg.NewAddPartitionsToTxnRequestTopic()
	t.Topic = checks.TransactionTopic
	for _, r := range routes {
		t.Partitions = append(t.Partitions, r.part.Index)
	}
	req.Topics = append(req.Topics, t)
	_, v := p.ask(&p.ids, "AddPartitionsToTxn", req, func(r kmsg.Response) int16 {
		return r.(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode
	}, nil)
	return v
}

// commitOffset writes the tag of a transaction as an offset of the group.
func (p *txnProducer) commitOffset(t *checks.Transaction) responseClass {
	if !p.version2 {
		if v := p.persist(p.addOffsets); v != accepted {
			return v
		}
	}
	v := p.persist(func() responseClass { return p.tryOffset(t) })
	t.Offset = t.Offset || v == accepted
	return v
}

func (p *txnProducer) addOffsets() responseClass {
	req := kmsg.NewPtrAddOffsetsToTxnRequest()
	req.SetVersion(3)
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = p.id.Name, p.identity.ID, p.identity.Epoch, p.id.Group
	_, v := p.ask(&p.ids, "AddOffsetsToTxn", req, func(r kmsg.Response) int16 { return r.(*kmsg.AddOffsetsToTxnResponse).ErrorCode }, nil)
	return v
}

func (p *txnProducer) tryOffset(t *checks.Transaction) responseClass {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	if req.SetVersion(3); p.version2 {
		req.SetVersion(5)
	}
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = p.id.Name, p.identity.ID, p.identity.Epoch, p.id.Group
	rt := kmsg.NewTxnOffsetCommitRequestTopic()
	rt.Topic = checks.TransactionTopic
	rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	rp.Offset = int64(t.Tag)
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	_, v := p.ask(&p.group, "TxnOffsetCommit", req, func(r kmsg.Response) int16 {
		return r.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	}, nil)
	return v
}

// checkOffset fetches the offset of the group, which tells how earlier transactions have ended. If the producer has just
// been initialized, no offset of an earlier transaction may still be pending.
func (p *txnProducer) checkOffset(initialized bool) {
	p.persist(func() responseClass {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.SetVersion(7)
		req.Group, req.RequireStable = p.id.Group, true
		t := kmsg.NewOffsetFetchRequestTopic()
		t.Topic, t.Partitions = checks.TransactionTopic, []int32{0}
		req.Topics = append(req.Topics, t)
		resp, v := p.ask(&p.group, "fetch of offsets", req, func(r kmsg.Response) int16 {
			found, code := fetched(r.(*kmsg.OffsetFetchResponse))
			if code == 0 {
				code = found[0].code
			}
			if initialized && typed(code) == kerr.UnstableOffsetCommit {
				p.w.Fail("%s: an offset is still to be committed, and InitProducerId has been answered", p.id.Name)
			}
			return code
		}, nil)
		if v == accepted {
			found, _ := fetched(resp.(*kmsg.OffsetFetchResponse))
			p.id.CheckOffset(found[0].offset)
		}
		return v
	})
}

// askEnd asks for the end of a transaction.
func (p *txnProducer) askEnd(t *checks.Transaction, commit bool) responseClass {
	req := kmsg.NewPtrEndTxnRequest()
	if req.SetVersion(3); p.version2 {
		req.SetVersion(5)
	}
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = p.id.Name, p.identity.ID, p.identity.Epoch, commit
	asked := t.AskEnd(p.identity, commit)
	resp, v := p.ask(&p.ids, "EndTxn", req, func(r kmsg.Response) int16 { return r.(*kmsg.EndTxnResponse).ErrorCode },
		func(_ kmsg.Response, k *kerr.Error) { asked.Answered(k) })
	if r, ok := resp.(*kmsg.EndTxnResponse); v == accepted && ok && p.version2 {
		p.become(checks.Identity{ID: r.ProducerID, Epoch: r.ProducerEpoch})
	}
	return v
}

// write has a few batches of a transaction stored in a partition, in order.
func (p *txnProducer) write(t *checks.Transaction, r *txnRoute) responseClass {
	var batches []*checks.TaggedBatch
	for n := 1 + p.Rand.IntN(3); n > 0; n-- {
		count := int32(1 + p.Rand.IntN(3))
		if r.again > 0 {
			count, r.again, p.repeats = r.again, 0, true
		}
		batches = append(batches, t.NewBatch(r.part, p.identity, r.next, count, p.Rand.IntN(p.w.Workload.ValueBytes)))
		r.next += count
	}
	for tries := 1; len(batches) > 0; tries++ {
		if r.conn == nil || r.conn.broken {
			if r.conn = p.connectLeader(r.part); r.conn == nil {
				continue
			}
		}
		first := batches[0]
		var v responseClass
		batches, v = p.send(r, batches)
		switch {
		case v == abortable || v == fenced:
			return v
		case v == accepted && !p.version2 && len(batches) == 0 && p.Rand.IntN(20) == 0:
			// Pretend that the response came too late for the producer. KafkaJS then reuses the sequence number for
			// another batch, in the next transaction.
			p.w.Counts["sequence numbers used again"]++
			r.next, r.again, p.keeps = first.Sequence, first.Count, true
			return abortable
		case v == accepted:
			continue
		}
		if r.conn.Close(); tries > 3 && p.Rand.IntN(4) == 0 {
			return abortable // The producer gives up retrying.
		}
		p.Sleep(p.Between(ms, 50*ms))
	}
	return accepted
}

// connectLeader connects to the leader of a partition. After a pause it returns nil if that can't
// be done at the moment.
func (c *Client) connectLeader(part *checks.Partition) (k *Conn) {
	if l := c.findLeader(part); l > 0 {
		k = c.Dial(l)
	}
	if k == nil {
		c.Sleep(c.Between(5*ms, 60*ms))
	}
	return k
}

// send sends batches without waiting for the answers in between. It returns those that are still to
// be stored, and the class of the response to the first of them.
func (p *txnProducer) send(r *txnRoute, batches []*checks.TaggedBatch) (left []*checks.TaggedBatch, v responseClass) {
	n := len(batches)
	if !p.version2 && !r.known {
		n = 1 // a server accepts any sequence number from a producer that it does not know
	}
	answers := make([]*answer, n)
	for i, b := range batches[:n] {
		answers[i] = p.produce(r.conn, b)
	}
	for _, a := range answers {
		r.conn.await(a, p.w.Workload.Patience)
		if v != accepted {
			continue // This batch has failed because an earlier batch did.
		}
		code := int16(0)
		if a.err == nil {
			code = produced(a.resp).ErrorCode
		}
		if v = p.classify("Produce", code, a.err); v == accepted {
			r.known, batches = true, batches[1:]
		}
	}
	return batches, v
}

// produce sends a batch.
func (p *txnProducer) produce(k *Conn, b *checks.TaggedBatch) *answer {
	req := kmsg.NewPtrProduceRequest()
	if req.SetVersion(9); p.version2 {
		req.SetVersion(12)
	}
	req.TransactionID, req.Acks, req.TimeoutMillis = &p.id.Name, -1, int32(p.w.Workload.Patience/time.Millisecond)
	t := kmsg.NewProduceRequestTopic()
	t.Topic = b.Part.Topic
	tp := kmsg.NewProduceRequestTopicPartition()
	tp.Partition, tp.Records = b.Part.Index, b.Bytes
	t.Partitions = append(t.Partitions, tp)
	req.Topics = append(req.Topics, t)
	replaced := p.id.Replaced(p.identity)
	return k.send(req, func(resp kmsg.Response) {
		if r := produced(resp); r.ErrorCode == 0 {
			b.Acknowledge(r.BaseOffset, replaced)
		}
	})
}
