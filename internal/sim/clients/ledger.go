package clients

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// LedgerLoad has clients that outlive the loss of majorities. They write records, with and without
// transactions, commit offsets and register schemas. After any error they begin anew.
type LedgerLoad struct {
	*checks.Ledger
	w     *Load
	parts []record.TopicPartition
	// Paused stops the clients from starting new work. Busy counts the clients that have work in progress.
	Paused bool
	Busy   int
	// Done counts the rounds of work that each client has completed.
	Done []int
}

// NewLedgerLoad starts the clients for some partitions.
func NewLedgerLoad(w *Load, parts []record.TopicPartition) *LedgerLoad {
	l := &LedgerLoad{Ledger: checks.NewLedger(w.Model), w: w, parts: parts}
	work := []func(*Client) bool{l.writePlain, l.writePlain, l.writePlain, l.registerSchema}
	for i := range 4 {
		work = append(work, (&ledgerProducer{l: l, name: fmt.Sprint("ledger-", i), version2: i == 0, id: -1}).transact)
	}
	l.Done = make([]int, len(work))
	for i, do := range work {
		w.NewClient(func(c *Client) {
			for w.Failed == nil {
				if c.Sleep(c.Between(ms, 40*ms)); l.Paused {
					continue
				}
				if l.Busy++; do(c) {
					l.Done[i]++
				}
				l.Busy--
			}
		})
	}
	return l
}

// askOnce sends one request on a connection, which may be nil, and closes it.
func askOnce[R kmsg.Response](k *Conn, version int16, req kmsg.Request) (resp R, ok bool) {
	if k == nil {
		return resp, false
	}
	defer k.Close()
	req.SetVersion(version)
	got, _ := k.Ask(req, nil)
	resp, ok = got.(R)
	return resp, ok
}

// produce sends a record in a batch, and reports whether it is acknowledged.
func (l *LedgerLoad) produce(c *Client, e *checks.Entry, b *record.Builder, version int16, id *string) bool {
	b.Add(l.w.Clock.Now().UnixMilli(), nil, []byte(e.Value))
	batch, err := b.Build()
	if err != nil {
		l.w.Fail("building a batch: %v", err)
	}
	req := &kmsg.ProduceRequest{TransactionID: id, Acks: -1, TimeoutMillis: 300, Topics: []kmsg.ProduceRequestTopic{
		{Topic: e.Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: e.Partition, Records: batch}}},
	}}
	if resp, ok := askOnce[*kmsg.ProduceResponse](c.AnyNode(), version, req); ok && produced(resp).ErrorCode == 0 {
		e.Offset = produced(resp).BaseOffset
		l.w.Acked++
	}
	return e.Offset >= 0
}

// ledgerGroup names the group that commits offsets after the given number of quorum losses. The group's offsets follow
// the written records until the next loss, and then stop advancing.
func ledgerGroup(losses int) string { return fmt.Sprint("ledger-", losses) }

func (l *LedgerLoad) writePlain(c *Client) bool {
	losses, e := l.Losses, l.Send(engine.Pick(c.Rand, l.parts...), nil, c.Rand.IntN(l.w.Workload.ValueBytes))
	if !l.produce(c, e, record.NewBuilder(), 9, nil) {
		return false
	}
	k := c.connectCoordinator(coordinatorOfGroups, ledgerGroup(losses))
	req := &kmsg.OffsetCommitRequest{Group: ledgerGroup(losses), Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: e.Topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: e.Partition, Offset: e.Offset + 1, LeaderEpoch: -1}}},
	}}
	if losses != l.Losses {
		req.Topics[0].Partitions[0].Offset = 0
	}
	resp, ok := askOnce[*kmsg.OffsetCommitResponse](k, 8, req)
	return ok && resp.Topics[0].Partitions[0].ErrorCode == 0
}

// OffsetBefore returns the offset that was committed for a partition before the last loss.
func (l *LedgerLoad) OffsetBefore(c *Client, tp record.TopicPartition) int64 {
	req := &kmsg.OffsetFetchRequest{Group: ledgerGroup(l.Losses - 1), Topics: []kmsg.OffsetFetchRequestTopic{{Topic: tp.Topic, Partitions: []int32{tp.Partition}}}}
	for ; ; c.Sleep(20 * ms) {
		if resp, ok := askOnce[*kmsg.OffsetFetchResponse](c.connectCoordinator(coordinatorOfGroups, req.Group), 7, req); ok {
			if found, code := fetched(resp); code == 0 && found[0].code == 0 {
				return found[0].offset
			}
		}
	}
}

