package share

import "time"

// In an ordered group a lock outlives its session, because the member may still be at work. But
// clients drop the acks of records that came through another session or from another node. So a member
// gets such records again, and nobody else does until their locks expire.

// Via returns the Take.Via of a session on a node. Its number differs from those of the member's earlier
// sessions there, and is 0 if the node does not tell it.
func Via(node int32, session uint32) int64 { return int64(session)<<32 | int64(node) }

// AnySession is the Via of acks from a member who knows that it has only one delivery of each record.
const AnySession = -1

func sameNode(via, other int64) bool { return int32(via) == int32(other) }

// Relock renews the locks that a member of an ordered group has from another session, and returns
// their records for another delivery. That uses up no attempt.
func (q *Queue) Relock(t *Take, now time.Duration) (got []Mark) {
	if !q.Settings.Ordered {
		return nil
	}
	for _, r := range q.findLocks(func(h hold) bool { return h.member == t.Member && h.via != t.Via }) {
		first := max(r.first, q.group.start)
		for f := range q.group.fates.pieces(first, min(r.end, first+t.Most-t.Taken)) {
			if f.v.Status != Available {
				continue
			}
			q.setHold(f.first, f.end, hold{why: locked, again: true, via: t.Via, member: t.Member, until: now + q.Settings.LockDuration})
			t.Taken += f.end - f.first
			got = AppendMark(got, Mark{f.first, f.end, Fate{Count: f.v.Count + 1}})
		}
	}
	return got
}

// UndoRelock is Unlock for a result of Relock. The records stay with their member.
func (q *Queue) UndoRelock(member string, got []Mark) {
	q.eachLock(member, got, func(r run[hold]) {
		r.v.via = Via(int32(r.v.via), 0)
		q.setHold(r.first, r.end, r.v)
	})
}
