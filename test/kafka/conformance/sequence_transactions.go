package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// transactionPlay has producers with one transactional id, as if a process was started again while
// others still run. Those whose name begins with "new" use the second version of transactions
// (KIP-890), the others the first.
type transactionPlay struct {
	t         *troupe
	topic     string
	group     string
	producers map[string]*producer
	ids       []int64 // in the order in which the producers got them
	written   int
}

func newTransactionPlay(t *troupe) play {
	p := &transactionPlay{t: t, topic: t.name("t"), group: t.name("g"), producers: map[string]*producer{}}
	t.topic(p.topic, 2)
	return p
}

// drawTransactions draws the steps of producers. They begin as clients begin, and then do anything.
func drawTransactions(r *rand.Rand) []string {
	clients := [][]string{{"old"}, {"new"}, {"old", "old2"}, {"new", "new2"}, {"old", "new"}}[r.IntN(5)]
	d := &drawing{Rand: r, joined: map[string]bool{}}
	for c := clients[0]; len(d.steps) < 13; c = clients[r.IntN(len(clients))] {
		d.producer(c)
	}
	return append(d.steps, "end starts", "end reads 0", "end reads 1", "end reads offsets")
}

// producer draws a producer's next step.
func (d *drawing) producer(c string) {
	if !d.joined[c] {
		d.joined[c] = true
		d.say(c, "starts")
		return
	}
	old := strings.HasPrefix(c, "old")
	switch n := d.IntN(20); {
	case n < 6:
		partition := strconv.Itoa(d.IntN(2))
		if old && d.IntN(8) > 0 {
			d.say(c, "adds "+partition)
		}
		d.say(c, "writes "+partition)
	case n < 9:
		if old && d.IntN(8) > 0 {
			d.say(c, "adds-offsets")
		}
		d.say(c, "commits-offsets "+strconv.Itoa(d.IntN(100)))
	case n < 12:
		d.say(c, "commits")
	case n < 14:
		d.say(c, "aborts")
	case n < 16:
		d.say(c, "renews")
	case n < 17:
		d.say(c, "starts")
	case n < 18:
		d.steps = append(d.steps, c+" repeats")
	default:
		d.steps = append(d.steps, c+" starts briefly")
		if old {
			d.steps = append(d.steps, c+" adds 0")
		}
		d.steps = append(d.steps, c+" writes 0", "time passes")
	}
}

// producer is a transactor with a sequence number for each partition.
type producer struct {
	transactor
	next [2]int32
}

func (p *transactionPlay) do(client, verb string, args []string) string {
	t := p.producers[client]
	if t == nil {
		t = &producer{transactor: transactor{s: p.t.scene, id: p.t.name("id"), pid: -1, epoch: -1}}
		p.producers[client] = t
	}
	version := func(old, latest int16) int16 {
		if strings.HasPrefix(client, "old") {
			return old
		}
		return latest
	}
	if t.pid < 0 && verb != "starts" && verb != "reads" {
		return "has no id" // because it has not heard the answer
	}
	switch verb {
	case "starts", "renews":
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = &t.id, 600_000, -1, -1
		if len(args) > 0 {
			req.TransactionTimeoutMillis = p.t.timeoutMillis()
		}
		if verb == "renews" {
			req.ProducerID, req.ProducerEpoch = t.pid, t.epoch
		}
		return p.t.call(client, p.coordinator, at(req, version(4, 5)), func(r kmsg.Response) string {
			resp := r.(*kmsg.InitProducerIDResponse)
			return p.learn(t, resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch)
		})
	case "adds":
		return p.t.call(client, p.coordinator, at(t.adding(p.topic, number(args[0])), 3), codeOf)
	case "adds-offsets":
		req := kmsg.NewPtrAddOffsetsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = t.id, t.pid, t.epoch, p.group
		return p.t.call(client, p.coordinator, at(req, 3), codeOf)
	case "writes":
		return p.write(client, t, number(args[0]), version(9, 12))
	case "commits-offsets":
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch, req.Generation = t.id, p.group, t.pid, t.epoch, -1
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{
			{Topic: p.topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: int64(number(args[0])), LeaderEpoch: -1}}},
		}
		return p.t.call(client, func() int32 { return p.t.coordinator(p.group) }, at(req, version(3, 5)), codeOf)
	case "commits", "aborts":
		return p.t.call(client, p.coordinator, at(t.ending(verb == "commits"), version(3, 5)), func(r kmsg.Response) string {
			resp := r.(*kmsg.EndTxnResponse)
			if resp.Version < 5 || resp.ErrorCode != 0 {
				return named(resp.ErrorCode)
			}
			return p.learn(t, 0, resp.ProducerID, resp.ProducerEpoch)
		})
	case "reads":
		if args[0] == "offsets" {
			return p.committed()
		}
		return p.read(number(args[0]))
	}
	panic("no such step")
}

