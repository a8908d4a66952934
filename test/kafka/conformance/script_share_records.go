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

// The share session epochs with a special meaning (KIP-932).
const (
	openSessionEpoch  = 0
	closeSessionEpoch = -1
)

const (
	// recordLimitMode is the ShareAcquireMode in which MaxRecords also holds within a batch (KIP-1206).
	recordLimitMode = 1
	// recordsWaitMillis is the maximum wait of a fetch that expects records.
	recordsWaitMillis = 20_000
)

type ack = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// acked acknowledges the offsets from first to last, with one type for all of them or one for each.
func acked(first, last int64, types ...int8) ack {
	return ack{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// worker builds the requests of one member's share session. Building a request uses up a session epoch.
type worker struct {
	*queue
	group, member string
	nextEpoch     int32
	topicID       [16]byte
	partition     int32
	renews        bool // sets IsRenewAck in the requests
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
	w.send(w.waitingFetch())
	return w
}

// follower returns one of the brokers 1 to 3 that does not lead the partition.
func (q *queue) follower() int32 { return q.lead%3 + 1 }

// send sends a request to the leader to prepare a step. The response is not recorded.
func (w *worker) send(req kmsg.Request) { w.must(w.lead, req) }

// try sends a request to the leader, and records the response as a step.
func (w *worker) try(step string, req kmsg.Request) { w.ask(step, w.lead, req) }

func (w *worker) takeEpoch() int32 {
	epoch := w.nextEpoch
	w.nextEpoch++
	return epoch
}

// waitingFetch returns a ShareFetch that waits for records.
func (w *worker) waitingFetch() *kmsg.ShareFetchRequest {
	epoch := w.takeEpoch()
	return &kmsg.ShareFetchRequest{
		Version:           2,
		GroupID:           &w.group,
		MemberID:          &w.member,
		ShareSessionEpoch: epoch,
		IsRenewAck:        w.renews,
		MaxWaitMillis:     recordsWaitMillis,
		MinBytes:          1,
		MaxBytes:          1 << 20,
		MaxRecords:        500,
		BatchSize:         500,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    w.topicID,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: w.partition}},
		}},
	}
}

// emptyFetch returns a ShareFetch that carries acknowledgements and expects no records.
func (w *worker) emptyFetch(acks ...ack) kmsg.Request {
	req := w.waitingFetch()
	req.MaxWaitMillis = int32(w.waits.emptyFetch.Milliseconds())

	p := &req.Topics[0].Partitions[0]
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(a))
	}

	if w.renews {
		// A fetch that renews locks must not ask for records (KIP-1222).
		req.MaxWaitMillis = 0
		req.MinBytes = 0
		req.MaxBytes = 0
		req.MaxRecords = 0
	}
	return req
}

// shareAcknowledge returns a ShareAcknowledge request.
func (w *worker) shareAcknowledge(acks ...ack) kmsg.Request {
	epoch := w.takeEpoch()
	return &kmsg.ShareAcknowledgeRequest{
		Version:           2,
		GroupID:           &w.group,
		MemberID:          &w.member,
		ShareSessionEpoch: epoch,
		IsRenewAck:        w.renews,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID:    w.topicID,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{Partition: w.partition, AcknowledgementBatches: acks}},
		}},
	}
}

// hangUp closes the connection to a broker, and with it the share sessions that were opened on it.
func (c *cluster) hangUp(node int32) {
	c.conns[node].nc.Close()
	delete(c.conns, node)
}

// mistakes are what a worker can get wrong in a request of either API.
var mistakes = []struct {
	step  string
	apply func(w *worker)
}{
	{"no group", func(w *worker) { w.group = "" }},
	{"no member", func(w *worker) { w.member = "" }},
	{"a long member id", func(w *worker) { w.member = strings.Repeat("m", 5000) }},
	{"a later epoch", func(w *worker) { w.nextEpoch += 5 }},
	{"epoch -2", func(w *worker) { w.nextEpoch = -2 }},
	{"an unknown topic", func(w *worker) { w.topicID = [16]byte{1, 2} }},
	{"an unknown partition", func(w *worker) { w.partition = 7 }},
	{"an unknown group", func(w *worker) { w.group += "-unknown" }},
}

