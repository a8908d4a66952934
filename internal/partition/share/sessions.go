package share

import "time"

// In an ordered group a lock outlives its share session, because the member may still be processing
// the record. But clients discard the acks of records that they fetched in another session or from
// another node. So such records are redelivered to the same member, and to no other until their
// locks expire.

// Via returns the Acquisition.Via of a session on a node. The session number differs from those of
// the member's earlier sessions on that node. It is 0 if the node does not report it.
func Via(node int32, session uint32) int64 { return int64(session)<<32 | int64(node) }

// AnySession is a Via that matches every session. It is for the acks of a member that knows that it
// has only one delivery of each record.
const AnySession = -1

func sameNode(via, other int64) bool { return int32(via) == int32(other) }

// Relock renews the locks that a member of an ordered group acquired in another session, and
// returns their records for redelivery. This does not count as a delivery attempt.
func (q *Queue) Relock(t *Acquisition, now time.Duration) (got []Mark) {
	if !q.Settings.Ordered {
		return nil
	}
	for _, r := range q.findLocks(func(h hold) bool { return h.member == t.Member && h.via != t.Via }) {
		first := max(r.first, q.group.start)
		for f := range q.group.states.pieces(first, min(r.end, first+t.Most-t.Taken)) {
			if f.v.Status != Available {
				continue
			}
			lock := q.lockFor(t, now)
			lock.relocked = true
			q.setHold(f.first, f.end, lock)
			t.Taken += f.end - f.first
			got = AppendMark(got, Mark{f.first, f.end, RecordState{Count: f.v.Count + 1}})
		}
	}
	return got
}

// UndoRelock is the counterpart of Unlock for a result of Relock. The records stay locked by their
// member.
func (q *Queue) UndoRelock(member string, got []Mark) {
	q.eachLock(member, got, func(r run[hold]) {
		r.v.via = Via(int32(r.v.via), 0)
		q.setHold(r.first, r.end, r.v)
	})
}
