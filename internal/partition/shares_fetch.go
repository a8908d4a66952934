package partition

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// ShareTicket marks a point in a leader's term. If an entry that was proposed after it is
// committed, the replica was still the leader at that point.
type ShareTicket struct {
	lead     *shareLead
	end      int64
	proposed uint64
}

// Ticket returns a ticket for the current point in the term, to be passed to Confirm.
func (s *Shares) Ticket() ShareTicket {
	s.lock()
	defer s.unlock()
	l, err := s.leading()
	if err != nil {
		return ShareTicket{}
	}
	return ShareTicket{l, s.applied.ProposedEnd(), l.proposed}
}

// Delivery has records that are locked for a member. They may be sent once Confirm has succeeded.
type Delivery struct {
	Records []byte       // whole batches
	Locked  []share.Mark // ascending, with their delivery counts

	member string
	queue  *shareQueue
	unsent *unsentLocks // nil unless the group has a delivery schedule
}

// maxShareReads limits the reads of one fetch in a partition whose available records are scattered.
const maxShareReads = 32

// Lock acquires records for a member, up to maxBytes. Only the first batch of t may exceed that. If
// fetches other than w are waiting, Lock leaves them a fair share. It returns share.ErrNoState, or
// the errors of Fetch.
func (s *Shares) Lock(m *ShareMember, t *share.Acquisition, maxBytes int, w *Waiter) (Delivery, error) {
	s.lock()
	defer s.unlock()
	q, err := s.queue(m)
	if err != nil {
		return Delivery{}, err
	}
	if m.Settings.Any() {
		return s.lockJobs(q, t, maxBytes, w, m.Reserve)
	}
	committed := q.Settings.Committed
	d, end := Delivery{member: m.ID, queue: q}, s.offsets.Readable(committed)
	q.divide(t, end, w)
	for from, reads := int64(0), 0; reads < maxShareReads && (t.Taken == 0 || len(d.Records) < maxBytes); reads++ {
		q.Skip(0, s.applied.Start()) // A group may have been set to an offset below the log start.
		at, ok := q.Reserve(t, from, end)
		if !ok {
			break
		}
		req := FetchRequest{
			Offset: at.First, MaxBytes: int(min(int64(maxBytes-len(d.Records)), (at.End-at.First)*q.recordBytes+q.batchBytes)),
			Exact: t.Taken > 0, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: committed,
			Reserve: m.Reserve,
		}
		s.unlock()
		var res FetchResult
		res, err = s.fetch(req)
		s.lock()
		if !s.serves(q) {
			return Delivery{}, multiraft.ErrNotLeader
		}
		if q.Unreserve(at); errors.Is(err, ErrOffsetOutOfRange) { // The log start has moved.
			err = nil
			continue
		}
		if coming, ok := errors.AsType[*objformat.Pending](err); ok {
			q.coming, err = coming, nil
			break
		}
		if err != nil || len(res.Records) == 0 {
			if err == nil && !res.More && !req.Exact {
				q.Skip(at.First, end) // Compaction has left nothing.
			}
			break
		}
		from = d.add(t, at.First, &res, s.now(q.lead))
	}
	if s.changed(q, nil); len(d.Locked) > 0 {
		err = nil // The next fetch gets the error again.
	}
	return d, err
}

// divide limits t to a fair share of the deliverable records, if fetches other than w are waiting.
func (q *shareQueue) divide(t *share.Acquisition, end int64, w *Waiter) {
	n := int64(len(q.waiters))
	if !slices.Contains(q.waiters, w) {
		n++
	}
	if n > 1 {
		if ready := q.Ready(end, n*t.Most); ready > 0 {
			t.Most = min(t.Most, t.Taken+(ready+n-1)/n)
		}
	}
}

// noteSizes remembers the sizes of a batch and its records, for the next read.
func (q *shareQueue) noteSizes(h *record.Header) {
	q.batchBytes = int64(h.Size())
	q.recordBytes = q.batchBytes/(int64(h.LastOffsetDelta)+1) + 1
}

// add locks records of the batches that were read from an offset on, and keeps the batches that
// have any. It returns the offset after the last batch that it has looked at.
func (d *Delivery) add(t *share.Acquisition, from int64, res *FetchResult, now time.Duration) int64 {
	q := d.queue
	if len(d.Records) == 0 {
		d.Records = res.Records[:0] // Reuses the read buffer. Batches move only if an earlier one is left out.
	}
	for rest := res.Records; t.Taken < t.Most; {
		h, err := record.ParseHeader(rest)
		if err != nil {
			break // Fetch returns whole batches, so this is the end.
		}
		batch, end, taken := rest[:h.Size()], h.LastOffset()+1, t.Taken
		if h.IsControl() || h.Count == 0 || wasAborted(&h, res) {
			q.Skip(from, end)
		} else {
			q.Skip(from, h.BaseOffset)
			d.Locked = q.Lock(t, h.BaseOffset, end, now, d.Locked)
			q.noteSizes(&h)
		}
		if t.Taken > taken {
			d.Records = append(d.Records, batch...)
		}
		from, rest = end, rest[len(batch):]
	}
	return from
}

