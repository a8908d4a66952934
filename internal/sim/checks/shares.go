package checks

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// These are the share group of a run, its dead-letter topic, and its record lock duration.
const (
	ShareGroup      = "queue"
	DeadLetterTopic = "dlq.queue"
	ShareLock       = time.Second
)

// Shares is the model of ShareGroup, which reads committed records from the earliest on. This file
// checks the answers to its members, and sharestates.go the replicas.
type Shares struct {
	w      *Model
	Limit  int16 // the maximum number of deliveries of a record
	Queues []*Queue
}

// Queue is the model of the group in one partition.
type Queue struct {
	*Partition
	raft    *raftGroup // nil until a replica was seen
	records map[int64]*sharedRecord
	seen    map[viewOf]uint64 // the raft index at which each replica was last compared
	sums    map[uint64]uint64 // checksums of the share state, by Raft index
	index   uint64            // the highest index in sums
	start   int64             // the group's start offset at index, -1 if it has no state
}

type sharedRecord struct {
	// accepts and rejects count the acks that were sent, and not refused for certain.
	accepts, rejects int
	finished         time.Time // when the first acceptance or rejection was answered
	acceptSent       time.Time // when the first acceptance was sent, whose answer may have been lost
	released         time.Time // when the last release was answered
	count            int16     // the delivery count of the delivery that the last release ended
	dead, lettered   bool      // a replica has marked the record for the DLQ; the DLQ has the record
	hold             *Hold     // the latest delivery
}

// Hold is one delivery of a record, during which a member holds the record's lock.
type Hold struct {
	Queue  *Queue
	Offset int64
	Gap    bool // compaction has removed the record from its batch
	Ack    int8 // the type of the last acknowledgement sent

	by    *ShareRequest
	count int16
	until time.Time // the earliest expiry of the lock; zero once the member has given the record up
}

// ShareRequest is a ShareFetch or a ShareAcknowledge.
type ShareRequest struct {
	s      *Shares
	member string
	open   func() bool
	sent   time.Time
	terms  map[*Queue]uint64 // each partition's latest Raft term when the request was sent
	acks   []*Hold
}

// NewShares returns the model of a group that subscribes to the partitions.
func NewShares(w *Model, limit int16, parts []*Partition) *Shares {
	s := &Shares{w: w, Limit: limit}
	for _, p := range parts {
		p.queue = &Queue{Partition: p, records: map[int64]*sharedRecord{}, seen: map[viewOf]uint64{}, sums: map[uint64]uint64{}, start: -1}
		s.Queues = append(s.Queues, p.queue)
	}
	return s
}

func (q *Queue) at(offset int64) *sharedRecord {
	if q.records[offset] == nil {
		q.records[offset] = &sharedRecord{}
	}
	return q.records[offset]
}

// Begin notes a request that is about to be sent. open reports whether the member still keeps the
// session.
func (s *Shares) Begin(member string, open func() bool, acks []*Hold) *ShareRequest {
	r := &ShareRequest{s: s, member: member, open: open, sent: s.w.Clock.Now(), terms: map[*Queue]uint64{}, acks: acks}
	for _, q := range s.Queues {
		if q.raft != nil {
			r.terms[q] = q.raft.latest
		}
	}
	for _, h := range acks {
		if rec := h.Queue.at(h.Offset); h.Ack == share.Accept && rec.acceptSent.IsZero() {
			rec.acceptSent = r.sent
		}
		if h.tally(1); h.Ack != share.Renew {
			h.until = time.Time{}
		}
	}
	return r
}

func (h *Hold) tally(n int) {
	switch r := h.Queue.at(h.Offset); h.Ack {
	case share.Accept:
		r.accepts += n
	case share.Reject:
		r.rejects += n
	}
}

// holds reports whether the member certainly still holds the lock: no leader has been elected since the fetch was sent,
// and the lock has not expired.
func (h *Hold) holds() bool {
	w, q := h.by.s.w, h.Queue
	return q.raft != nil && h.by.terms[q] == q.raft.latest && h.by.open() && w.Clock.Now().Before(h.until) && w.Counts[engine.FaultPrefix+"clock drift"] == 0
}

// Acknowledged notes the outcome of the request's acks in a partition.
func (r *ShareRequest) Acknowledged(q *Queue, code *kerr.Error) {
	w := r.s.w
	for _, h := range r.acks {
		if h.Queue != q {
			continue
		}
		if code == kerr.InvalidRecordState {
			w.Counts["share acks refused"]++
			h.tally(-1)
		}
		if code != nil {
			continue
		}
		w.Counts["shared records "+[...]string{"found missing", "accepted", "released", "rejected", "renewed"}[h.Ack]]++
		switch rec := q.at(h.Offset); {
		case h.Ack == share.Renew:
			if h.holds() {
				h.until = r.sent.Add(ShareLock)
			}
		case h.Ack == share.Release:
			rec.released, rec.count = w.Clock.Now(), h.count
		case rec.finished.IsZero():
			rec.finished = w.Clock.Now()
		}
	}
}

// Delivered checks the records that the request has got from a partition, and returns them.
func (r *ShareRequest) Delivered(q *Queue, p *kmsg.ShareFetchResponseTopicPartition) (got []*Hold) {
	w, exists := r.s.w, r.offsets(q, p.Records)
	for _, a := range p.AcquiredRecords {
		w.Log("%s: %s gets %d to %d, delivery %d", q, r.member, a.FirstOffset, a.LastOffset, a.DeliveryCount)
		for at := a.FirstOffset; at <= a.LastOffset; at++ {
			rec, why := q.at(at), ""
			switch {
			case len(got) > 0 && at <= got[len(got)-1].Offset:
				why = "out of order"
			case !exists[at] && q.Compacted == nil:
				why = "without its record"
			case !rec.finished.IsZero() && rec.finished.Before(r.sent):
				why = "after it was accepted or rejected"
			case rec.hold != nil && rec.hold.holds() && r.terms[q] == q.raft.latest && r.open() && w.Clock.Now().Sub(r.sent) < ShareLock:
				why = "while " + rec.hold.by.member + " holds it"
			case a.DeliveryCount > r.s.Limit:
				why = "beyond the limit"
			case a.DeliveryCount <= rec.count && rec.released.Before(r.sent):
				why = "although that delivery has ended"
			}
			if why != "" {
				w.Fail("%s: %s gets offset %d in delivery %d %s", q, r.member, at, a.DeliveryCount, why)
				return nil
			}
			rec.hold = &Hold{Queue: q, Offset: at, Gap: !exists[at], by: r, count: a.DeliveryCount, until: r.sent.Add(ShareLock)}
			got = append(got, rec.hold)
		}
	}
	return got
}

// offsets checks the batches of an answer, and returns the offsets of their records.
func (r *ShareRequest) offsets(q *Queue, raw []byte) map[int64]bool {
	w, exists := r.s.w, map[int64]bool{}
	err := record.Each(raw, func(h record.Header, batch []byte) error {
		if q.Topic == TransactionTopic {
			w.Transactions.Read(q.Partition, batch, nil, r.member, func(*TaggedBatch) {})
		} else if q.Compacted == nil {
			w.checkBatch(q.Partition, batch, r.member)
		}
		return record.Records(batch, 1<<20, func(x record.Record) error {
			exists[h.BaseOffset+int64(x.OffsetDelta)] = !h.IsControl()
			return nil
		})
	})
	if err != nil {
		w.Fail("%s, %s: %v", q, r.member, err)
	}
	return exists
}