func (l *LedgerLoad) registerSchema(c *Client) bool {
	c.Sleep(200 * ms)
	mark := fmt.Sprint(c.Rand.Uint64())
	body := fmt.Appendf(nil, `{"schema":%q}`, fmt.Sprintf(`{"type":"int","mark":%q}`, mark))
	v, ok := (&SchemaLoad{w: l.w}).ask(c, registry.Request{Method: "POST", Path: "/subjects/" + mark + "/versions", Body: body})
	if ok {
		l.Given("schema id %d", v.ID)
	}
	return ok
}

// ElectUnclean runs `chronik cluster elect --unclean --execute` for all topics of an image. It
// reports whether all partitions have leaders then.
func (c *Client) ElectUnclean(img *metadata.Image) bool {
	req := &kmsg.ElectLeadersRequest{Version: 2, ElectionType: 1, TimeoutMillis: 10_000}
	req.UnknownTags.Set(adminapi.UncleanTag, []byte{adminapi.UncleanExecute})
	for _, ref := range checks.PartitionsOf(img) {
		req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: ref.Topic.Name, Partitions: []int32{ref.Partition.Index}})
	}
	k := c.AnyNode()
	if k == nil {
		return false
	}
	defer k.Close()
	resp, err := k.askWithin(10*time.Second, req, nil)
	var answer adminapi.UncleanAnswer
	if err == nil {
		resp.(*kmsg.ElectLeadersResponse).UnknownTags.Each(func(_ uint32, b []byte) { err = json.Unmarshal(b, &answer) })
	}
	c.w.Log("unclean elections: %+v %v", answer, err)
	return err == nil && answer.Error == ""
}

// ledgerProducer writes transactions.
type ledgerProducer struct {
	l        *LedgerLoad
	name     string
	version2 bool
	id       int64 // the producer id; -1 if the producer must request a new one
	epoch    int16
	next     map[record.TopicPartition]int32
}

func (p *ledgerProducer) coordinator(c *Client) *Conn {
	return c.connectCoordinator(coordinatorOfTransactions, p.name)
}

func (p *ledgerProducer) become(id int64, epoch int16) {
	p.id, p.epoch, p.next = id, epoch, map[record.TopicPartition]int32{}
	p.l.Given("producer id %d with epoch %d", id, epoch)
}

// transact writes one transaction, and reports whether it has ended as asked.
func (p *ledgerProducer) transact(c *Client) bool {
	if p.id < 0 {
		req := &kmsg.InitProducerIDRequest{TransactionalID: &p.name, TransactionTimeoutMillis: 5000, ProducerID: -1, ProducerEpoch: -1}
		resp, ok := askOnce[*kmsg.InitProducerIDResponse](p.coordinator(c), 4, req)
		if !ok || resp.ErrorCode != 0 {
			return false
		}
		p.become(resp.ProducerID, resp.ProducerEpoch)
	}
	out := &checks.Outcome{Losses: p.l.Losses}
	ok := p.write(c, out)
	ok = ok && p.write(c, out) && p.end(c, out)
	if !ok {
		p.id = -1
	}
	return ok
}

func (p *ledgerProducer) write(c *Client, out *checks.Outcome) bool {
	tp, version := engine.Pick(c.Rand, p.l.parts...), int16(12)
	if !p.version2 {
		req := &kmsg.AddPartitionsToTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: tp.Topic, Partitions: []int32{tp.Partition}}}}
		if resp, ok := askOnce[*kmsg.AddPartitionsToTxnResponse](p.coordinator(c), 3, req); !ok || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			return false
		}
		version = 9
	}
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = p.id, p.epoch, p.next[tp], true
	p.next[tp]++
	return p.l.produce(c, p.l.Send(tp, out, 0), b, version, &p.name)
}

func (p *ledgerProducer) end(c *Client, out *checks.Outcome) bool {
	out.CommitAsked = c.Rand.IntN(2) == 0
	req, version := &kmsg.EndTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: out.CommitAsked}, int16(3)
	if p.version2 {
		version = 5
	}
	resp, ok := askOnce[*kmsg.EndTxnResponse](p.coordinator(c), version, req)
	if !ok || resp.ErrorCode != 0 {
		return false
	}
	if out.Committed = req.Commit; p.version2 {
		p.become(resp.ProducerID, resp.ProducerEpoch)
	}
	return true
}