func wasAborted(h *record.Header, res *FetchResult) bool {
	for _, a := range res.Aborted {
		if h.IsTransactional() && a.ProducerID == h.ProducerID && a.First <= h.BaseOffset && h.BaseOffset <= a.Last {
			return true
		}
	}
	return false
}

// Confirm calls done with nil once it is certain that this replica was the leader at some point
// after since, in the term of the delivery. Otherwise a deposed leader could deliver records that
// were already accepted on its successor. Committing the fetch's own acks proves the leadership,
// and so does committing the records that it waited for. Only without either does Confirm ask a
// quorum.
//
// For a group with a delivery schedule it always asks, because a successor's failover wait covers
// only the locks from before its election.
func (s *Shares) Confirm(d *Delivery, since ShareTicket, done func(error)) {
	l := d.queue.lead
	if d.unsent != nil {
		s.role.Barrier(func(err error) {
			if err == nil {
				err = s.confirmJobs(d)
			}
			done(err)
		})
		return
	}
	s.lock()
	recordsCommitted := s.applied.Term() == l.term && s.applied.End() > since.end
	proven := l == s.lead && l == since.lead && (l.applied > since.proposed || recordsCommitted)
	s.unlock()
	if proven {
		done(s.role.StillLeads(l.term))
		return
	}
	s.role.Barrier(func(err error) { done(cmp.Or(err, s.role.StillLeads(l.term))) })
}

// confirmJobs marks a delivery's locks as sent, so that they are passed to the next leader. It fails if the term has
// already ended.
func (s *Shares) confirmJobs(d *Delivery) error {
	s.lock()
	defer s.unlock()
	if s.dropEnded(); !s.serves(d.queue) {
		return multiraft.ErrNotLeader
	}
	d.queue.forget(d.unsent)
	return nil
}

// Sent updates the metrics for a delivery that is sent to its member.
func (s *Shares) Sent(d *Delivery) {
	s.noteFetched(len(d.Records))
	for _, m := range d.Locked {
		s.counts.Delivered.Add(m.End - m.First)
	}
}

// Withdraw removes the locks of a delivery that will not be sent to its member.
func (s *Shares) Withdraw(d *Delivery) {
	s.lock()
	defer s.unlock()
	q := d.queue
	if !s.serves(q) {
		return
	}
	if d.unsent != nil {
		q.undoLocks(d.unsent, d.Locked)
		q.forget(d.unsent)
	} else {
		q.Unlock(d.member, d.Locked)
	}
	s.changed(q, nil)
}

// Watch makes w fire when it is its turn to lock records, or when the leadership or the group ends.
// Only the first waiter of a group fires. The caller must call Unwatch, which passes the turn on. A
// waiter that is already queued keeps its position.
//
// Watch returns how long the fetch may wait. Clients that prefetch send their acks only after the
// response, so a member could be waiting for its own locks. That wait is limited to the time for
// which the member has held them: fast members get a response at once, and slow ones poll less and
// less often.
func (s *Shares) Watch(m *ShareMember, w *Waiter) time.Duration {
	s.lock()
	defer s.unlock()
	q, err := s.queue(m)
	if err != nil {
		w.fire()
		return math.MaxInt64
	}
	if !slices.Contains(q.waiters, w) {
		s.setWaiters(q, append(q.waiters, w))
	}
	s.wake(q)
	if m.Settings.Any() {
		s.setTimer(q)
	}
	if wait, ok := q.Blocks(m.ID, s.now(q.lead)); ok {
		return max(wait, time.Millisecond)
	}
	return math.MaxInt64
}

// Unwatch undoes Watch. It does nothing if w does not wait.
func (s *Shares) Unwatch(group string, w *Waiter) {
	s.lock()
	defer s.unlock()
	if s.lead == nil || s.lead.queues[group] == nil {
		return
	}
	q := s.lead.queues[group]
	s.setWaiters(q, slices.DeleteFunc(q.waiters, func(x *Waiter) bool { return x == w }))
	s.wake(q)
}

func (s *Shares) setWaiters(q *shareQueue, waiters []*Waiter) {
	l := q.lead
	switch had, has := len(q.waiters) > 0, len(waiters) > 0; {
	case has && !had:
		l.watched = append(l.watched, q)
	case had && !has:
		l.watched = slices.DeleteFunc(l.watched, func(x *shareQueue) bool { return x == q })
	}
	q.waiters = waiters
	s.watched.Store(len(l.watched) > 0)
}

func (s *Shares) wake(q *shareQueue) {
	if len(q.waiters) > 0 && q.coming != nil && !q.coming.Ended() {
		q.coming.Notify(q.waiters[0].c)
		return
	}
	end := s.offsets.Readable(q.Settings.Committed)
	if len(q.waiters) > 0 && (q.Ready(end, 1) > 0 || q.CanRead(end)) {
		q.waiters[0].fire()
	}
}

// wakeReadable is called when more records can be read.
func (s *Shares) wakeReadable() {
	if !s.watched.Load() {
		return
	}
	s.lock()
	defer s.unlock()
	if s.lead != nil {
		for _, q := range s.lead.watched {
			s.wake(q)
		}
	}
}
