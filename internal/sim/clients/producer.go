package clients

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

// maxInFlight is the number of batches that a producer has under way at most, as in Kafka's
// clients.
const maxInFlight = 5

// producer is a client that writes to one partition. An idempotent producer sends batches again until they are
// acknowledged, with the same sequence numbers. A non-idempotent producer drops a batch that it has sent if the answer
// is not a success.
type producer struct {
	*Client
	checks.Sender
	nth      int             // number of the next batch
	queue    []*checks.Batch // not acknowledged, oldest first
	inFlight []*attempt
	conn     *Conn
	leader   int32 // the node that it believes to be the leader, or 0
	known    bool  // a batch was acknowledged
	budget   int   // how many batches it may still make, -1: any number
	failures int
	// Only flood uses these. stored is the end offset of the last acknowledged batch, and unknownOutcome is true if the
	// outcome of a later batch is unknown.
	stored         int64
	unknownOutcome bool
}

// attempt is one sending of a batch.
type attempt struct {
	b *checks.Batch
	a *answer
	// at is when it was sent.
	at time.Time
}

func (w *Load) newProducer(part *checks.Partition, idempotent bool, budget int) *producer {
	p := &producer{Sender: checks.Sender{Partition: part, Idempotent: idempotent, ID: -1}, budget: budget}
	p.Client = w.NewClient(func(*Client) { p.run() })
	w.producers = append(w.producers, p)
	return p
}

func (p *producer) idle() bool { return len(p.queue) == 0 && (p.w.Ending || p.budget == 0) }

// run produces until the load ends.
func (p *producer) run() {
	w := p.w
	for !w.Created[p.Partition.TopicIndex] {
		p.Sleep(20 * ms)
	}
	for p.Idempotent && p.ID < 0 {
		p.initID()
	}
	for {
		if p.conn == nil || p.conn.broken {
			p.connect()
			continue
		}
		if !p.useConnection() {
			p.conn.Close()
			p.conn = nil
		}
	}
}

// initID gets a producer id.
func (p *producer) initID() {
	w := p.w
	k := p.AnyNode()
	if k == nil {
		p.Sleep(p.Between(5*ms, 50*ms))
		return
	}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.SetVersion(4)
	req.TransactionTimeoutMillis = 60000
	resp, err := k.Ask(req, nil)
	defer k.Close()
	if err != nil {
		return
	}
	r := resp.(*kmsg.InitProducerIDResponse)
	if r.ErrorCode != 0 {
		p.Sleep(p.Between(5*ms, 50*ms))
		return
	}
	w.Model.CheckProducerID(r.ProducerID)
	p.ID = r.ProducerID
}

// connect finds the leader and connects to it.
func (p *producer) connect() {
	if p.leader == 0 {
		p.leader = p.Client.findLeader(p.Partition)
	}
	if p.leader > 0 {
		p.conn = p.Client.Dial(p.leader)
	}
	if p.conn == nil {
		p.leader = 0
		p.Sleep(p.Between(5*ms, 60*ms))
	}
}

// findLeader asks any node for the leader of a partition. It returns 0 if that is not known.
func (c *Client) findLeader(part *checks.Partition) int32 {
	k := c.AnyNode()
	if k == nil {
		return 0
	}
	defer k.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(12)
	t := kmsg.NewMetadataRequestTopic()
	t.Topic = &part.Topic
	req.Topics = append(req.Topics, t)
	resp, err := k.Ask(req, nil)
	if err != nil {
		return 0
	}
	for _, t := range resp.(*kmsg.MetadataResponse).Topics {
		for _, p := range t.Partitions {
			if t.ErrorCode == 0 && p.Partition == part.Index && p.Leader > 0 {
				return p.Leader
			}
		}
	}
	return 0
}

