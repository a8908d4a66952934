package clients

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/numbered"
)

// The kinds of writers.
const (
	idempotent = iota
	plain
	transactional
)

// numberedWriter writes to all partitions of a topic, up to five batches to each without waiting
// for answers. It repeats batches that were not acknowledged. A plain writer drops them instead.
type numberedWriter struct {
	*user
	kind        int
	version2    bool // transactions have an epoch each, and partitions join them by writing (KIP-890)
	identity    checks.Identity
	coordinator coordinatorConn
	unsure      bool // an InitProducerId request got no response, and may still replace the identity
	replaced    bool // such a request has replaced the present identity
	streams     int  // how many streams a plain writer has begun
	out         []*outbox
}

// outbox holds a writer's batches for a partition.
type outbox struct {
	numbered.Stream
	next  int32            // the next sequence number
	made  int              // number of batches so far
	queue []*numberedBatch // batches that may not be stored yet, oldest first
	all   []*numberedBatch // all batches of the transaction
}

type numberedBatch struct {
	nth         int // the batch's number in the partition
	from, count int // numbers of its records
	sequence    int32
	bytes       []byte
	a           *answer // the answer to the last attempt, nil if it was not sent
}

func (x *numberedWriter) run() {
	defer x.hangUp()
	defer x.coordinator.hangUp()
	x.coordinator = coordinatorConn{kind: coordinatorOfTransactions, key: x.n.Name + " " + x.name}
	for p := range x.n.parts {
		x.out = append(x.out, &outbox{Stream: numbered.Stream{Writer: x.name, Partition: p}})
	}
	if x.kind != plain {
		x.initialize()
	}
	for round := 0; !x.n.Stopped && !x.over; round++ {
		x.round(round%3 == 2)
		if x.Sleep(x.Between(0, time.Second)); x.Rand.IntN(20) == 0 {
			x.hangUp()
		}
	}
}

// initialize gets a producer id and epoch.
func (x *numberedWriter) initialize() {
	for !x.over {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.SetVersion(4)
		req.TransactionTimeoutMillis = int32(15 * time.Minute / time.Millisecond) // longer than all pauses
		if x.kind == transactional {
			req.TransactionalID = &x.coordinator.key
		}
		resp := x.coordinate("InitProducerId", req, func(r kmsg.Response) int16 { return r.(*kmsg.InitProducerIDResponse).ErrorCode })
		if resp != nil {
			r := resp.(*kmsg.InitProducerIDResponse)
			x.become(checks.Identity{ID: r.ProducerID, Epoch: r.ProducerEpoch})
			return
		}
	}
}

func (x *numberedWriter) become(as checks.Identity) {
	if as == x.identity {
		return
	}
	x.identity, x.replaced = as, false
	for _, o := range x.out {
		o.next = 0
	}
}

// coordinate sends a request to the coordinator until it is carried out. It returns nil if the
// writer has lost its identity.
func (x *numberedWriter) coordinate(what string, req kmsg.Request, code func(kmsg.Response) int16) kmsg.Response {
	for ; !x.over; x.Sleep(x.Between(5*ms, 50*ms)) {
		if x.kind != transactional {
			x.coordinator.hangUp()
			x.coordinator.Conn = x.AnyNode()
		} else if x.coordinator.Conn == nil || x.coordinator.broken {
			x.coordinator.Conn = x.connectCoordinator(x.coordinator.kind, x.coordinator.key)
		}
		if x.coordinator.Conn == nil {
			continue
		}
		resp, err := x.coordinator.Ask(req, nil)
		if err != nil {
			x.unsure = x.unsure || x.kind == transactional && req.Key() == int16(kmsg.InitProducerID)
			x.coordinator.hangUp()
			continue
		}
		switch k := typed(code(resp)); {
		case k == nil:
			return resp
		case x.lost(k):
			return nil
		case !x.retry(what, k):
			return nil
		case k == kerr.NotCoordinator, k == kerr.CoordinatorNotAvailable:
			x.coordinator.hangUp()
		}
	}
	return nil
}

// lost reports whether an error code means that a delayed InitProducerId request has replaced the writer's producer id
// or epoch. The writer then has to restart.
func (x *numberedWriter) lost(code *kerr.Error) bool {
	lost := x.unsure && (code == kerr.InvalidProducerEpoch || code == kerr.ProducerFenced)
	x.replaced = x.replaced || lost
	return lost
}

// round writes some batches to each partition. A transactional writer does it in one transaction.
func (x *numberedWriter) round(abort bool) {
	for _, o := range x.out {
		o.all = nil
		for range 1 + x.Rand.IntN(maxInFlight) {
			x.add(o)
		}
	}
	if x.kind == transactional && !x.version2 && !x.join() {
		x.restart()
		return
	}
	for x.flush() {
		x.learn()
		x.Sleep(x.Between(5*ms, 100*ms))
		for _, o := range x.out {
			// A partition remembers the last maxInFlight batches of a producer. With more, it would
			// not recognise a repeated batch.
			if len(o.queue) > 0 && o.made-o.queue[0].nth < maxInFlight && x.Rand.IntN(2) == 0 {
				x.add(o)
			}
		}
	}
	if x.kind != transactional || x.over {
		return
	}
	if x.replaced || !x.end(!abort) {
		x.restart()
		return
	}
	outcome := numbered.Acknowledged
	if abort {
		outcome = numbered.Aborted
	}
	for _, o := range x.out {
		for _, b := range o.all {
			x.settle(o, b, outcome)
		}
	}
}

