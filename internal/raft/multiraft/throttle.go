package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Replication throttles (KIP-73, package throttle) bound the bandwidth of replicas that catch up.
// Such a replica first fetches the state that a snapshot describes, which the state machine
// throttles. This file throttles the log entries that follow.
//
// Only learners are throttled, because no acknowledgement waits for them. Appends to voters always
// pass. There are two budgets:
//   - The leader's own. Entries of an append that exceed it are not sent. Raft is told that they
//     were lost, and tries again when the follower next answers.
//   - That of the learner's node, which leaders on many nodes share. So the leader asks the learner
//     for an allowance in bytes. The learner grants it once its node's budget suffices, and takes
//     the bytes out of the budget.

// throttleAppend removes the entries from an append to a learner that exceed the budgets, and takes
// the others out of the budgets. The first entry is sent whole even if it is larger than the
// remaining budget. send is false if nothing may be sent. complete is true if nothing was removed.
func (d *driver) throttleAppend(m *raftpb.Message, node int32) (send, complete bool) {
	t := d.svc.cfg.Throttle
	if t == nil || m.GetType() != raftpb.MsgApp || len(m.Entries) == 0 {
		return true, true
	}
	if !d.confs.Learns(m.GetTo()) {
		return true, true
	}

	topic, partition := d.replica.topic, d.replica.partition
	most := d.svc.cfg.MaxEntryBytes
	limit := t.Outbound(topic, partition, node)
	if limit != nil {
		if limit.Wait(d.svc.cfg.Clock.Now()) > 0 {
			return false, false
		}
		most = limit.Piece(most)
	}

	needsAllowance := t.Receives(topic, partition, node) || t.Moving(topic, partition, node)
	ration := d.followers.Ration(m, most, needsAllowance, d.tickCount)
	if ration.Ask > 0 {
		ask := followers.AllowanceMessage{Kind: followers.Ask, Bytes: ration.Ask}
		d.roster.Peer(m.GetTo(), node).Send(transport.KindAllowance, ask.Encode())
	}
	if ration.Entries == 0 {
		return false, false
	}

	complete = ration.Entries == len(m.Entries)
	m.Entries = slices.Clip(m.Entries[:ration.Entries])
	if limit != nil {
		limit.Spend(ration.Bytes)
	}
	return true, complete
}

// receiveAllowance handles a leader's request on the learner, and the learner's answer on the
// leader.
func (d *driver) receiveAllowance(from Peer, body []byte) {
	m, ok := followers.DecodeAllowance(body)
	switch {
	case !ok:
	case m.Kind == followers.Ask:
		d.catchUp.Asked(from, m.Bytes)
		d.grantAllowance()
	case m.Kind == followers.Give && d.view.isLeader && d.confs.Learns(from.Replica):
		d.followers.Granted(from.Replica, m.Bytes)
		d.resumeSending(func(f followers.Replica) bool { return f.ID == from.Replica })
	}
}

// grantAllowance grants the allowance for which this learner was asked, if its node's budget allows
// it now. It is called again at every tick.
func (d *driver) grantAllowance() {
	bytes := d.catchUp.Wanted()
	if bytes == 0 {
		return
	}

	if limit := d.svc.cfg.Throttle.Inbound(d.replica.topic, d.replica.partition); limit != nil {
		if limit.Wait(d.svc.cfg.Clock.Now()) > 0 {
			return
		}
		bytes = int64(limit.Piece(int(bytes)))
		limit.Spend(int(bytes))
	}
	d.catchUp.Grant(bytes)
}

// resumeSending makes raft try at once to send entries to the active followers for which waiting
// returns true. The library has no call for this, but it sends entries when a follower answers a
// heartbeat. So raft gets such an answer from here. That claims nothing false, because an active
// follower has answered within the last election timeout.
func (d *driver) resumeSending(waiting func(followers.Replica) bool) {
	for _, id := range d.followers.Resumable(d.observeFollowers(), waiting) {
		term := d.view.term
		d.step(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: new(id), To: new(d.id), Term: new(term)})
	}
}
