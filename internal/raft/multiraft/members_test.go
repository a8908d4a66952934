package multiraft

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/caching"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// A Raft group shrinks from two voters to one, and that one loses power just when the joint
// configuration has been left. Its disk has the last step, but not that it is committed. So it
// needs the vote of the replica that has left, which has a longer log and may not stand for
// election itself. The group must find a leader all the same.
func TestAPowerCutAsTheJointConfigurationIsLeftDoesNotStopTheGroup(t *testing.T) {
	c := newCluster(t, 2)
	for c.leader() != 1 {
		c.replica(2).TransferLeadership(1)
		c.tick(5)
	}
	change := func(cc *raftpb.ConfChangeV2) *outcome {
		o := &outcome{}
		c.replica(1).ProposeConfChange(cc, func(err error) { o.done, o.err = true, err })
		c.settle()
		return o
	}
	o := change(&raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(),
		Changes: []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeRemoveNode, replicaOf(2))}})
	if !o.done || o.err != nil {
		t.Fatalf("joint configuration: %+v", o)
	}
	c.mustPropose(1, "a")

	c.cut = func(from, _ int32, _ *transport.Envelope) bool { return from == 2 } // so that the next step is not committed yet
	left := change(&raftpb.ConfChangeV2{})
	c.noLog[1] = true // node 1's disk hangs from here on
	c.propose(1, "b")
	c.settle()
	c.cut = nil
	c.tick(3)
	if !left.done || left.err != nil {
		t.Fatalf("the joint configuration is not left: %+v", left)
	}
	c.kill(1)
	c.noLog[1] = false
	c.restart(1)
	for range 300 {
		c.tick(1)
		for _, id := range c.order {
			if c.replica(id).Status().Ready {
				if got := c.sm(id).list(); !slices.Contains(got, "a") {
					t.Errorf("node %d leads with %q", id, got)
				}
				return
			}
		}
	}
	for _, id := range c.order {
		st := c.replica(id).driver().rn.Status()
		t.Errorf("no leader in 30 election timeouts: node %d is %v of term %d, commit %d, last %d, %s", id, st.RaftState, st.GetTerm(), st.GetCommit(),
			c.nodes[id].log.Group(testGroup).LastIndex(), st.Config.String())
	}
}

// A replica that has the entry of a membership change must know that the previous change is
// committed. Otherwise, after a restart, it could elect by a configuration that is two changes old,
// beside the leader of the present one. This must hold whatever is kept from replicas that leave.
func TestAnAppendWithAMembershipChangeSaysThatTheOneBeforeIsCommitted(t *testing.T) {
	c := newCluster(t, 4)
	for c.leader() != 1 {
		c.replica(c.leader()).TransferLeadership(1)
		c.tick(5)
	}
	r := c.replica(1)
	change := func(cc *raftpb.ConfChangeV2) (done *bool) {
		done = new(bool)
		r.ProposeConfChange(cc, func(err error) { *done = err == nil })
		return done
	}
	c.noLog[1] = true
	joint := change(&raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(),
		Changes: []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeRemoveNode, replicaOf(4))}})
	c.settle()
	c.nodes[1].log.Step() // the change is on the leader's disk; that it is committed can't be written any more
	c.settle()
	if !*joint {
		t.Fatal("the joint configuration is not entered")
	}
	first, sent := c.nodes[1].log.Group(testGroup).LastIndex(), 0
	c.seen = func(from, to int32, env *transport.Envelope) {
		for _, e := range env.Raft.GetEntries() {
			if from == 1 && e.GetType() != raftpb.EntryNormal && e.GetIndex() > first {
				if sent++; env.Raft.GetCommit() < first {
					t.Errorf("node %d gets the change at %d with commit %d, and the change before is at %d", to, e.GetIndex(), env.Raft.GetCommit(), first)
				}
			}
		}
	}
	change(&raftpb.ConfChangeV2{})
	c.settle()
	if sent != 3 {
		t.Errorf("the next change was sent %d times", sent)
	}
	c.seen, c.noLog[1] = nil, false
}

// Raft would take these changes into the log, and panic on every replica when it applies them.
func TestAnImpossibleChangeOfMembersIsRefused(t *testing.T) {
	c := newCluster(t, 1)
	l := c.leader()
	for name, ch := range map[string]*raftpb.ConfChangeSingle{
		"the last voter is removed":    confChange(raftpb.ConfChangeRemoveNode, replicaOf(1)),
		"the last voter votes no more": confChange(raftpb.ConfChangeAddLearnerNode, replicaOf(1)),
	} {
		var err error
		c.replica(l).ProposeConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{ch}}, func(e error) { err = e })
		if c.settle(); err == nil {
			t.Errorf("%s", name)
		}
	}
	c.mustPropose(l, "a")
}

