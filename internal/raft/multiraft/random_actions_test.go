package multiraft

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

// This file has the actions and faults from which TestRandomFaults chooses.

// act does one random thing.
func (m *mayhem) act() {
	ids := m.live()
	if len(ids) == 0 {
		m.boot(m.pick(m.order))
		return
	}
	id := m.pick(ids)
	switch p := m.rnd.IntN(1000); {
	case p < 330:
		for range 8 {
			m.deliver()
		}
	case p < 720:
		for range 6 {
			m.step(m.pick(ids))
		}
	case p < 750:
		for _, x := range ids {
			m.nodes[x].svc.Tick()
		}
	case p < 760:
		m.nodes[id].svc.Tick()
	case p < 890:
		m.offer(ids)
	case p < 915:
		m.read(id)
	case p < 919:
		m.links[[2]int32{m.pick(m.order), m.pick(m.order)}] = true
	case p < 935:
		clear(m.links)
	case p < 937:
		m.cutPower(id)
	case p < 951:
		if down := m.pick(m.order); m.nodes[down].down {
			m.boot(down)
		}
	case p < 956:
		m.replica(id).TransferLeadership(int32(m.rnd.IntN(mayhemNodes+1)) - 1)
	case p < 961:
		m.nodes[id].svc.HandlePeerDown(m.pick(m.order))
	case p < 966:
		if m.nodes[id].svc.HandlePeerUp(m.pick(ids)); m.rnd.IntN(8) == 0 {
			m.rest(ids)
		}
	case p < 980:
		m.checkpointOne(id)
	case p < 986:
		m.slow[id] = m.rnd.IntN(9)
	case p < 989:
		m.stage(id)
	case p < 990:
		switch m.rnd.IntN(5) {
		case 0:
			m.replica(id).SetIneligible(m.rnd.IntN(2) == 0)
		case 1:
			m.nodes[id].svc.SetIneligible(m.rnd.IntN(3) == 0)
		default:
			m.replica(id).Confirm(func(error) {})
		}
	case p < 992:
		m.upheaval(ids)
	case p < 995:
		m.change(ids)
	default:
		m.clock.Advance(100 * time.Millisecond)
	}
}

// step steps one part of a node.
func (m *mayhem) step(id int32) {
	n := m.nodes[id]
	slow := m.rnd.IntN(8) < m.slow[id]
	switch m.rnd.IntN(6) {
	case 0, 1:
		for _, s := range n.svc.Shards() {
			s.Step()
		}
	case 2, 3:
		if !slow {
			n.log.Step()
		}
	case 4:
		if !slow {
			for _, s := range n.svc.Appliers() {
				s.Step()
			}
		}
	case 5:
		n.log.StepBackground()
	}
}

// deliver delivers a message of a random link, in most cases the oldest one.
func (m *mayhem) deliver() {
	if len(m.queue) == 0 {
		return
	}
	i := m.rnd.IntN(len(m.queue))
	if m.rnd.IntN(20) != 0 {
		from, to := m.queue[i].from, m.queue[i].to
		i = slices.IndexFunc(m.queue, func(f inFlight) bool { return f.from == from && f.to == to })
	}
	f := m.queue[i]
	again := m.rnd.IntN(50) == 0
	if !again {
		m.queue = slices.Delete(m.queue, i, i+1)
	}
	m.seen(f.from, f.to, &f.env)
	snap := f.env.Kind == transport.KindRaft && f.env.Raft.GetType() == raftpb.MsgSnap
	if m.rnd.IntN(40) == 0 || m.links[[2]int32{f.from, f.to}] || m.nodes[f.to].down || len(m.queue) > 3000 {
		if !again && m.rnd.IntN(2) == 0 && !m.nodes[f.from].down {
			m.nodes[f.from].svc.HandleDropped(f.to, f.env.Group, f.env.To, snap)
		}
		return
	}
	if snap {
		m.tally.snapshots++
	}
	m.nodes[f.to].svc.HandleEnvelopes(f.from, m.wire(f.env))
}

// offer proposes a value, in most cases to the leader.
func (m *mayhem) offer(ids []int32) {
	id := m.pick(ids)
	for _, x := range ids {
		if m.replica(x).IsLeader() && m.rnd.IntN(8) != 0 {
			id = x
		}
	}
	for range 1 + m.rnd.IntN(4) {
		m.next++
		v := fmt.Sprint("v", m.next)
		m.open[v] = id
		m.tally.proposed++
		data := append([]byte(v+":"), bytes.Repeat([]byte{'x'}, m.rnd.IntN(6000))...)
		boot := m.boots[id]
		m.replica(id).Enqueue(&RawProposal{Data: data, OnDone: func(err error) { m.settled(id, boot, v, err) }})
	}
}

func (m *mayhem) settled(id int32, boot int, v string, err error) {
	if _, ok := m.open[v]; !ok {
		m.t.Errorf("%s ended twice (%v)", v, err)
	}
	delete(m.open, v)
	switch {
	case err == nil:
		m.tally.acked++
		index := m.at[v]
		if index == 0 || index > m.replica(id).AppliedIndex() {
			m.t.Errorf("%s was acknowledged, but it is not applied", v)
		}
		m.acked = max(m.acked, index)
	case errors.Is(err, ErrNotLeader), errors.Is(err, ErrStopped):
		m.tally.lost++
		m.gone[v] = true
		if m.at[v] != 0 {
			m.t.Errorf("%s was said to be in no log (%v), but it is applied at %d", v, err, m.at[v])
		}
	case errors.Is(err, ErrUnknownOutcome):
		m.tally.unknown++
	default:
		m.t.Errorf("%s: %v", v, err)
	}
}

