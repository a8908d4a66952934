package multiraft

import (
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// An idle Raft group sleeps (it is quiesced): its replicas get no ticks and send nothing, so that
// it costs no CPU time. Any message, proposal or read wakes it, and so does the loss of a node
// (peers.go).
//
// The leader decides. It puts the group to sleep once everything in its log has been committed and
// applied for a while, and every replica whose node is connected has it (rule 16). It tells the
// followers term and index (KindSleep). A follower that is not at that point, or has something to
// do, answers with KindWake instead.
//
// While a group sleeps, it has no heartbeats whose absence would show that the leader is gone.
// These replace them:
//   - Nodes send each other pulses. If those of a node stop, or its connection ends, all replicas
//     wake that have a member of their group there, and followers of a leader there elect another
//     one at once.
//   - A leader that is fenced or stopped wakes the others (announceDeparture).
//   - A follower wakes by itself now and then, in case that all of this has failed.
//
// A follower that is awake while its leader sleeps hears no heartbeats. It asks with KindWake
// before its election timeout ends.

// sleepState is a replica's state of sleep. Only the shard uses it.
type sleepState struct {
	asleep bool
	ticks  bool   // in the shard's list of replicas that get ticks
	until  uint64 // tick of the shard at which a sleeping follower wakes by itself
}

// wakeInterval is the least number of ticks after which a sleeping follower wakes by itself. Each Raft group adds a
// fixed jitter of up to the same number. The interval is long, because each time the whole group stays awake for an
// election timeout.
const wakeInterval = 1200

// wakeCheck is how often, in ticks, a shard looks for sleepers whose time is up.
const wakeCheck = 64

// wake gives the replica ticks again.
func (r *Replica) wake() {
	if !r.sleep.asleep {
		return
	}
	r.sleep.asleep = false
	r.lead.Woke(r.tickCount)
	r.svc.asleep.Add(-1)
	r.shard.giveTicks(r)
}

func (r *Replica) fallAsleep() {
	if !r.sleep.asleep {
		r.sleep.asleep = true
		r.svc.asleep.Add(1)
	}
	r.sleep.until = r.shard.ticks.Load() + wakeInterval + mix(r.raftGroup)%wakeInterval
}

// wakes says whether an event always wakes a sleeping replica. Any other event wakes it only if the
// replica is busy afterwards.
func (ev *event) wakes() bool {
	if ev.kind != evMessage {
		return false
	}
	switch ev.env.Kind {
	case transport.KindWake:
		return true
	case transport.KindRaft:
		// Answers to a leader's last messages may arrive when it sleeps already.
		return ev.env.Raft.GetType() != raftpb.MsgAppResp && ev.env.Raft.GetType() != raftpb.MsgHeartbeatResp
	}
	return false
}

// busy says whether the replica has anything under way for which it needs ticks.
func (r *Replica) busy() bool {
	return len(r.queue) > 0 || len(r.prepared) > 0 || len(r.confQueue) > 0 || len(r.confWaiters) > 0 || len(r.confirms) > 0 || r.confirming != nil ||
		len(r.reads.queued) > 0 || len(r.reads.pending) > 0 || len(r.reads.confirmed) > 0 ||
		r.staging != nil || r.installing || len(r.snapshotEnds) > 0 || r.asked.bytes > 0 || len(r.checkpoints) > 0 ||
		r.quarantine != nil || r.health() != leadership.Eligible || r.lead.NeedsTicks(r.tickCount) || r.rn.HasReady()
}

// settled returns the log's last index, and whether everything up to it is committed and applied
// here.
func (r *Replica) settled() (last uint64, ok bool) {
	last, err := r.store.LastIndex()
	return last, err == nil && r.commit.Load() == last && r.applied.Load() == last && r.raftApplied == last
}

// announceDeparture tells the other replicas that this one has stopped, if it leads or the Raft
// group sleeps.
func (r *Replica) announceDeparture() {
	slept, leads := r.sleep.asleep, r.view.Load().isLeader
	if !slept && !leads {
		return
	}
	r.wake()
	if leads {
		r.announceStepDown()
		return
	}
	for _, p := range r.Peers() {
		p.Send(transport.KindWake, nil)
	}
}

// announceStepDown tells the other replicas that this one no longer leads. Otherwise they would
// wait for it as for a slow leader.
func (r *Replica) announceStepDown() {
	for _, p := range r.Peers() {
		if r.shard.peers[p.Node] == leadership.Alive {
			p.Send(transport.KindWake, leaderLeaves)
		}
	}
}

// leaderLeaves is the body of a KindWake by which a leader says that it takes no further part.
var leaderLeaves = []byte{1}

// woken handles a KindWake, which has woken the replica if it slept (event.wakes).
func (r *Replica) woken(from Peer, body []byte) {
	if len(body) > 0 && r.view.Load().leader == from.Replica {
		r.replaceLeader(from.Node)
	}
}

// sleepOffered handles the leader's KindSleep message.
func (r *Replica) sleepOffered(from Peer, body []byte) {
	v := r.view.Load()
	term, index, ok := decodeSleep(body)
	last, settled := r.settled()
	if ok && r.contacts == nil && v.leader == from.Replica && v.term == term && settled && last == index && !r.busy() &&
		r.shard.peers[from.Node] == leadership.Alive {
		r.fallAsleep()
		return
	}
	from.Send(transport.KindWake, nil)
}

// refuseSleep answers a KindSleep for a replica that takes no part. A sleeping leader would go on
// counting it as active, and could begin a membership change that needs it.
func (ev *event) refuseSleep() {
	if ev.kind == evMessage && ev.env.Kind == transport.KindSleep {
		ev.replica.peer(ev.env.From, ev.node).Send(transport.KindWake, nil)
	}
}

// sleepSize is the size of a KindSleep body, which has the term, and the index up to which everything is committed.
const sleepSize = 16

func sleepBody(term, index uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, sleepSize), term), index)
}

func decodeSleep(body []byte) (term, index uint64, ok bool) {
	if len(body) != sleepSize {
		return 0, 0, false
	}
	return binary.BigEndian.Uint64(body), binary.BigEndian.Uint64(body[8:]), true
}