func shareSessionCases() []testCase {
	return []testCase{
		{name: "sessions", play: withQueue(func(q *queue) {
			w := q.holding(2)
			w.try("nothing new", w.emptyFetch())
			req := w.emptyFetch().(*kmsg.ShareFetchRequest)
			req.Topics = nil
			w.try("nothing new, and no partition named", req)

			q.add(1)
			req = w.waitingFetch()
			req.Topics = nil
			w.try("the session has the partition", req)

			w.nextEpoch = openSessionEpoch
			w.try("opened again", w.emptyFetch())
			w.try("the locks have stayed", w.emptyFetch(acked(0, 1, accept)))

			q.hangUp(q.lead)
			two := q.worker("two")
			two.try("a closed connection releases", two.waitingFetch())
			w.try("and ends the session", w.emptyFetch())

			q.add(1)
			req = two.emptyFetch().(*kmsg.ShareFetchRequest)
			req.Topics = nil
			req.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: w.topicID, Partitions: []int32{0}}}
			w.try("forgotten", req)
		})},
		{name: "refused", play: withQueue(func(q *queue) {
			q.holding(1)
			for i, m := range mistakes {
				w := q.worker(fmt.Sprint(i))
				m.apply(w)
				req := w.waitingFetch()
				req.MaxWaitMillis = int32(q.waits.invalidFetch.Milliseconds())
				w.try(m.step, req)
			}
			q.ask("null ids", q.lead, &kmsg.ShareFetchRequest{})
			q.ask("at a follower", q.follower(), q.worker("two").emptyFetch())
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
			req := w.waitingFetch()
			req.MaxRecords = 2
			w.try("to the end of the batch", req)

			req = w.waitingFetch()
			req.MaxBytes = 1
			w.try("one byte", req)

			req = w.waitingFetch()
			req.MaxRecords = 2
			req.ShareAcquireMode = recordLimitMode
			w.try("a strict limit", req)
		})},
		{name: "a poisonous record", play: withQueue(func(q *queue) {
			w := q.holding(1)
			for count := 2; count <= 5; count++ {
				w.send(w.shareAcknowledge(acked(0, 0, release)))
				w.try(fmt.Sprint("delivery ", count), w.waitingFetch())
			}
			w.send(w.shareAcknowledge(acked(0, 0, release)))
			q.add(1)
			w.try("only the next record", w.waitingFetch())
		})},
		{name: "a member that never answers", from: 2, play: withQueue(func(q *queue) {
			w := q.holding(2)
			two := q.worker("two")
			two.try("another gets its records", two.waitingFetch())
			q.show("its ack is late", q.lead, w.shareAcknowledge(acked(0, 1, accept)))
		}, "share.record.lock.duration.ms", "1000")},
		{name: "all locks taken", from: 2, play: withQueue(func(q *queue) {
			w := q.holding(100)
			two := q.worker("two")
			q.add(1)
			two.try("nothing", two.emptyFetch())
			w.send(w.shareAcknowledge(acked(0, 99, accept)))
			two.try("after an ack", two.waitingFetch())
		}, "share.partition.max.record.locks", "100")},
	}
}

