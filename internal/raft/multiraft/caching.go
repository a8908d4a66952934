package multiraft

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/caching"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// This file carries out the decisions of package caching.

// countVote gives raft a vote or pre-vote, unless it is doubtful and does not count yet.
func (r *Replica) countVote(m *raftpb.Message) {
	if caching.IsRefused(m) {
		r.step(m)
		return
	}

	before := r.rn.BasicStatus()
	lastTerm, _ := r.log.Term(r.log.LastIndex())
	election, certain := r.caching.Granted(m, before.GetTerm(), lastTerm)
	if election == nil {
		return
	}
	if certain != nil {
		r.step(certain)
	}

	if r.rn.BasicStatus().Lead == raft.None {
		doubtful, absent := r.caching.Doubtful(election, r.confs.Current(), r.tickCount)
		for _, vote := range doubtful {
			r.step(vote)
		}
		if len(absent) > 0 {
			r.logger.Warn(needsAllVotes, "waiting_for_nodes", absent)
		}
	}

	if before.Lead == raft.None && r.rn.BasicStatus().Lead != raft.None {
		r.caching.Won(election, r.confs.Current())
	}
}

const needsAllVotes = "no leader: replicas may have lost cached records in a crash, " +
	"so the election needs all replicas. Start their nodes, " +
	"or set unclean.leader.election.enable=true on the topic to give up the records that only they have"

// NeedsAllVotes says whether a replica has got doubtful votes since it last knew a leader.
func (r *Replica) NeedsAllVotes() bool { return r.caching.NeedsAllVotes() }

// mayCacheWith says whether another member's node allows cached entries.
func (sh *shard) mayCacheWith(node int32) bool {
	version := sh.svc.cfg.PeerVersion
	return sh.peers[node] == leadership.Alive && version != nil && version(node) != 0
}
