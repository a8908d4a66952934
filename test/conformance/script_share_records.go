package conformance

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// The types of acknowledgements.
const (
	gap int8 = iota
	accept
	release
	reject
	renew
)

type ack = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

func acked(first, last int64, types ...int8) ack {
	return ack{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// worker builds the requests of a share session. Each takes the session's next epoch.
type worker struct {
	*queue
	group, member string
	next          int32
	topicID       [16]byte
	partition     int32
	renews        bool
}

func (q *queue) worker(member string) *worker {
	return &worker{queue: q, group: q.id, member: member, topicID: q.topics[q.jobs]}
}

// add writes a batch of n records.
func (q *queue) add(n int) { q.fill(q.jobs, batch(nil, slices.Repeat([]string{"job"}, n)...)) }

// holding writes n records, and returns a worker that has fetched them.
func (q *queue) holding(n int) *worker {
	q.add(n)
	w := q.worker("one")
	w.send(w.taking())
	return w
}

func (w *worker) send(req kmsg.Request)             { w.must(w.lead, req) }
func (w *worker) try(step string, req kmsg.Request) { w.ask(step, w.lead, req) }

// fetching returns a ShareFetch that expects no records.
func (w *worker) fetching(acks ...ack) kmsg.Request {
	req := w.taking()
	p := &req.Topics[0].Partitions[0]
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(a))
	}
	if req.MaxWaitMillis = int32(w.afterthought.Milliseconds() / 30); w.renews {
		req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.MaxRecords = 0, 0, 0, 0
	}
	return req
}

// taking returns a ShareFetch that waits for records.
func (w *worker) taking() *kmsg.ShareFetchRequest {
	w.next++
	return &kmsg.ShareFetchRequest{Version: 2, GroupID: &w.group, MemberID: &w.member, ShareSessionEpoch: w.next - 1, IsRenewAck: w.renews,
		MaxWaitMillis: 20_000, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 500, BatchSize: 500,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: w.topicID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: w.partition}}}}}
}

func (w *worker) acknowledging(acks ...ack) kmsg.Request {
	w.next++
	return &kmsg.ShareAcknowledgeRequest{Version: 2, GroupID: &w.group, MemberID: &w.member, ShareSessionEpoch: w.next - 1, IsRenewAck: w.renews,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: w.topicID,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{Partition: w.partition, AcknowledgementBatches: acks}}}}}
}

// hangUp closes the connection to a broker, and with it the share sessions that were opened on it.
func (c *cluster) hangUp(node int32) {
	c.conns[node].nc.Close()
	delete(c.conns, node)
}

// mistakes are what a worker can get wrong in a request of either API.
var mistakes = []struct {
	step string
	make func(w *worker)
}{
	{"no group", func(w *worker) { w.group = "" }},
	{"no member", func(w *worker) { w.member = "" }},
	{"a long member id", func(w *worker) { w.member = strings.Repeat("m", 5000) }},
	{"a later epoch", func(w *worker) { w.next += 5 }},
	{"epoch -2", func(w *worker) { w.next = -2 }},
	{"an unknown topic", func(w *worker) { w.topicID = [16]byte{1, 2} }},
	{"an unknown partition", func(w *worker) { w.partition = 7 }},
	{"an unknown group", func(w *worker) { w.group += "-unknown" }},
}

func shareSessionCases() []testCase {
	return []testCase{
		{name: "sessions", play: withQueue(func(q *queue) {
			w := q.holding(2)
			w.try("nothing new", w.fetching())
			req := w.fetching().(*kmsg.ShareFetchRequest)
			req.Topics = nil
			w.try("nothing new, and no partition named", req)
			q.add(1)
			req = w.taking()
			req.Topics = nil
			w.try("the session has the partition", req)
			w.next = 0
			w.try("opened again", w.fetching())
			w.try("the locks have stayed", w.fetching(acked(0, 1, accept)))
			q.hangUp(q.lead)
			two := q.worker("two")
			two.try("a closed connection releases", two.taking())
			w.try("and ends the session", w.fetching())
			q.add(1)
			req = two.fetching().(*kmsg.ShareFetchRequest)
			req.Topics, req.ForgottenTopicsData = nil, []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: w.topicID, Partitions: []int32{0}}}
			w.try("forgotten", req)
		})},
		{name: "refused", play: withQueue(func(q *queue) {
			q.holding(1)
			for i, m := range mistakes {
				w := q.worker(fmt.Sprint(i))
				m.make(w)
				req := w.taking()
				req.MaxWaitMillis = int32(q.afterthought.Milliseconds() / 2)
				w.try(m.step, req)
			}
			q.ask("null ids", q.lead, &kmsg.ShareFetchRequest{})
			q.ask("at a follower", q.lead%3+1, q.worker("two").fetching())
			q.hangUp(q.lead)
		})},
	}
}

func deliveryCases() []testCase {
	return []testCase{
		{name: "limits", play: withQueue(func(q *queue) {
			for range 3 {
				q.add(3)
			}
			w := q.worker("one")
			req := w.taking()
			req.MaxRecords = 2
			w.try("to the end of the batch", req)
			req = w.taking()
			req.MaxBytes = 1
			w.try("one byte", req)
			req = w.taking()
			req.MaxRecords, req.ShareAcquireMode = 2, 1
			w.try("a strict limit", req)
		})},
		{name: "a poisonous record", play: withQueue(func(q *queue) {
			w := q.holding(1)
			for count := 2; count <= 5; count++ {
				w.send(w.acknowledging(acked(0, 0, release)))
				w.try(fmt.Sprint("delivery ", count), w.taking())
			}
			w.send(w.acknowledging(acked(0, 0, release)))
			q.add(1)
			w.try("only the next record", w.taking())
		})},
		{name: "a member that never answers", from: 2, play: withQueue(func(q *queue) {
			w, two := q.holding(2), q.worker("two")
			two.try("another gets its records", two.taking())
			q.show("its ack is late", q.lead, w.acknowledging(acked(0, 1, accept)))
		}, "share.record.lock.duration.ms", "1000")},
		{name: "all locks taken", from: 2, play: withQueue(func(q *queue) {
			w, two := q.holding(100), q.worker("two")
			q.add(1)
			two.try("nothing", two.fetching())
			w.send(w.acknowledging(acked(0, 99, accept)))
			two.try("after an ack", two.taking())
		}, "share.partition.max.record.locks", "100")},
	}
}

