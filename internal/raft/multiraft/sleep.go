package multiraft

import (
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/quiet"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// An idle Raft group sleeps (it is quiesced): its replicas get no ticks and send nothing, so that
// it costs no CPU time. Any message, admitted proposal or read wakes it, and so does the loss of a node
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

// wakeCheck is how often, in ticks, a shard looks for sleepers whose time is up.
const wakeCheck = 64

// wake gives the replica ticks again.
func (d *driver) wake() {
	slept := d.sleep.Wake()
	if !slept {
		return
	}

	d.lead.Woke(d.tickCount)
	d.svc.asleep.Add(-1)
	d.shard.giveTicks(d)
}

func (d *driver) fallAsleep() {
	wasAwake := d.sleep.Begin(d.shard.ticks.Load(), mix(d.replica.raftGroup))
	if wasAwake {
		d.svc.asleep.Add(1)
	}
}

// busy says whether the replica has anything under way for which it needs ticks.
//
// Proposals that wait for admission need none. If thousands of waiting groups were awake, their ticks and heartbeats would
// slow down those that are admitted, and the work would grow with the square of their number.
func (d *driver) busy() bool {
	proposes := d.queue.HasData() && !d.flow.Waits()
	hasRequests := proposes || d.queue.Busy() || d.reads.Busy() || d.journal.HasCheckpoints()
	catchesUp := d.catchUp.Busy() || d.followers.AwaitsSnapshot()
	unfit := d.health() != leadership.Eligible
	return hasRequests || catchesUp || unfit || d.lead.NeedsTicks(d.tickCount) || d.rn.HasReady()
}

// settled returns the log's last index, and whether everything up to it is committed and applied
// here.
func (d *driver) settled() (last uint64, ok bool) {
	last, err := d.store.LastIndex()
	committed := err == nil && d.journal.Commit() == last
	return last, committed && d.replica.applied.Load() == last && d.journal.Applied() == last
}

// announceDeparture tells the other replicas that this one has stopped, if it leads or the Raft
// group sleeps.
func (d *driver) announceDeparture() {
	slept, leads := d.sleep.Asleep(), d.view.isLeader
	if !slept && !leads {
		return
	}
	d.wake()
	if leads {
		d.roster.SendToLive(d.shard.peers, transport.KindWake, leaderLeaves)
		return
	}
	for _, p := range d.roster.Peers() {
		p.Send(transport.KindWake, nil)
	}
}

// leaderLeaves is the body of a KindWake by which a leader says that it takes no further part. Otherwise the
// others would wait for it as for a slow leader.
var leaderLeaves = []byte{1}

// woken handles a KindWake, which has woken the replica if it slept (quiet.Wakes).
func (d *driver) woken(from Peer, body []byte) {
	if len(body) > 0 && d.view.leader == from.Replica {
		d.replaceLeader(from.Node)
	}
}

// sleepOffered handles the leader's KindSleep message.
func (d *driver) sleepOffered(from Peer, body []byte) {
	v := d.view
	last, settled := d.settled()
	accepts := quiet.Accepts(body, quiet.Follower{
		Term: v.term, LastIndex: last, Settled: settled,
		Busy:       d.followers.KeepsTimes() || d.busy(),
		FromLeader: v.leader == from.Replica && d.shard.peers[from.Node] == leadership.Alive,
	})
	if accepts {
		d.fallAsleep()
		return
	}
	from.Send(transport.KindWake, nil)
}

// refuseSleep answers a KindSleep for a replica that takes no part. A sleeping leader would go on
// counting it as active, and could begin a membership change that needs it.
func (ev *event) refuseSleep() {
	if ev.kind == evMessage && ev.env.Kind == transport.KindSleep {
		ev.replica.roster.Peer(ev.env.From, ev.node).Send(transport.KindWake, nil)
	}
}