func number(s string) int32 {
	n, err := strconv.Atoi(s)
	if err != nil {
		panic(err)
	}
	return int32(n)
}

// coordinator returns the broker that coordinates the transactional id.
func (p *transactionPlay) coordinator() (node int32) {
	until(func() bool {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKey, req.CoordinatorType = p.t.name("id"), 1
		r := p.t.must(1, at(req, 3)).(*kmsg.FindCoordinatorResponse)
		node = r.NodeID
		return r.ErrorCode == 0
	})
	return node
}

// learn has a producer go on with an id and an epoch, if it hears the answer.
func (p *transactionPlay) learn(t *producer, code int16, id int64, epoch int16) string {
	if code != 0 {
		return named(code)
	}
	if !slices.Contains(p.ids, id) {
		p.ids = append(p.ids, id)
	}
	if !p.t.deaf && (t.pid != id || t.epoch != epoch) {
		t.pid, t.epoch, t.next = id, epoch, [2]int32{}
	}
	return fmt.Sprintf("id %d, epoch %d", slices.Index(p.ids, id), epoch)
}

// write sends a batch with one record. A producer that hears that the batch was refused gives its
// sequence number to the next one.
func (p *transactionPlay) write(client string, t *producer, partition int32, version int16) string {
	p.written++
	seq := t.next[partition]
	t.next[partition]++
	req := p.t.produceTo(p.topic, partition, -1, batch(func(b *record.Builder) {
		b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = t.pid, t.epoch, seq, true
	}, fmt.Sprint(client, "-", p.written)))
	req.TransactionID = &t.id
	leader := func() int32 { n, _ := p.t.leader(p.topic, partition); return n }
	return p.t.call(client, leader, at(req, version), func(r kmsg.Response) string {
		code := firstError(r)
		if code != 0 && !p.t.deaf {
			t.next[partition] = seq
		}
		return named(code)
	})
}

// committed returns the offset that the transactions have committed.
func (p *transactionPlay) committed() string {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group, req.RequireStable = p.group, true
	req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: p.topic, Partitions: []int32{0}}}
	var resp *kmsg.OffsetFetchResponse
	until(func() bool {
		resp = p.t.must(p.t.coordinator(p.group), at(req, 7)).(*kmsg.OffsetFetchResponse)
		return firstError(resp) == 0
	})
	return fmt.Sprint(resp.Topics[0].Partitions[0].Offset)
}

// read returns the values that readers of committed records get, once no transaction is open.
func (p *transactionPlay) read(partition int32) string {
	leader, _ := p.t.leader(p.topic, partition)
	req := p.t.fetchOf(p.topic, partition, 0)
	req.IsolationLevel = 1
	var got kmsg.FetchResponseTopicPartition
	until(func() bool {
		got = p.t.must(leader, at(req, 12)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		return got.ErrorCode == 0 && got.LastStableOffset == got.HighWatermark
	})
	values := []string{}
	aborted := map[int64]bool{}
	for b := got.RecordBatches; len(b) > 0; {
		h, err := record.ParseHeader(b)
		if err != nil {
			panic(err)
		}
		for _, a := range got.AbortedTransactions {
			if a.ProducerID == h.ProducerID && a.FirstOffset == h.BaseOffset {
				aborted[a.ProducerID] = true
			}
		}
		err = record.Records(b[:h.Size()], 1<<20, func(r record.Record) error {
			if h.IsControl() {
				aborted[h.ProducerID] = false
			} else if !aborted[h.ProducerID] {
				values = append(values, string(r.Value))
			}
			return nil
		})
		if err != nil {
			panic(err)
		}
		b = b[h.Size():]
	}
	return "[" + strings.Join(values, " ") + "]"
}
