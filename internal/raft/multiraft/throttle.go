package multiraft

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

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

// maxAllowance bounds the bytes of one allowance.
const maxAllowance = 16 << 20

// allowanceTimeout is how many ticks a leader waits for an answer before it asks again.
const allowanceTimeout = 10

// allowance is the number of bytes that a leader may send to a learner.
type allowance struct {
	left     int64  // bytes; negative after an append that was larger
	askAgain uint64 // tick until which the leader waits for an answer
}

// allowanceRequest is the allowance for which the leader has asked this learner. bytes is 0 if
// there is no request.
type allowanceRequest struct {
	by    Peer
	bytes int64
}

// A KindAllowance body is one of these bytes, and the number of bytes asked for or granted.
const (
	allowanceSize = 9
	askAllowance  = 1
	giveAllowance = 2
)

func allowanceBody(kind byte, bytes int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{kind}, uint64(bytes))
}

// throttleAppend removes the entries from an append to a learner that exceed the budgets, and takes
// the others out of the budgets. The first entry is sent whole even if it is larger than the
// remaining budget. send is false if nothing may be sent. complete is true if nothing was removed.
func (r *Replica) throttleAppend(m *raftpb.Message, node int32) (send, complete bool) {
	t := r.svc.cfg.Throttle
	if t == nil || m.GetType() != raftpb.MsgApp || len(m.Entries) == 0 {
		return true, true
	}
	if cs := r.confs.last(); !slices.Contains(cs.GetLearners(), m.GetTo()) {
		return true, true
	}
	limit := t.Outbound(r.topic, r.partition, node)
	sends := limit != nil
	receives := t.Receives(r.topic, r.partition, node) || t.Moving(r.topic, r.partition, node)
	if sends && limit.Wait(r.svc.cfg.Clock.Now()) > 0 {
		return false, false
	}
	most := r.svc.cfg.MaxEntryBytes
	if sends {
		most = limit.Piece(most)
	}
	a := r.allowances[m.GetTo()]
	if receives {
		if a.left <= 0 {
			if r.tickCount >= a.askAgain {
				a.askAgain = r.tickCount + allowanceTimeout
				r.setAllowance(m.GetTo(), a)
				ask := min(int64(most), entryBytes(m.Entries)) - a.left
				r.peer(m.GetTo(), node).Send(transport.KindAllowance, allowanceBody(askAllowance, max(1, min(ask, maxAllowance))))
			}
			return false, false
		}
		most = int(min(int64(most), a.left))
	}
	n, size := 0, 0
	for n < len(m.Entries) && (n == 0 || size+len(m.Entries[n].Data) <= most) {
		size += len(m.Entries[n].Data)
		n++
	}
	complete = n == len(m.Entries)
	m.Entries = m.Entries[:n:n]
	if receives {
		a.left -= int64(size)
		r.setAllowance(m.GetTo(), a)
	}
	if sends {
		limit.Spend(size)
	}
	return true, complete
}

func (r *Replica) setAllowance(to uint64, a allowance) {
	if r.allowances == nil {
		r.allowances = make(map[uint64]allowance)
	}
	r.allowances[to] = a
}

// receiveAllowance handles a leader's request on the learner, and the learner's answer on the
// leader.
func (r *Replica) receiveAllowance(from Peer, body []byte) {
	if len(body) != allowanceSize {
		return
	}
	bytes := int64(binary.BigEndian.Uint64(body[1:]))
	if bytes <= 0 || bytes > maxAllowance {
		return
	}
	switch body[0] {
	case askAllowance:
		r.asked = allowanceRequest{by: from, bytes: bytes}
		r.grantAllowance()
	case giveAllowance:
		cs := r.confs.last()
		if !r.view.Load().isLeader || !slices.Contains(cs.GetLearners(), from.Replica) {
			return
		}
		a := r.allowances[from.Replica]
		a.left, a.askAgain = min(a.left+bytes, 2*maxAllowance), 0
		r.setAllowance(from.Replica, a)
		r.resumeSending(func(id uint64, _ raftProgress) bool { return id == from.Replica })
	}
}

// grantAllowance grants the allowance for which this learner was asked, if its node's budget allows
// it now. It is called again at every tick.
func (r *Replica) grantAllowance() {
	if r.asked.bytes == 0 {
		return
	}
	if limit := r.svc.cfg.Throttle.Inbound(r.topic, r.partition); limit != nil {
		if limit.Wait(r.svc.cfg.Clock.Now()) > 0 {
			return
		}
		r.asked.bytes = int64(limit.Piece(int(r.asked.bytes)))
		limit.Spend(int(r.asked.bytes))
	}
	r.asked.by.Send(transport.KindAllowance, allowanceBody(giveAllowance, r.asked.bytes))
	r.asked = allowanceRequest{}
}

// resumeSending makes raft try at once to send entries to the active followers for which waiting
// returns true. The library has no call for this, but it sends entries when a follower answers a
// heartbeat. So raft gets such an answer from here. That claims nothing false, because an active
// follower has answered within the last election timeout.
func (r *Replica) resumeSending(waiting func(replica uint64, pr raftProgress) bool) {
	var to []uint64
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr raftProgress) {
		if id != r.id && pr.RecentActive && pr.State != tracker.StateSnapshot && waiting(id, pr) {
			to = append(to, id)
		}
	})
	slices.Sort(to)
	for _, id := range to {
		r.step(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: new(id), To: new(r.id), Term: new(r.view.Load().term)})
	}
}

// commitsWithout says whether this replica leads and entries are committed without waiting for
// another replica: either that replica is a learner, or enough other voters keep up.
func (r *Replica) commitsWithout(replica uint64) bool {
	if !r.view.Load().isLeader {
		return false
	}
	cs := r.confs.last()
	if slices.Contains(cs.GetLearners(), replica) {
		return true
	}
	last, _ := r.store.LastIndex()
	keepsUp := map[uint64]bool{}
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr raftProgress) {
		// Raft marks all followers as inactive once every election timeout, until they answer
		// again. So a follower that has everything counts as keeping up even if it is not marked as
		// active. One whose log hangs stays active, and reports that it is ineligible.
		active := pr.RecentActive && !r.lead.Ineligible(id, r.tickCount)
		if id != replica && pr.State == tracker.StateReplicate && (active || pr.Match >= last) {
			keepsUp[id] = true
		}
	})
	keepsUp[r.id] = !r.svc.logHangs.Load()
	for _, voters := range [][]uint64{cs.GetVoters(), cs.GetVotersOutgoing()} {
		n := 0
		for _, v := range voters {
			if keepsUp[v] && v != replica {
				n++
			}
		}
		if len(voters) > 0 && n <= len(voters)/2 {
			return false
		}
	}
	return true
}
