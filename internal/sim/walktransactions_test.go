package sim

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// Each transaction writes to three topics, one of which is deleted and created again at random,
// while nodes die and links fail one by one. Once everything is healed no transaction is open, and
// each is in both of the other topics or in neither, as its producer was told.
func TestRandomTransactions(t *testing.T) {
	long.Test(t)
	walks(t, 4, func(w *walk) {
		w.Script = NewScript(3+w.r.IntN(3), w.seed)
		w.must(w.Run(time.Second))
		topics := []string{"a", "b", "again"}
		for _, topic := range topics {
			w.must(w.Topic(topic, 1, 3, ""))
		}
		l := &txnLoad{w: w, topics: topics, told: map[string]bool{}, commits: map[string]int{}}
		for i := range 2 {
			l.running++
			w.w.NewClient(func(c *clients.Client) { l.produce(c, fmt.Sprint("p", i)); l.running-- })
		}
		for range 10 + w.r.IntN(20) {
			if w.r.IntN(4) == 0 {
				w.recreate("again")
			} else {
				w.disturb([]string{"a", "b", "again", txn.Topic}[w.r.IntN(4)])
			}
			w.pause()
		}
		w.heal()
		w.must(w.Topic("again", 1, 3, ""))
		before := maps.Clone(l.commits)
		w.within(3*time.Minute, "the producers commit transactions again", func() bool {
			return l.commits["p0"] > before["p0"]+1 && l.commits["p1"] > before["p1"]+1
		})
		l.stop = true
		w.within(time.Minute, "the last transactions end", func() bool { return l.running == 0 })
		for _, topic := range topics {
			w.within(time.Minute, "no transaction is open in "+topic, func() bool {
				leader, _, ok := w.leads(topic)
				return ok && len(w.replica(w.w.Nodes[leader-1], topic).OpenTransactions()) == 0
			})
		}
		a, b := w.committed("a"), w.committed("b")
		if !maps.Equal(a, b) {
			t.Errorf("one topic has %v, the other %v", a, b)
		}
		for value, commit := range l.told {
			if a[value] != commit {
				t.Errorf("the producer of %s was told that it is committed: %v, and it is: %v", value, commit, a[value])
			}
		}
	})
}

// recreate deletes a topic and creates it again, if there are enough nodes for that.
func (w *walk) recreate(topic string) {
	w.say("%s is created again", topic)
	node := w.node().ID
	w.w.NewClient(func(c *clients.Client) {
		k := c.Dial(node)
		if k == nil {
			return
		}
		defer k.Close()
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.SetVersion(4)
		req.TopicNames, req.TimeoutMillis = []string{topic}, 2000
		if _, err := k.Ask(req, nil); err != nil {
			return
		}
		for range 100 {
			if refused, err := c.CreateWith(topic, 1, 3, nil); err == nil && (refused == nil || refused == kerr.TopicAlreadyExists) {
				return
			}
			c.Sleep(50 * ms)
		}
	})
}

// txnLoad is what transactional producers have written.
type txnLoad struct {
	w       *walk
	topics  []string
	stop    bool
	running int
	told    map[string]bool // by transaction: whether its producer was told that it is committed, or that it is not
	commits map[string]int  // by transactional id
}