// read asks for a read index. When it arrives, everything must be applied that was acknowledged
// before the call.
func (m *mayhem) read(id int32) {
	want, r := m.acked, m.replica(id)
	r.ReadIndex(func(err error) {
		if err == nil {
			m.tally.reads++
			if got := r.AppliedIndex(); got < want {
				m.t.Errorf("a current read at %d, after %d was acknowledged", got, want)
			}
		}
	})
}

func (m *mayhem) checkpointOne(id int32) {
	if sm := m.sm(id); sm.index > 0 {
		m.replica(id).Checkpoint(sm.index, sm.term, sm.encode())
	}
}

// stage ends a staging that is held back, or holds back the next one.
func (m *mayhem) stage(id int32) {
	sm := m.sm(id)
	sm.holdStage = m.rnd.IntN(2) == 0
	if done := sm.stageDone; done != nil && !sm.holdStage {
		sm.stageDone = nil
		if m.rnd.IntN(3) == 0 {
			done(errPlanted)
		} else {
			done(nil)
		}
	}
}

// rest pauses the proposals for a while, so that the group may fall asleep.
func (m *mayhem) rest(ids []int32) {
	for range 14 + m.rnd.IntN(20) {
		for _, id := range ids {
			m.nodes[id].svc.Tick()
		}
		for range 60 {
			m.step(m.pick(ids))
			m.deliver()
		}
		m.tally.asleep += m.asleep()
	}
}

// upheaval has several nodes campaign at once, and cuts the power of one meanwhile.
func (m *mayhem) upheaval(ids []int32) {
	for range 2 + m.rnd.IntN(4) {
		for _, id := range ids {
			if v := m.replica(id).view.Load(); v.leader != 0 && !v.isLeader {
				m.nodes[id].svc.HandlePeerDown(v.leaderNode)
			}
		}
		for _, id := range ids {
			switch m.rnd.IntN(3) {
			case 0:
				m.campaign(id)
			case 1: // without a pre-vote, as after a delayed message of a transfer
				r := m.replica(id)
				r.post(func(d *driver) {
					d.step(&raftpb.Message{
						Type: raftpb.MsgTimeoutNow.Enum(), From: new(replicaOf(m.pick(m.order))),
						To: new(r.id), Term: new(d.journal.Term()),
					})
				})
			}
		}
		for range 20 + m.rnd.IntN(150) {
			m.step(m.pick(ids))
			m.deliver()
		}
		if id := m.pick(ids); m.rnd.IntN(2) == 0 {
			m.cutPower(id)
			m.boot(id)
		}
		m.check()
	}
}

// anotherVoterHasAll says whether no committed entry may be lost if a node forgets cached ones.
func (m *mayhem) anotherVoterHasAll(id int32) bool {
	commit := m.last
	for _, x := range m.live() {
		commit = max(commit, m.replica(x).Status().Commit)
	}
	return slices.ContainsFunc(m.live(), func(x int32) bool {
		return x != id && m.replica(x).AppliedIndex() >= commit && m.replica(x).driver().confs.Votes(replicaOf(x))
	})
}

func (m *mayhem) cutPower(id int32) {
	if m.cacher == nil || m.anotherVoterHasAll(id) {
		m.kill(id)
	} else {
		m.nodes[id].down = true
		m.nodes[id].fs.Kill() // the page cache survives
	}
	m.tally.cuts++
	if m.rnd.IntN(2) == 0 {
		for _, other := range m.live() {
			m.nodes[other].svc.HandlePeerDown(id)
		}
	}
	for v, at := range m.open {
		if at == id {
			delete(m.open, v) // its caller is gone with the node
		}
	}
}

// change proposes a membership change: one that adds or removes a learner, a joint one of any
// replicas, or the end of that.
func (m *mayhem) change(ids []int32) {
	if m.rnd.IntN(2) == 0 {
		m.changeJoint(ids)
		return
	}
	id := replicaOf(m.pick(m.order))
	for _, x := range ids {
		if m.replica(x).driver().confs.Votes(id) {
			return
		}
	}
	typ := []raftpb.ConfChangeType{raftpb.ConfChangeAddLearnerNode, raftpb.ConfChangeRemoveNode}
	cs := []*raftpb.ConfChangeSingle{{Type: new(typ[m.rnd.IntN(2)]), NodeId: new(id)}}
	m.proposeConf(ids, &raftpb.ConfChangeV2{Changes: cs})
}

func (m *mayhem) changeJoint(ids []int32) {
	if m.rnd.IntN(2) == 0 {
		m.proposeConf(ids, &raftpb.ConfChangeV2{})
		return
	}
	cc := &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum()}
	stays := m.order[0] // one replica must stay; simple changes remove the last ones
	for _, id := range m.order {
		ch := confChange(raftpb.ConfChangeAddNode, replicaOf(id))
		if id != stays && m.rnd.IntN(3) == 0 {
			ch.Type = raftpb.ConfChangeRemoveNode.Enum()
		}
		cc.Changes = append(cc.Changes, ch)
	}
	m.proposeConf(ids, cc)
}

func (m *mayhem) proposeConf(ids []int32, cc *raftpb.ConfChangeV2) {
	for _, id := range ids {
		m.replica(id).ProposeConfChange(cc, func(err error) {
			if err == nil {
				m.tally.confs++
				if cc.GetTransition() == raftpb.ConfChangeTransitionJointExplicit {
					m.tally.joints++
				}
			}
		})
	}
}
