package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3"
)

// A leader knows which voters lack records. Kafka's in-sync replicas serve that purpose: tools list them, and an
// operator about to stop a node checks whether the others have everything. A voter lags if it lacks an entry that was
// committed an election timeout ago. A voter that is down lags as soon as it lacks any entry, and keeps lagging after
// its return until it has caught up.

// lag is a leader's state for finding lagging voters. Only the shard uses it.
type lag struct {
	term   uint64  // the leader's term for which the rest holds
	commit uint64  // the commit index at the last check
	at     uint64  // the tick of the next check
	nodes  []int32 // the nodes of the lagging voters as last reported, ascending
}

// lagTick checks once every election timeout which voters lag, and whether this leader's own applier lags.
func (r *Replica) lagTick() {
	v := r.view.Load()
	if !v.isLeader {
		return
	}
	election := uint64(r.svc.cfg.ElectionTicks)
	if r.lag.term != v.term {
		r.lag = lag{term: v.term, commit: r.commit.Load(), at: r.tickCount + election}
		return
	}
	// A follower whose disk is as slow as this one may be two writes and two turns behind.
	if r.tickCount >= r.lag.at+2*(r.svc.writeTicks()+r.svc.backlogTicks()) {
		r.lookForLag(r.lag.commit)
		r.probeLog(r.lag.commit)
		r.lag.commit, r.lag.at = r.commit.Load(), r.tickCount+election
	}
}

// dueIndex returns the index that a replica must have in order not to lag at the next check.
func (l *lag) dueIndex(r *Replica) uint64 {
	if l.term != r.view.Load().term {
		return r.commit.Load() // this leader has had no tick yet
	}
	return l.commit
}

// lookForLag reports the nodes of the voters that lack entries up to index, if these nodes have changed since the last
// check.
func (r *Replica) lookForLag(index uint64) {
	var nodes []int32
	r.rn.WithProgress(func(id uint64, typ raft.ProgressType, pr raftProgress) {
		if id == r.id || typ == raft.ProgressTypeLearner || pr.Match >= index {
			return
		}
		if node, ok := r.nodeOf(id); ok {
			nodes = append(nodes, node)
		}
	})
	slices.Sort(nodes)
	if slices.Equal(nodes, r.lag.nodes) {
		return
	}
	r.lag.nodes = nodes
	if f := r.svc.cfg.OnLag; f != nil {
		f(r, nodes)
	}
}