// restart gets a new identity for a writer that has lost its own, and drops the batches that may
// not be stored.
func (x *numberedWriter) restart() {
	for _, o := range x.out {
		o.queue = nil
	}
	if !x.over && x.w.Failed == nil {
		x.w.Counts["numbered writers replaced"]++
		x.initialize()
	}
}

func (x *numberedWriter) settle(o *outbox, b *numberedBatch, f numbered.Outcome) {
	for i := range b.count {
		x.n.ledger.Settle(o.Stream, b.from+i, f)
	}
}

// add makes a batch.
func (x *numberedWriter) add(o *outbox) {
	b := &numberedBatch{nth: o.made, count: 1 + x.Rand.IntN(3), sequence: o.next}
	o.made++
	to := record.NewBuilder()
	if x.kind != plain {
		to.ProducerID, to.ProducerEpoch, to.BaseSequence, to.Transactional = x.identity.ID, x.identity.Epoch, b.sequence, x.kind == transactional
	}
	for i := range b.count {
		number := x.n.ledger.Next(o.Stream)
		if i == 0 {
			b.from = number
		}
		to.Add(x.w.Clock.Now().UnixMilli(), []byte(o.Writer), []byte(strconv.Itoa(number)))
	}
	b.bytes, _ = to.Build()
	o.next += int32(b.count)
	o.queue, o.all = append(o.queue, b), append(o.all, b)
}

// flush sends the queued batches, waits for the answers, and returns whether there is more to do.
func (x *numberedWriter) flush() (more bool) {
	if x.asked.IsZero() {
		x.learn()
	}
	for _, leader := range slices.Compact(slices.Sorted(slices.Values(x.leaders))) {
		// Like Kafka's clients, the writer begins each connection with its oldest batch. A partition
		// relies on that to find the first batch of a producer that it does not know.
		if k := x.to(leader); k != nil {
			for nth := range maxInFlight {
				x.sendNth(nth, leader, k)
			}
		}
	}
	for _, o := range x.out {
		o.queue = slices.DeleteFunc(slices.Clone(o.queue), func(b *numberedBatch) bool { return x.stored(o, b) })
		if x.kind == plain && len(o.queue) > 0 {
			// These batches may still be written, after later ones. So the next batches belong to a
			// new stream.
			o.queue = nil
			x.streams++
			o.Writer = fmt.Sprintf("%s, stream %d", x.name, x.streams)
		}
		more = more || len(o.queue) > 0
	}
	return more && !x.replaced && !x.over && x.w.Failed == nil
}

// sendNth sends the nth batch of each of a leader's partitions, in one request.
func (x *numberedWriter) sendNth(nth int, leader int32, k *Conn) {
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.TopicID = x.n.Name, x.n.id
	var batches []*numberedBatch
	for i, o := range x.out {
		if nth < len(o.queue) && x.leaders[i] == leader {
			p := kmsg.NewProduceRequestTopicPartition()
			p.Partition, p.Records = o.Partition, o.queue[nth].bytes
			t.Partitions = append(t.Partitions, p)
			batches = append(batches, o.queue[nth])
		}
	}
	if len(batches) == 0 {
		return
	}
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(13)
	if x.kind == transactional {
		req.TransactionID = &x.coordinator.key
		if !x.version2 {
			req.SetVersion(11)
		}
	}
	req.Acks, req.TimeoutMillis, req.Topics = -1, int32(x.w.Workload.Patience/time.Millisecond), append(req.Topics, t)
	a := k.send(req, nil)
	for _, b := range batches {
		b.a = a
	}
}

// stored waits for the answer to a batch, and says whether the partition has it.
func (x *numberedWriter) stored(o *outbox, b *numberedBatch) bool {
	a := b.a
	if b.a = nil; a == nil {
		return false
	}
	if !a.done {
		for _, node := range slices.Sorted(maps.Keys(x.conns)) {
			if k := x.conns[node]; slices.Contains(k.asked, a) {
				k.await(a, x.w.Workload.Patience)
			}
		}
	}
	if a.err != nil {
		return false
	}
	for _, p := range a.resp.(*kmsg.ProduceResponse).Topics[0].Partitions {
		if p.Partition != o.Partition {
			continue
		}
		switch k := typed(p.ErrorCode); {
		case k == nil, k == kerr.DuplicateSequenceNumber:
			if x.kind != transactional {
				x.settle(o, b, numbered.Acknowledged)
			}
			return true
		case k == kerr.OutOfOrderSequenceNumber && b != o.queue[0]: // because an earlier batch has failed
		case x.lost(k):
		default:
			x.retry(fmt.Sprintf("writing to partition %d", o.Partition), k)
		}
	}
	return false
}

// join adds all partitions to the transaction.
func (x *numberedWriter) join() bool {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.SetVersion(3)
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = x.coordinator.key, x.identity.ID, x.identity.Epoch
	t := kmsg.NewAddPartitionsToTxnRequestTopic()
	t.Topic = x.n.Name
	for p := range x.n.parts {
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	return x.coordinate("AddPartitionsToTxn", req, func(r kmsg.Response) int16 {
		return r.(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode
	}) != nil
}

// end ends the transaction.
func (x *numberedWriter) end(commit bool) bool {
	req := kmsg.NewPtrEndTxnRequest()
	if req.SetVersion(3); x.version2 {
		req.SetVersion(5)
	}
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = x.coordinator.key, x.identity.ID, x.identity.Epoch, commit
	resp := x.coordinate("EndTxn", req, func(r kmsg.Response) int16 { return r.(*kmsg.EndTxnResponse).ErrorCode })
	if resp == nil {
		return false
	}
	if r := resp.(*kmsg.EndTxnResponse); x.version2 {
		x.become(checks.Identity{ID: r.ProducerID, Epoch: r.ProducerEpoch})
	}
	return true
}