// ackCases tests acknowledgements, which both APIs carry. carry builds the request of the API under test.
func ackCases(carry func(*worker, ...ack) kmsg.Request) []testCase {
	return []testCase{
		{name: "acks", play: withQueue(func(q *queue) {
			w := q.holding(10)
			two := q.worker("two")
			two.send(two.emptyFetch())
			two.try("of another member", carry(two, acked(0, 0, accept)))
			w.try("accepted", carry(w, acked(2, 2, accept)))
			w.try("twice", carry(w, acked(2, 2, accept)))
			w.try("one good and one doubled", carry(w, acked(1, 1, accept), acked(2, 2, accept)))
			w.try("a type for each", carry(w, acked(0, 1, gap, reject)))
			w.try("below the start", carry(w, acked(0, 0, accept)))
			w.try("never fetched", carry(w, acked(50, 50, accept)))
			w.try("partly fetched", carry(w, acked(9, 10, accept)))

			w.try("backwards", carry(w, acked(5, 4, accept)))
			w.try("descending", carry(w, acked(6, 6, accept), acked(4, 4, accept)))
			w.try("overlapping", carry(w, acked(4, 6, accept), acked(5, 7, accept)))
			w.try("negative", carry(w, acked(-5, -5, accept)))

			w.try("no type", carry(w, acked(4, 4)))
			w.try("too few types", carry(w, acked(4, 6, accept, accept)))
			w.try("an unknown type", carry(w, acked(4, 4, 9)))
			w.try("a renewal that is not announced", carry(w, acked(4, 4, renew)))
			w.try("none", carry(w))

			w.nextEpoch = closeSessionEpoch
			w.try("the last of the session", carry(w, acked(3, 8, accept)))
			q.show("the rest is released", q.lead, two.waitingFetch())

			w.nextEpoch = closeSessionEpoch
			w.try("ended twice", carry(w))
			// The epoch after closeSessionEpoch is openSessionEpoch.
			w.try("with epoch 0", carry(w, acked(9, 9, accept)))
		})},
		{name: "misdirected acks", play: withQueue(func(q *queue) {
			q.holding(1)
			for i, m := range mistakes {
				w := q.worker(fmt.Sprint(i))
				w.send(w.emptyFetch())
				m.apply(w)
				w.try(m.step, carry(w, acked(0, 0, accept)))
			}
			w := q.worker("two")
			q.must(q.follower(), w.emptyFetch())
			q.ask("at a follower", q.follower(), carry(w, acked(0, 0, accept)))
			q.hangUp(q.lead)
		})},
		{name: "renewal", from: 2, play: withQueue(func(q *queue) {
			w := q.holding(2)
			w.renews = true
			w.try("renewed", carry(w, acked(0, 1, renew, accept)))
			w.try("of a finished record", carry(w, acked(1, 1, renew)))

			q.setGroup(q.id, "share.renew.acknowledge.enable", ptr("false"))
			time.Sleep(q.waits.propagation)
			w.try("switched off", carry(w, acked(0, 0, renew)))
			q.show("in a fetch with limits", q.lead, w.waitingFetch())
		})},
	}
}

func shareAcknowledgeCases() []testCase {
	return []testCase{
		{name: "dead letters", from: 2, play: playDeadLetters("false")},
		{name: "dead letters with copies", from: 2, play: playDeadLetters("true")},
	}
}

// playDeadLetters returns a case in which two records reach the dead-letter topic: one is rejected, and the other
// reaches the delivery limit.
func playDeadLetters(copyRecords string) func(*scene) {
	return func(s *scene) {
		dlq := "dlq." + s.name("t")
		s.topic(dlq, 1, "errors.deadletterqueue.group.enable", "true")

		play := func(q *queue) {
			q.fill(q.jobs, batch(func(b *record.Builder) {
				b.Add(1000, []byte("k"), []byte("v"), record.RecordHeader{Key: []byte("own"), Value: []byte("header")})
			}, "job"))
			w := q.worker("one")
			w.send(w.waitingFetch())
			w.try("rejected", w.shareAcknowledge(acked(0, 0, reject), acked(1, 1, release)))
			s.record("its letter", s.deadLetter(dlq, 0))

			w.send(w.waitingFetch())
			w.try("released for the last time", w.shareAcknowledge(acked(1, 1, release)))
			s.record("the letter at the limit", s.deadLetter(dlq, 1))
		}
		withQueue(play,
			"errors.deadletterqueue.topic.name", dlq,
			"errors.deadletterqueue.copy.record.enable", copyRecords,
			"share.delivery.count.limit", "2",
		)(s)
	}
}

// deadLetter waits for a record of a topic, and returns its parts.
func (s *scene) deadLetter(topic string, offset int64) (parts tree) {
	leader, _ := s.leader(topic, 0)
	req := at(s.fetchOf(topic, 0, offset), 12)
	req.MinBytes = 1
	req.MaxWaitMillis = recordsWaitMillis
	got := s.must(leader, req).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches

	err := record.Records(got, record.MaxInflated, func(r record.Record) error {
		var own, added []string
		for _, h := range r.Headers {
			text := fmt.Sprintf("%s=%s", h.Key, h.Value)
			addedByBroker := strings.HasPrefix(text, "__")
			if addedByBroker {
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