// useConnection sends batches and handles responses until something goes wrong with the connection, and then returns
// false. It begins with all batches that were not acknowledged.
func (p *producer) useConnection() bool {
	w := p.w
	for i, b := range p.queue { // sent before, on another connection
		if i < p.window() {
			p.send(b)
		}
	}
	next := w.Clock.Now()
	for {
		// Handle the responses first. They arrive in order.
		for len(p.inFlight) > 0 && p.inFlight[0].a.done {
			at := p.inFlight[0]
			p.inFlight = p.inFlight[1:]
			if !p.handleAnswer(at) {
				p.awaitInFlight()
				return false
			}
		}
		now := w.Clock.Now()
		if len(p.inFlight) > 0 && !now.Before(p.inFlight[0].at.Add(w.Workload.Patience)) {
			w.Counts["timeouts"]++
			p.conn.fail(errTimeout)
			continue
		}
		if p.conn.broken && len(p.inFlight) == 0 {
			p.leader = 0
			return false
		}
		if !now.Before(next) && !p.conn.broken {
			p.produce()
			next = now.Add(p.Between(ms, w.Workload.Pace))
		}
		d := next.Sub(now)
		if len(p.inFlight) > 0 {
			d = min(d, p.inFlight[0].at.Add(w.Workload.Patience).Sub(now))
		}
		p.Wait(max(d, 0))
	}
}

func (p *producer) window() int {
	switch {
	case !p.Idempotent:
		return maxInFlight
	case !p.known:
		// A server accepts any sequence number from a producer that it does not know. So there is
		// only one batch under way until the first is acknowledged.
		return 1
	}
	return maxInFlight
}

// windowOpen reports whether the producer may create a new batch. For an idempotent producer, every batch since the
// oldest unacknowledged one counts against the window, because a server remembers only the last five batches. Kafka's
// clients stay within that limit by resending a failed batch before any new batch.
func (p *producer) windowOpen() bool {
	if p.Idempotent && len(p.queue) > 0 && p.nth-p.queue[0].Nth >= maxInFlight {
		return false
	}
	return len(p.queue) < p.window()
}

// produce sends the queued batches that had to wait for room in the window, and then creates and sends new batches.
func (p *producer) produce() {
	w := p.w
	for len(p.inFlight) < p.window() && len(p.inFlight) < len(p.queue) {
		p.send(p.queue[len(p.inFlight)])
	}
	for n := 1 + p.Rand.IntN(3); n > 0 && !w.Ending && p.budget != 0 && p.windowOpen(); n-- {
		b := w.Model.NewBatch(&p.Sender, p.Rand, int32(1+p.Rand.IntN(4)), 20+p.Rand.IntN(w.Workload.ValueBytes))
		b.Nth = p.nth
		p.nth++
		if p.budget > 0 {
			p.budget--
		}
		p.Seq += b.Count
		p.queue = append(p.queue, b)
		p.send(b)
	}
}

// send sends a batch.
func (p *producer) send(b *checks.Batch) {
	p.inFlight = append(p.inFlight, &attempt{b: b, a: p.w.sendBatch(p.conn, b, nil), at: p.w.Clock.Now()})
}

// sendBatch sends a batch, and notes the outcome. checkCode, if it is not nil, is given the answer
// first.
func (w *Load) sendBatch(k *Conn, b *checks.Batch, checkCode func(code int16)) *answer {
	part := b.Partition()
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(9)
	req.Acks, req.TimeoutMillis = -1, int32(w.Workload.Patience/time.Millisecond)
	t := kmsg.NewProduceRequestTopic()
	t.Topic = part.Topic
	tp := kmsg.NewProduceRequestTopicPartition()
	tp.Partition, tp.Records = part.Index, b.Bytes
	t.Partitions = append(t.Partitions, tp)
	req.Topics = append(req.Topics, t)
	b.Attempts++
	b.MayBeWritten++ // until there is an answer
	w.Counts["batches sent"]++
	if b.Attempts > 1 {
		w.Counts["batches sent again"]++
	}
	return k.send(req, func(resp kmsg.Response) {
		r := produced(resp)
		if checkCode != nil {
			checkCode(r.ErrorCode)
		}
		if k := kerr.ErrorForCode(r.ErrorCode); k == nil {
			w.Model.Acknowledge(b, r.BaseOffset)
		} else if certain(r.ErrorCode) {
			b.MayBeWritten--
		}
		w.TraceAnswer(b, r)
	})
}