// produce runs transactions, each with one record for each topic, until the load is stopped and the
// last one has ended.
func (l *txnLoad) produce(c *clients.Client, id string) {
	producer, epoch := int64(-1), int16(-1)
	for n := 1; !l.stop; n++ {
		for producer < 0 {
			init := kmsg.NewPtrInitProducerIDRequest()
			init.SetVersion(5)
			init.TransactionalID, init.TransactionTimeoutMillis = &id, 20_000
			if r, ok := l.coordinator(c, id, init).(*kmsg.InitProducerIDResponse); ok && r.ErrorCode == 0 {
				producer, epoch = r.ProducerID, r.ProducerEpoch
			}
			c.Sleep(20 * ms)
		}
		value := fmt.Sprint(id, "-", n)
		commit := true
		for _, topic := range l.topics {
			commit = commit && l.write(c, id, producer, epoch, topic, value)
		}
		for ended := false; !ended; c.Sleep(20 * ms) {
			end := kmsg.NewPtrEndTxnRequest()
			end.SetVersion(5)
			end.TransactionalID, end.ProducerID, end.ProducerEpoch, end.Commit = id, producer, epoch, commit
			r, ok := l.coordinator(c, id, end).(*kmsg.EndTxnResponse)
			if !ok {
				continue
			}
			switch err := kerr.ErrorForCode(r.ErrorCode); err {
			case nil:
				l.told[value], ended = commit, true
				producer, epoch = r.ProducerID, r.ProducerEpoch
				if commit {
					l.commits[id]++
				}
			case kerr.InvalidTxnState: // It has timed out.
				commit = false
			default:
				if !kerr.IsRetriable(err) {
					producer, ended = -1, true
				}
			}
		}
	}
}

// coordinator asks the coordinator of a transactional id, as far as a random node knows it. It
// returns nil if there is no answer.
func (l *txnLoad) coordinator(c *clients.Client, id string, req kmsg.Request) kmsg.Response {
	k := c.Dial(l.w.node().ID)
	if k == nil {
		return nil
	}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.SetVersion(3)
	find.CoordinatorKey, find.CoordinatorType = id, 1
	found, err := k.Ask(find, nil)
	k.Close()
	if err != nil || found.(*kmsg.FindCoordinatorResponse).ErrorCode != 0 {
		return nil
	}
	if k = c.Dial(found.(*kmsg.FindCoordinatorResponse).NodeID); k == nil {
		return nil
	}
	defer k.Close()
	resp, err := k.Ask(req, nil)
	if err != nil {
		return nil
	}
	return resp
}

// write writes the transaction's record to a topic, and says whether it is there.
func (l *txnLoad) write(c *clients.Client, id string, producer int64, epoch int16, topic, value string) bool {
	for range 20 {
		if leader, _, ok := l.w.leads(topic); ok {
			if k := c.Dial(leader); k != nil {
				b := record.NewBuilder()
				b.ProducerID, b.ProducerEpoch, b.Transactional = producer, epoch, true
				b.BaseSequence = 0
				b.Add(epochTime(l.w.Script), nil, []byte(value))
				p := kmsg.NewProduceRequestTopicPartition()
				p.Records, _ = b.Build()
				t := kmsg.NewProduceRequestTopic()
				t.Topic, t.Partitions = topic, append(t.Partitions, p)
				req := kmsg.NewPtrProduceRequest()
				req.SetVersion(12)
				req.TransactionID, req.Acks, req.TimeoutMillis, req.Topics = &id, -1, 1000, append(req.Topics, t)
				resp, err := k.Ask(req, nil)
				k.Close()
				if err == nil {
					err = kerr.ErrorForCode(resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
					if err == nil || !kerr.IsRetriable(err) {
						return err == nil
					}
				}
			}
		}
		c.Sleep(50 * ms)
	}
	return false
}

// committed returns the committed records of a topic. It finds aborted transactions by their
// markers alone.
func (w *walk) committed(topic string) map[string]bool {
	leader, _, err := w.Leader(topic)
	w.must(err)
	p := w.replica(w.w.Nodes[leader-1], topic)
	raw, err := checks.ReadReplica(p, p.LogStart(), p.HighWatermark())
	w.must(err)
	out, open := map[string]bool{}, map[int64][]string{}
	w.must(record.Each(raw, func(h record.Header, batch []byte) error {
		if !h.IsControl() {
			return record.Records(batch, 1<<20, func(r record.Record) error {
				open[h.ProducerID] = append(open[h.ProducerID], string(r.Value))
				return nil
			})
		}
		m, err := record.ParseMarker(batch)
		if m.Commit {
			for _, value := range open[m.ProducerID] {
				if out[value] {
					w.t.Errorf("%s has %s twice", topic, value)
				}
				out[value] = true
			}
		}
		delete(open, m.ProducerID)
		return err
	}))
	return out
}
