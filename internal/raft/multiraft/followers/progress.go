package followers

import (
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// Progress is how far a replica has come, as the leader of its Raft group sees it.
type Progress struct {
	leadership.Member
	// Match is the last index known to be on the replica's disk.
	Match   uint64
	Learner bool
	// Active says that the leader has heard from the replica within the last election timeout.
	Active bool
	// Lags says that the replica lacks an entry that was committed up to an election timeout ago.
	Lags bool
	// Ineligible says that the replica has reported not to be able to serve everything. It would
	// refuse the leadership.
	Ineligible bool
	// Damaged says that the replica's records or its log are known to be corrupt.
	Damaged bool
	// CopyFails says that the replica failed to receive a snapshot, for example for lack of disk space, and has not
	// received one since.
	CopyFails bool
	// Heard is when the leader last heard from the replica. CaughtUp is the last time at which the
	// replica is known to have had everything that the leader had (KIP-836). Both are zero if that
	// has not happened in this term, or without Config.KeepTimes.
	Heard, CaughtUp time.Time
}

// contact is a leader's record of a follower's answers.
type contact struct {
	heard, caughtUp time.Time
	end             uint64 // the leader's last index at heard
}

// KeepsTimes says whether the times of the followers' answers are recorded.
func (t *Tracker) KeepsTimes() bool { return t.cfg.KeepTimes }

// Answered records the time of a follower's answer in this term, and until when the follower had caught up:
//   - It has everything that the leader has: until now.
//   - It has only the entries that the leader had at the previous answer: until that answer.
func (t *Tracker) Answered(o *Observation, from uint64) {
	follower, known := o.Of(from)
	if !known {
		return
	}

	leader, _ := o.Of(t.cfg.Self)
	c := &t.edit(from).contact
	now := t.cfg.Clock.Now()
	switch {
	case follower.Match >= leader.Match:
		c.caughtUp = now
	case c.end > 0 && follower.Match >= c.end:
		c.caughtUp = c.heard
	}

	c.heard = now
	c.end = leader.Match
}

// Progress returns the progress of all replicas, this one included, by ascending id.
func (t *Tracker) Progress(o *Observation) (all []Progress) {
	for _, r := range o.Replicas {
		isSelf := r.ID == t.cfg.Self
		node, _ := t.cfg.Roster.NodeOf(r.ID)

		f := t.get(r.ID)
		if isSelf && t.cfg.KeepTimes {
			now := t.cfg.Clock.Now()
			f.contact = contact{heard: now, caughtUp: now}
		}

		all = append(all, Progress{
			Member:     leadership.Member{Replica: r.ID, Node: node},
			Match:      r.Match,
			Learner:    r.IsLearner,
			Active:     r.RecentActive || isSelf,
			Lags:       r.Match < t.lag.dueIndex(o),
			Ineligible: r.Ineligible,
			Damaged:    r.Damaged,
			CopyFails:  f.copyFails,
			Heard:      f.contact.heard,
			CaughtUp:   f.contact.caughtUp,
		})
	}
	return all
}