// A replica that has left tells a candidate that an entry is committed. Just before, in the same
// step of the shard, a late append of a deposed leader has replaced that entry there (Raft paper,
// figure 8). The replacement must not be taken for committed.
func TestARefusalCommitsNoEntryThatWasJustReplaced(t *testing.T) {
	c := newCluster(t, 6, func(c *cluster) {
		c.tune = func(cfg *Config) { cfg.MaxEntryBytes = 1 } // one entry in each append
	})
	elect := func(id int32) {
		t.Helper()
		r := c.replica(id)
		for range 2 {
			r.post(func(d *driver) { d.step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()}) })
			if c.settle(); r.IsLeader() {
				return
			}
		}
		t.Fatalf("node %d is not elected", id)
	}
	elect(1)
	c.replica(1).ProposeConfChange(&raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(),
		Changes: []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeRemoveNode, replicaOf(6))}}, func(error) {})
	c.expect()

	// Only nodes 1 and 2 get the end of the joint configuration.
	c.cut = func(_, to int32, _ *transport.Envelope) bool { return to > 2 }
	c.replica(1).ProposeConfChange(&raftpb.ConfChangeV2{}, func(error) {})
	c.settle()
	end := c.replica(2).log.LastIndex()
	c.stop(1)

	// Node 3 leads without it, but none of its appends arrives in time.
	var late []transport.Envelope
	c.cut = func(_, to int32, env *transport.Envelope) bool {
		if to == 2 && env.Raft.GetType() == raftpb.MsgApp {
			late = append(late, *env)
		}
		return to == 2 || env.Raft.GetType() == raftpb.MsgApp
	}
	elect(3)

	// Node 1 leads again and commits it. Node 6 gets nothing after it, and leaves.
	c.cut = func(_, to int32, env *transport.Envelope) bool {
		return to == 2 || to == 6 && len(env.Raft.GetEntries()) > 0 && c.replica(6).log.LastIndex() == end
	}
	c.restart(1)
	c.settle()
	c.noApply[1] = true
	elect(1)
	c.tick(2)
	if r := c.replica(6); r.driver().confs.Votes(r.id) || r.Status().Commit != end {
		t.Fatalf("node 6 has not left at entry %d: %+v", end, r.Status())
	}

	var refusal []transport.Envelope
	c.cut = func(from, to int32, env *transport.Envelope) bool {
		if from == 6 && to == 2 && caching.IsVote(env.Raft) {
			refusal = []transport.Envelope{*env}
		}
		return to == 2 || to == 6 && from != 2
	}
	for i := 0; refusal == nil && i < 100; i++ {
		c.tick(1)
	}
	if late == nil || refusal == nil {
		t.Fatalf("the late append: %v; the refusal: %v", late, refusal)
	}
	c.nodes[2].svc.HandleEnvelopes(3, late)
	c.nodes[2].svc.HandleEnvelopes(6, refusal)
	c.settle()

	c.cut, c.noApply[1] = nil, false
	c.tick(30)
	c.stop(6)
	c.mustPropose(c.leader(), "a")
	c.expect("a")
	if r := c.replica(2); r.Fenced() || r.driver().confs.Has(replicaOf(6)) {
		t.Errorf("node 2 is fenced: %v; its members: %v", r.Fenced(), r.MemberIDs())
	}
}

