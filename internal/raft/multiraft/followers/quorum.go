package followers

import (
	"slices"

	"go.etcd.io/raft/v3/tracker"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// CommitsWithout says whether this replica leads and entries are committed without waiting for another replica: either
// that replica is a learner, or enough other voters keep up.
func (t *Tracker) CommitsWithout(o *Observation, replica uint64) bool {
	if !o.Leads {
		return false
	}
	if slices.Contains(o.Conf.GetLearners(), replica) {
		return true
	}

	last := t.cfg.Log.LastIndex()
	hasMajority := func(voters []uint64) bool {
		keepingUp := 0
		for _, id := range voters {
			if id != replica && t.keepsUp(o, id, last) {
				keepingUp++
			}
		}
		return len(voters) == 0 || keepingUp > len(voters)/2
	}
	return hasMajority(o.Conf.GetVoters()) && hasMajority(o.Conf.GetVotersOutgoing())
}

// keepsUp says whether a replica acknowledges new entries. last is the leader's last index.
//
// Raft marks all followers as inactive once every election timeout, until they answer again. So a follower that has
// everything counts as keeping up even if it is not marked as active. One whose log hangs stays active, and reports
// that it is ineligible.
func (t *Tracker) keepsUp(o *Observation, id, last uint64) bool {
	if id == t.cfg.Self {
		return !o.LogHangs
	}

	r, known := o.Of(id)
	active := r.RecentActive && !r.Ineligible
	return known && r.State == tracker.StateReplicate && (active || r.Match >= last)
}

// Fenced says that another replica is fenced. Raft counts it as active for a while yet, so the Tracker remembers this
// for some election timeouts.
func (t *Tracker) Fenced(replica, now uint64) {
	t.edit(replica).fencedUntil = now + leadership.Leniency*t.cfg.ElectionTicks
}

// NeedsFenced reports whether voters include a fenced replica, and have no active majority without the fenced ones.
func (t *Tracker) NeedsFenced(o *Observation, voters map[uint64]struct{}) bool {
	fenced := false
	active := 0
	for _, r := range o.Replicas {
		_, votes := voters[r.ID]
		switch {
		case !votes:
		case o.Now < t.get(r.ID).fencedUntil:
			fenced = true
		case r.RecentActive || r.ID == t.cfg.Self:
			active++
		}
	}
	return fenced && active <= len(voters)/2
}
