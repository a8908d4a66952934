package balancer

import (
	"context"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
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
	successors := b.newRound(ctx).handOver()
	for {
		all = slices.DeleteFunc(all, func(l held) bool {
			st := l.replica.Status()
			return !st.IsLeader || st.Term != l.term
		})
		if len(all) == 0 || !slices.ContainsFunc(b.Peers.Peers(), b.Peers.Connected) {
			return 0
		}
		// Raft aborts a transfer after an election timeout. The next attempt goes to the most advanced replica.
		if b.Clock.Now().Sub(asked) > electionTimeout {
			asked = b.Clock.Now()
			for _, l := range all {
				to, planned := successors[l.replica.GroupID()]
				if !planned {
					to = -1
				}
				l.replica.HandOver(to)
			}
			clear(successors)
		}
		if clock.Sleep(ctx, b.Clock, 5*time.Millisecond) != nil {
			return len(all)
		}
	}
}
