package multiraft

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/caching"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// This file carries out the decisions of package caching.

// countVote gives raft a vote or pre-vote, unless it is doubtful and does not count yet.
func (d *driver) countVote(m *raftpb.Message) {
	if caching.IsRefused(m) {
		d.step(m)
		return
	}

	before := d.rn.BasicStatus()
	lastTerm, _ := d.log.Term(d.log.LastIndex())
	election, certain := d.caching.Granted(m, before.GetTerm(), lastTerm)
	if election == nil {
		return
	}
	if certain != nil {
		d.step(certain)
	}

	if d.rn.BasicStatus().Lead == raft.None {
		doubtful, absent := d.caching.Doubtful(election, d.confs.Current(), d.tickCount)
		for _, vote := range doubtful {
			d.step(vote)
		}
		if len(absent) > 0 {
			d.logger.Warn(needsAllVotes, "waiting_for_nodes", absent)
		}
	}

	if before.Lead == raft.None && d.rn.BasicStatus().Lead != raft.None {
		d.caching.Won(election, d.confs.Current())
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