// ackCases tests acknowledgements, which both APIs carry.
func ackCases(of func(*worker, ...ack) kmsg.Request) []testCase {
	return []testCase{
		{name: "acks", play: withQueue(func(q *queue) {
			w, two := q.holding(10), q.worker("two")
			two.send(two.fetching())
			two.try("of another member", of(two, acked(0, 0, accept)))
			w.try("accepted", of(w, acked(2, 2, accept)))
			w.try("twice", of(w, acked(2, 2, accept)))
			w.try("one good and one doubled", of(w, acked(1, 1, accept), acked(2, 2, accept)))
			w.try("a type for each", of(w, acked(0, 1, gap, reject)))
			w.try("below the start", of(w, acked(0, 0, accept)))
			w.try("never fetched", of(w, acked(50, 50, accept)))
			w.try("partly fetched", of(w, acked(9, 10, accept)))
			w.try("backwards", of(w, acked(5, 4, accept)))
			w.try("descending", of(w, acked(6, 6, accept), acked(4, 4, accept)))
			w.try("overlapping", of(w, acked(4, 6, accept), acked(5, 7, accept)))
			w.try("negative", of(w, acked(-5, -5, accept)))
			w.try("no type", of(w, acked(4, 4)))
			w.try("too few types", of(w, acked(4, 6, accept, accept)))
			w.try("an unknown type", of(w, acked(4, 4, 9)))
			w.try("a renewal that is not announced", of(w, acked(4, 4, renew)))
			w.try("none", of(w))
			w.next = -1
			w.try("the last of the session", of(w, acked(3, 8, accept)))
			q.show("the rest is released", q.lead, two.taking())
			w.next = -1
			w.try("ended twice", of(w))
			w.try("with epoch 0", of(w, acked(9, 9, accept)))
		})},
		{name: "misdirected acks", play: withQueue(func(q *queue) {
			q.holding(1)
			for i, m := range mistakes {
				w := q.worker(fmt.Sprint(i))
				w.send(w.fetching())
				m.make(w)
				w.try(m.step, of(w, acked(0, 0, accept)))
			}
			w := q.worker("two")
			q.must(q.lead%3+1, w.fetching())
			q.ask("at a follower", q.lead%3+1, of(w, acked(0, 0, accept)))
			q.hangUp(q.lead)
		})},
		{name: "renewal", from: 2, play: withQueue(func(q *queue) {
			w := q.holding(2)
			w.renews = true
			w.try("renewed", of(w, acked(0, 1, renew, accept)))
			w.try("of a finished record", of(w, acked(1, 1, renew)))
			q.setGroup(q.id, "share.renew.acknowledge.enable", ptr("false"))
			time.Sleep(q.afterthought / 10)
			w.try("switched off", of(w, acked(0, 0, renew)))
			q.show("in a fetch with limits", q.lead, w.taking())
		})},
	}
}

func shareAcknowledgeCases() []testCase {
	deadLetters := func(copies string) func(*scene) {
		return func(s *scene) {
			to := "dlq." + s.name("t")
			s.topic(to, 1, "errors.deadletterqueue.group.enable", "true")
			withQueue(func(q *queue) {
				q.fill(q.jobs, batch(func(b *record.Builder) {
					b.Add(1000, []byte("k"), []byte("v"), record.RecordHeader{Key: []byte("own"), Value: []byte("header")})
				}, "job"))
				w := q.worker("one")
				w.send(w.taking())
				w.try("rejected", w.acknowledging(acked(0, 0, reject), acked(1, 1, release)))
				s.record("its letter", s.deadLetter(to, 0))
				w.send(w.taking())
				w.try("released for the last time", w.acknowledging(acked(1, 1, release)))
				s.record("the letter at the limit", s.deadLetter(to, 1))
			}, "errors.deadletterqueue.topic.name", to, "errors.deadletterqueue.copy.record.enable", copies, "share.delivery.count.limit", "2")(s)
		}
	}
	return []testCase{{name: "dead letters", from: 2, play: deadLetters("false")}, {name: "dead letters with copies", from: 2, play: deadLetters("true")}}
}

// deadLetter waits for a record of a topic, and returns its parts.
func (s *scene) deadLetter(topic string, offset int64) (parts tree) {
	leader, _ := s.leader(topic, 0)
	req := at(s.fetchOf(topic, 0, offset), 12)
	req.MinBytes, req.MaxWaitMillis = 1, 20_000
	got := s.must(leader, req).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
	err := record.Records(got, record.MaxInflated, func(r record.Record) error {
		var own, added []string
		for _, h := range r.Headers {
			if text := fmt.Sprintf("%s=%s", h.Key, h.Value); strings.HasPrefix(text, "__") {
				added = append(added, text)
			} else {
				own = append(own, text)
			}
		}
		parts = map[string]tree{"Key": r.Key, "Value": r.Value, "Headers": added, "OwnHeaders": own}
		return nil
	})
	if err != nil {
		panic(fmt.Errorf("no dead letter at offset %d of %s: %w", offset, topic, err))
	}
	return parts
}