func produced(resp kmsg.Response) *kmsg.ProduceResponseTopicPartition {
	return &resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

// certain returns whether an error code means that the batch is certainly not in the log.
func certain(code int16) bool {
	switch kerr.ErrorForCode(code) {
	case kerr.RequestTimedOut, kerr.NotEnoughReplicasAfterAppend, kerr.UnknownServerError, kerr.KafkaStorageError:
		return false
	}
	return true
}

// handleAnswer handles the response to a batch, and returns whether to continue with the connection.
func (p *producer) handleAnswer(at *attempt) bool {
	w := p.w
	if at.a.err == nil {
		r := produced(at.a.resp)
		k := kerr.ErrorForCode(r.ErrorCode)
		if k == nil {
			p.known, p.failures = true, 0
			p.drop(at.b)
			return true
		}
		w.Counts["answer: "+k.Error()]++
		if k == kerr.NotLeaderForPartition {
			p.leader = 0
			if l := r.CurrentLeader.LeaderID; l > 0 {
				p.leader = l
			}
		}
	} else {
		w.Counts["answer: "+at.a.err.Error()]++
		p.leader = 0
	}
	if !p.Idempotent {
		// It has no sequence number, so that sending it again could write it twice.
		p.drop(at.b)
	}
	// awaitInFlight pauses before the next attempt, as clients do.
	if p.failures++; p.failures > 1 {
		p.leader = 0
	}
	return false
}

// awaitInFlight waits for the answers that are still to come, as clients do before they send a
// batch again.
func (p *producer) awaitInFlight() {
	w := p.w
	for len(p.inFlight) > 0 {
		at := p.inFlight[0]
		if !at.a.done {
			left := at.at.Add(w.Workload.Patience).Sub(w.Clock.Now())
			if left <= 0 || p.conn.broken {
				p.conn.fail(errTimeout)
				continue
			}
			p.Wait(left)
			continue
		}
		p.inFlight = p.inFlight[1:]
		p.handleAnswer(at)
	}
	p.Sleep(p.Between(ms, 20*ms*time.Duration(min(1+p.failures, 5))))
}

func (p *producer) drop(b *checks.Batch) {
	for i, q := range p.queue {
		if q == b {
			b.Bytes = nil
			p.queue = append(p.queue[:i:i], p.queue[i+1:]...)
			return
		}
	}
}

// idle returns whether the producers have nothing left to do.
func (w *Load) idle() bool {
	for _, made := range w.Created {
		if !made {
			return false
		}
	}
	for _, p := range w.producers {
		if !p.idle() {
			return false
		}
	}
	return true
}

// FinishWrites waits until all producers have nothing left to do.
func (w *Load) FinishWrites() {
	if w.Run(w.Bound(checks.WritableWithin), w.idle) || w.Failed != nil {
		return
	}
	for i, made := range w.Created {
		if !made {
			w.Fail("topic %s can't be created %v after healing: %s", checks.TopicName(i), w.Bound(checks.WritableWithin), w.Describe())
		}
	}
	for _, p := range w.producers {
		if !p.idle() {
			w.Fail("%s takes no write %v after healing: producer %d waits for %d batches, %d under way: %s", p.Partition, w.Bound(checks.WritableWithin), p.ID,
				len(p.queue), len(p.inFlight), w.Describe())
		}
	}
}

// LastWrites has a new producer write one batch to every partition.
func (w *Load) LastWrites() {
	w.Ending = false
	for _, part := range w.Model.Partitions {
		w.newProducer(part, true, 1)
	}
	for _, p := range w.producers[:len(w.producers)-len(w.Model.Partitions)] {
		p.budget = 0
	}
	if !w.Run(w.Bound(checks.WritableWithin), w.idle) && w.Failed == nil {
		w.Fail("not every partition takes a write %v after healing: %s", w.Bound(checks.WritableWithin), w.Describe())
	}
	w.Ending = true
}