// The leader dies when all but one replica know that a change of members is committed. That one has
// the longest log. The others need its vote and can't get it, and by its own configuration it can't
// be elected.
func TestTheLongestLogLearnsOfAChangeFromACandidate(t *testing.T) {
	one := func(typ raftpb.ConfChangeType, node int32) *raftpb.ConfChangeSingle {
		return &raftpb.ConfChangeSingle{Type: new(typ), NodeId: new(replicaOf(node))}
	}
	joint := func(changes ...*raftpb.ConfChangeSingle) *raftpb.ConfChangeV2 {
		return &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(), Changes: changes}
	}
	for _, tc := range []struct {
		name  string
		nodes int // the last one begins as a learner; node 1 leads
		steps []*raftpb.ConfChangeV2
	}{
		{"a promoted learner", 4, []*raftpb.ConfChangeV2{joint(one(raftpb.ConfChangeAddNode, 4), one(raftpb.ConfChangeRemoveNode, 2))}},
		{"a joint configuration that has ended", 3, []*raftpb.ConfChangeV2{joint(one(raftpb.ConfChangeAddNode, 3)), {}}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, longest := newCluster(t, tc.nodes), int32(tc.nodes)
			l := c.replica(1)
			l.post(func(d *driver) { d.step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()}) })
			c.settle()
			learner := &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{one(raftpb.ConfChangeAddLearnerNode, longest)}}
			steps := append([]*raftpb.ConfChangeV2{learner}, tc.steps...)
			for _, cc := range steps[:len(steps)-1] {
				l.ProposeConfChange(cc, func(error) {})
				c.tick(3)
			}

			// The entry after the last step reaches one replica, the commit index the others.
			last := l.log.LastIndex() + 1
			c.cut = func(_, to int32, env *transport.Envelope) bool {
				if to == longest {
					return env.Raft.GetCommit() >= last
				}
				return slices.ContainsFunc(env.Raft.GetEntries(), func(e *raftpb.Entry) bool { return e.GetIndex() > last })
			}
			l.ProposeConfChange(steps[len(steps)-1], func(error) {})
			c.step()
			c.propose(1, "a")
			c.tick(5)
			c.kill(1)
			c.cut = nil
			for _, id := range c.order[1:] {
				r := c.replica(id)
				if knows, longer := r.Status().ConfIndex == last, r.log.LastIndex() > last; knows == longer || longer != (id == longest) {
					t.Fatalf("node %d: %+v, last index %d; the last step is entry %d", id, r.Status(), r.log.LastIndex(), last)
				}
			}

			c.mustPropose(c.leader(), "b")
			c.expect("a", "b")
		})
	}
}

// A damaged log refuses the entry that replaces another, and the replica is fenced only when the
// log's writer comes to that. If it campaigns before, it must not call the old entry committed.
func TestACandidateWithADamagedLogCommitsNoReplacedEntry(t *testing.T) {
	c := newCluster(t, 6)
	elect := func(id int32) {
		r := c.replica(id)
		r.post(func(d *driver) { d.step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()}) })
		c.settle()
	}
	elect(1)
	c.replica(1).ProposeConfChange(&raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(),
		Changes: []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeRemoveNode, replicaOf(6))}}, func(error) {})
	c.expect()

	// Only nodes 1 and 2 get an entry. The others commit another in its place.
	c.cut = func(from, to int32, _ *transport.Envelope) bool { return (from > 2) != (to > 2) }
	const needle = "needle-0123456789"
	lost := c.propose(1, needle)
	c.settle()
	elect(3)
	for i := 0; c.replica(1).IsLeader() && i < 100; i++ {
		c.tick(1)
	}

	// Node 2 follows node 3 until its log refuses the replacement. Then their connection breaks.
	c.stop(2)
	c.restart(2) // its entries are on disk only
	r := c.replica(2)
	var replacement []transport.Envelope
	c.cut = func(from, to int32, env *transport.Envelope) bool {
		if to == 2 && len(env.Raft.GetEntries()) > 0 {
			replacement = []transport.Envelope{*env}
			return true
		}
		return from == 1 || to == 1 && from != 2
	}
	c.tick(3)
	c.noLog[2] = true
	spoil(t, c.nodes[2], needle)
	if _, err := r.log.Entries(r.log.LastIndex(), r.log.LastIndex()+1, 1); err == nil {
		t.Fatal("the log has found no damage")
	}
	c.nodes[2].svc.HandleEnvelopes(3, replacement)
	if c.settle(); r.Status().Commit != r.log.LastIndex() || r.Fenced() {
		t.Fatalf("node 2: %+v, last index %d, fenced: %v", r.Status(), r.log.LastIndex(), r.Fenced())
	}
	c.cut = func(from, to int32, _ *transport.Envelope) bool { return (from > 2) != (to > 2) }
	c.nodes[2].svc.HandlePeerDown(3)
	c.tick(leadership.SuccessionTicks + 1)

	c.cut, c.noLog[2] = nil, false
	c.stop(2)
	c.mustPropose(c.leader(), "a")
	if c.expect("a"); lost.done && lost.err == nil {
		t.Error("the replaced entry was acknowledged")
	}
}
