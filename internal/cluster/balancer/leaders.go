package balancer

import (
	"context"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// TransferLeaderships transfers all leaderships that this node has now to other replicas, and returns how many
// are left when ctx ends. The node must be stopping: from now on it accepts transfers only from other stopping nodes.
//
// Leaderships that this node gets meanwhile do not count. Otherwise several nodes that stop together would pass
// leaderships to each other until ctx ends. If no peer can be reached, TransferLeaderships returns at once.
func (b *Balancer) TransferLeaderships(ctx context.Context, electionTimeout time.Duration) (left int) {
	b.RaftGroups.BeginShutdown()
	type held struct {
		replica *multiraft.Replica
		term    uint64
	}
	var all []held
	for _, r := range b.RaftGroups.Replicas() {
		if st := r.Status(); st.IsLeader && len(r.Members()) > 1 {
			all = append(all, held{r, st.Term})
		}
	}
	var asked time.Time
	round := 0
	for {
		all = slices.DeleteFunc(all, func(l held) bool {
			st := l.replica.Status()
			return !st.IsLeader || st.Term != l.term
		})
		if len(all) == 0 || !slices.ContainsFunc(b.Peers.Peers(), b.Peers.Connected) {
			return 0
		}
		// Raft aborts a transfer after an election timeout. Then another replica is tried.
		if b.Clock.Now().Sub(asked) > electionTimeout {
			asked = b.Clock.Now()
			for i, l := range all {
				l.replica.TransferFor(leadership.Shutdown, b.successor(l.replica, i+round))
			}
			round++
		}
		if clock.Sleep(ctx, b.Clock, 5*time.Millisecond) != nil {
			return len(all)
		}
	}
}

// successor picks the target of a leadership transfer. If all members are reachable it returns -1, which lets Raft
// choose the most up-to-date replica. Otherwise it returns a reachable member, because Raft notices a dead replica
// only after an election timeout, and could choose it until then. Consecutive values of turn rotate through the
// reachable members, because a member may be a learner, or ineligible to lead.
func (b *Balancer) successor(r *multiraft.Replica, turn int) int32 {
	var reachable []int32
	all := true
	for _, m := range r.Members() {
		switch {
		case m.Node == b.Node:
		case b.Peers.Connected(m.Node):
			reachable = append(reachable, m.Node)
		default:
			all = false
		}
	}
	if all || len(reachable) == 0 {
		return -1
	}
	return reachable[turn%len(reachable)]
}
