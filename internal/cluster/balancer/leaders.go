package balancer

import (
	"context"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// HandOver hands all leaderships that this node has now to other replicas, and returns how many are
// left when ctx ends.
//
// Leaderships that this node gets meanwhile do not count. Otherwise several nodes that stop
// together would hand leaderships to each other until ctx ends. If no peer can be reached, HandOver
// returns at once.
func (b *Balancer) HandOver(ctx context.Context, electionTimeout time.Duration) (left int) {
	type leadership struct {
		replica *multiraft.Replica
		term    uint64
	}
	var all []leadership
	for _, r := range b.RaftGroups.Replicas() {
		if st := r.Status(); st.IsLeader && len(r.Members()) > 1 {
			all = append(all, leadership{r, st.Term})
		}
	}
	var asked time.Time
	round := 0
	for {
		all = slices.DeleteFunc(all, func(l leadership) bool {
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
				l.replica.TransferLeadership(b.successor(l.replica, i+round))
			}
			round++
		}
		if clock.Sleep(ctx, b.Clock, 5*time.Millisecond) != nil {
			return len(all)
		}
	}
}

// successor returns the node that is to lead a Raft group after this one. If all members can be
// reached it is -1, which lets Raft choose the most advanced. Otherwise it is one of those that
// can: Raft notices a dead replica only after an election timeout, and could choose it until then.
// The next turn gives the next of them, because a member may be a learner, or unfit to lead.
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

// handOverPause is the time between two groups of leaderships that go back to the preferred
// leaders, so that producers notice nothing.
const (
	handOverPause = 100 * time.Millisecond
	handOverGroup = 20
)

// PreferLeaders gives this node's leaderships back to the preferred leaders, once in each interval.
func (b *Balancer) PreferLeaders(ctx context.Context, interval time.Duration) {
	for clock.Sleep(ctx, b.Clock, interval) == nil {
		n, avoided := 0, b.Image().Avoided()
		for _, r := range b.RaftGroups.Replicas() {
			to := b.preferredOther(r.GroupID())
			if to < 0 || slices.Contains(avoided, to) || !r.Status().Ready {
				continue
			}
			r.TransferLeadership(to)
			if n++; n%handOverGroup == 0 && clock.Sleep(ctx, b.Clock, handOverPause) != nil {
				return
			}
		}
		if n > 0 {
			b.Logger.Info("leaderships go back to the preferred leaders", "partitions", n)
		}
	}
}

// preferredOther returns the node that should lead a partition in this one's place and can, or -1.
func (b *Balancer) preferredOther(raftGroup uint64) int32 {
	img := b.Image()
	ref, ok := img.Groups.Get(raftGroup)
	if !ok || ref.Partition.Change != nil {
		return -1
	}
	to := ref.Partition.Replicas[0].Node
	if to == b.Node || !b.View.Live(to) || b.View.Lags(raftGroup, to) || controller.Drains(img.BrokerConfigs[to]) {
		return -1
	}
	return to
}
