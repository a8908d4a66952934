package multiraft

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// others returns all nodes except id, ascending.
func (c *cluster) others(id int32) (out []int32) {
	for _, x := range c.order {
		if x != id {
			out = append(out, x)
		}
	}
	return out
}

// campaign makes a node campaign now.
func (c *cluster) campaign(id int32) {
	r := c.replica(id)
	r.post(func(d *driver) { _ = d.rn.Campaign() })
}

// Raft, section 5.2 and figure 2: a candidate has its term and vote on disk before it requests
// votes. The library requests them at once, and holds back only the candidate's own vote. With the
// two other votes of three replicas it would lead a term that a power cut can remove from its disk.
// Then it could win the same term again, with another log.
func TestATermIsNeverLedTwice(t *testing.T) {
	c := newCluster(t, 3)
	c.settle()
	type leadership struct {
		boot int
		term uint64
	}
	boot, leaderships := 0, map[uint64]leadership{}
	look := func() {
		if st := c.replica(1).Status(); st.IsLeader {
			if old, ok := leaderships[st.Term]; ok && old.boot != boot {
				t.Fatalf("node 1 led term %d before and after a power cut", st.Term)
			}
			leaderships[st.Term] = leadership{boot, st.Term}
		}
	}
	c.noLog[1] = true
	c.cut = func(_, to int32, env *transport.Envelope) bool {
		return to == 3 && env.Kind == transport.KindRaft && env.Raft.GetType() == raftpb.MsgApp
	}
	c.campaign(1)
	c.settle()
	look()
	c.nodes[1].fs.Crash(1)
	c.nodes[1].down = true
	c.noLog[1] = false
	boot++
	c.start(1)
	c.register(1, testGroup, false)
	c.cut = func(from, to int32, _ *transport.Envelope) bool { return from == 2 || to == 2 }
	for range 10 {
		c.campaign(1)
		c.tick(1)
		look()
	}
	if len(leaderships) == 0 {
		t.Fatal("node 1 was never elected: the test shows nothing")
	}
}

// A snapshot's configuration takes effect as soon as raft accepts it. A slow applier may pass on
// membership changes below the snapshot after that. They must not be applied, because they could
// make a voter the learner that it once was.
func TestOldMembershipChangeDoesNotUndoASnapshotsConfiguration(t *testing.T) {
	c := newCluster(t, 3, smallLog)
	l := c.leader()
	c.mustPropose(l, "first")
	c.tick(3)
	f := c.others(l)[0]
	const extra = 40
	change := func(typ raftpb.ConfChangeType) {
		t.Helper()
		var err error
		settled := false
		c.replica(l).ProposeConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: new(typ), NodeId: new(uint64(extra))}}},
			func(e error) { settled, err = true, e })
		for range 30 {
			if c.tick(1); settled {
				break
			}
		}
		if !settled || err != nil {
			t.Fatalf("%v: settled %v, error %v", typ, settled, err)
		}
	}
	c.noApply[f] = true
	change(raftpb.ConfChangeAddLearnerNode)
	c.tick(3) // the follower learns that the change is committed, and does not apply it
	commit := c.replica(f).journal.Commit()
	c.cut = func(from, to int32, _ *transport.Envelope) bool { return to == f || from == f }
	change(raftpb.ConfChangeRemoveNode)
	c.outgrowFrom(l, commit)
	c.cut = nil
	for range 30 {
		if c.tick(1); c.replica(f).journal.Commit() > commit {
			break
		}
	}
	c.noApply[f] = false
	c.tick(20)
	if got, want := c.replica(f).AppliedIndex(), c.replica(l).AppliedIndex(); got != want {
		t.Fatalf("the follower is at %d, the leader at %d", got, want)
	}
	st, want := c.replica(f).driver().rn.Status(), c.replica(l).driver().rn.Status()
	if st.Config.String() != want.Config.String() {
		t.Fatalf("the follower's configuration is %s, the leader's %s", st.Config.String(), want.Config.String())
	}
	if cs := c.replica(f).driver().confs.Current(); len(cs.GetLearners()) != 0 {
		t.Fatalf("its next checkpoint would say %+v", cs)
	}
}

// outgrowFrom writes until the log of node l begins above index.
func (c *cluster) outgrowFrom(l int32, index uint64) {
	c.t.Helper()
	for i := 0; c.nodes[l].log.Group(testGroup).FirstIndex() <= index+1; i++ {
		if i > 2000 {
			c.t.Fatal("the log never forgets")
		}
		c.mustPropose(l, fmt.Sprintf("%d-%02000d", i, 0))
		if i%20 == 19 {
			for _, id := range c.order {
				if !c.nodes[id].down && !c.noApply[id] {
					sm := c.sm(id)
					c.replica(id).Checkpoint(sm.index, sm.term, (&listSM{index: sm.index, term: sm.term}).encode())
				}
			}
			c.settle()
		}
	}
}

// Rule 10: entries stay readable until raft knows that they are applied. For an election, raft
// searches those that it does not know to be applied for membership changes.
func TestElectionBeforeRaftHearsOfApplyFencesNobody(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) {
		c.walOf = func(o *wal.Options) { o.CacheBytes = 64 << 10 }
	})
	l := c.leader()
	c.mustPropose(l, "first")
	c.tick(3)
	f := c.others(l)[0]
	n := c.nodes[f]
	c.noApply[f] = true
	for i := range 100 {
		c.mustPropose(l, fmt.Sprintf("%d-%02000d", i, 0))
	}
	c.tick(3)
	for _, a := range n.svc.Appliers() {
		a.Step()
	}
	r := c.replica(f)
	if r.AppliedIndex() < 90 {
		t.Fatalf("applied %d", r.AppliedIndex())
	}
	// The replica campaigns before its shard has handled what the applier has posted.
	r.driver().guard(func() {
		if err := r.driver().rn.ForgetLeader(); err != nil {
			t.Error(err)
		}
		_ = r.driver().rn.Campaign()
	})
	if r.Fenced() {
		t.Fatal("fenced by an election")
	}
	c.noApply[f] = false
	c.tick(30)
	c.mustPropose(c.leader(), "last")
}

// A follower that accepts a newer snapshot must not report that the older attempt has failed. The
// leader would take this for the newer attempt, and offer yet another snapshot, for as long as
// there are writes.
func TestSupersededStagingDoesNotEndTheNewerOne(t *testing.T) {
	c, l, f, _ := behind(t)
	offers := 0
	c.seen = func(_, to int32, env *transport.Envelope) {
		if env.Kind == transport.KindRaft && env.Raft.GetType() == raftpb.MsgSnap && to == f {
			offers++
		}
	}
	c.restart(f)
	c.sm(f).holdStage, c.sm(f).replaceStage = true, true
	for range 20 {
		if c.tick(1); c.sm(f).stageDone != nil {
			break
		}
	}
	if offers != 1 {
		t.Fatalf("%d offers", offers)
	}
	c.mustPropose(l, "more")
	c.nodes[l].svc.HandlePeerDown(f) // the connection breaks for a moment, so the leader begins another attempt
	for i := range 20 {
		c.mustPropose(l, fmt.Sprint("traffic ", i))
		c.tick(1)
	}
	if offers != 2 {
		t.Fatalf("%d offers after one flap, want 2", offers)
	}
	c.sm(f).stageDone(nil)
	c.tick(10)
	if got, want := c.replica(f).AppliedIndex(), c.replica(l).AppliedIndex(); got != want {
		t.Fatalf("the follower is at %d, the leader at %d", got, want)
	}
}

// After a panic between Propose and Ready, the callers of proposals without an index get an answer,
// too.
func TestFencedBetweenProposeAndReadyTellsEverybody(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.tune = func(cfg *Config) { cfg.MaxEntryBytes = 4 } })
	c.leader()
	c.sm(1).panicPrepare = "bad!"
	outs := []*outcome{c.propose(1, "good"), c.propose(1, "bad!"), c.propose(1, "next")}
	c.tick(2)
	if !c.replica(1).Fenced() {
		t.Fatal("not fenced")
	}
	for i, o := range outs {
		if !o.done || o.err == nil {
			t.Errorf("proposal %d: %+v", i, o)
		}
	}
}

// The applier may fence a replica while the shard adds waiters. No caller may be left waiting.
func TestWaiterAddedWhileFencingIsSettled(t *testing.T) {
	c := newCluster(t, 1)
	c.leader()
	r := c.replica(1)
	o := c.propose(1, "a")
	c.noLog[1] = true
	c.settle() // it is proposed, and waits for the log
	r.fenced.Store(true)
	n := r.waiters.Count()
	if n != 1 || o.done {
		t.Fatalf("%d waiters, outcome %+v", n, o)
	}
	r.post(func(*driver) {}) // as fence does
	c.settle()
	if !o.done || !errors.Is(o.err, ErrUnknownOutcome) {
		t.Fatalf("outcome %+v", o)
	}
	c.noLog[1] = false
}

// If an entry of a later term is committed below a waiter's index, the waiter's entry is lost,
// because terms never fall along a log. In an idle Raft group no other entry may ever reach that
// index.
func TestDeposedLeadersWaitersDoNotWaitForTraffic(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.tune = func(cfg *Config) { cfg.MaxEntryBytes = 1 } })
	old := c.leader()
	c.jamAppends(old)
	var outs []*outcome
	for i := range 5 {
		outs = append(outs, c.propose(old, fmt.Sprint("lost", i)))
	}
	c.depose(old)
	c.cut = nil
	c.tick(30)
	for i, o := range outs {
		if !o.done || !errors.Is(o.err, ErrNotLeader) {
			t.Errorf("proposal %d: %+v", i, o)
		}
	}
	if n := c.replica(old).waiters.Unapplied(); n != 0 {
		t.Errorf("%d bytes still accounted for", n)
	}
}

// If the log refuses the writes of a Raft group, the replica must be fenced. Otherwise it could
// keep a leadership without working.
func TestLogThatRefusesAGroupFencesIt(t *testing.T) {
	c := newCluster(t, 1)
	c.leader()
	c.nodes[1].log.Remove(testGroup, nil)
	o := c.propose(1, "a")
	c.tick(2)
	if !c.replica(1).Fenced() || !o.done || errors.Is(o.err, nil) {
		t.Fatalf("fenced %v, outcome %+v", c.replica(1).Fenced(), o)
	}
}

// If an entry that has left memory can't be read because of damage, the replica is fenced, and the
// read is not repeated for ever.
func TestDamagedColdEntryFencesAndDoesNotSpin(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) {
		c.walOf = func(o *wal.Options) { o.CacheBytes = 64 << 10 }
		c.tune = func(cfg *Config) { cfg.MaxEntryBytes, cfg.PrefetchBytes = 4<<10, 32<<10 }
	})
	l := c.leader()
	c.mustPropose(l, "first")
	c.tick(3)
	f := c.others(l)[0]
	c.kill(f)
	for i := range 200 {
		c.mustPropose(l, fmt.Sprintf("%d-%01000d", i, 0))
	}
	spoilCold(t, c.nodes[l])
	c.restart(f)
	c.tick(20) // the harness fails if this does not end
	if !c.replica(l).Fenced() {
		t.Fatal("the replica with the damaged log was not fenced")
	}
	c.mustPropose(c.leader(), "by another")
}

// spoilCold flips bits throughout a node's log files.
func spoilCold(t *testing.T, n *simNode) {
	t.Helper()
	names, err := n.fs.List(n.dir)
	if err != nil {
		t.Fatal(err)
	}
	flips := 0
	for _, name := range names {
		for off := int64(16 << 10); off < 200<<10; off += 500 {
			if n.fs.FlipBit(n.dir+"/"+name, off, 1) == nil {
				flips++
			}
		}
	}
	if flips == 0 {
		t.Fatalf("nothing was spoilt in %v", names)
	}
}

// A membership change is not proposed before the leader's no-op is applied, because an older entry
// may still take its index.
func TestMembershipChangeWaitsForTheNoOp(t *testing.T) {
	c := newCluster(t, 3)
	old := c.leader()
	c.tick(3)
	c.kill(old)
	c.cut = func(_, _ int32, env *transport.Envelope) bool { return env.Raft.GetType() == raftpb.MsgApp }
	var next int32
	for range 80 {
		c.tick(1)
		for _, id := range c.others(old) {
			if c.replica(id).IsLeader() {
				next = id
			}
		}
		if next != 0 {
			break
		}
	}
	if next == 0 {
		t.Fatal("there is no leader")
	}
	var err error
	settled := false
	before := c.nodes[next].log.Group(testGroup).LastIndex()
	c.replica(next).ProposeConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeAddLearnerNode, 40)}},
		func(e error) { settled, err = true, e })
	c.settle()
	if got := c.nodes[next].log.Group(testGroup).LastIndex(); got != before || settled {
		t.Fatalf("last index %d became %d, settled %v (%v)", before, got, settled, err)
	}
	c.cut = nil
	for range 60 {
		if c.tick(1); settled {
			break
		}
	}
	if !settled || err != nil && !errors.Is(err, ErrNotLeader) {
		t.Fatalf("settled %v, error %v", settled, err)
	}
}

// A repeated campaign must not void one that is waiting for slow votes.
func TestRepeatedCampaignKeepsACandidacy(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.tick(3)
	term := c.replica(l).Term()
	c.kill(l)
	rest := c.others(l)
	// The votes take long, because the other replicas' logs are slow.
	c.noLog[rest[1]] = true
	var held []inFlight
	c.cut = func(from, to int32, env *transport.Envelope) bool {
		if env.Kind == transport.KindRaft && env.Raft.GetType() == raftpb.MsgVoteResp {
			held = append(held, inFlight{from, to, *env})
			return true
		}
		return false
	}
	c.noLog[rest[1]] = false
	for _, id := range rest {
		c.nodes[id].svc.HandlePeerDown(l)
	}
	c.tick(8)
	if len(held) == 0 {
		t.Fatal("no vote was given")
	}
	if got := c.replica(rest[0]).Term(); got != term+1 {
		t.Fatalf("one candidacy, and the term went from %d to %d", term, got)
	}
	c.cut = nil
	for _, m := range held {
		c.nodes[m.to].svc.HandleEnvelopes(m.from, c.wire(m.env))
	}
	c.settle()
	if !c.replica(rest[0]).IsLeader() {
		t.Fatal("the late vote did not count")
	}
}

// A state machine may make a checkpoint during Apply, before raft knows that the entries are
// applied. The log must keep them until then, because raft may still read them.
func TestCheckpointWaitsUntilRaftKnowsOfTheApply(t *testing.T) {
	c := newCluster(t, 1)
	c.leader()
	c.mustPropose(1, "a")
	r := c.replica(1)
	c.noApply[1] = true
	c.propose(1, "b")
	c.settle()
	for _, a := range c.nodes[1].svc.Appliers() {
		a.Step()
	}
	// This takes the message out of the inbox, so that the shard does not handle it.
	events, _ := r.shard.inbox.take()
	events = slices.Clone(events)
	index, term := c.sm(1).index, c.sm(1).term
	synced := false
	r.CheckpointSynced(index, term, []byte("state"), func(err error) { synced = err == nil })
	c.settle()
	if cp := c.nodes[1].log.Group(testGroup).Checkpoint(); cp.Index >= index {
		t.Fatalf("checkpoint at %d before raft knew of %d", cp.Index, index)
	}
	r.shard.post(events...)
	c.noApply[1] = false
	c.settle()
	if cp := c.nodes[1].log.Group(testGroup).Checkpoint(); cp.Index != index || !synced {
		t.Fatalf("checkpoint at %d, synced %v", cp.Index, synced)
	}
}

// Entries that are not applied stay in memory. If they fill the cache, an older entry that is read
// back is evicted at once. It must reach the follower all the same, because the other entries may
// not be committed without it.
func TestColdEntriesReachAFollowerWhileTheCacheIsFull(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) {
		c.walOf = func(o *wal.Options) { o.CacheBytes = 32 << 10 }
		c.tune = func(cfg *Config) { cfg.MaxEntryBytes, cfg.PrefetchBytes = 4<<10, 16<<10 }
	})
	l := c.leader()
	c.mustPropose(l, "first")
	c.tick(3)
	far, near := c.others(l)[0], c.others(l)[1]
	c.kill(far)
	for i := range 100 {
		c.mustPropose(l, fmt.Sprintf("%d-%01000d", i, 0))
	}
	c.kill(near)
	var outs []*outcome
	for i := range 60 {
		outs = append(outs, c.propose(l, fmt.Sprintf("more %d-%01000d", i, 0)))
		c.settle()
	}
	c.restart(far)
	c.tick(10)
	for i, o := range outs {
		if !o.done || o.err != nil {
			t.Fatalf("proposal %d with a majority up: %+v; the follower is at %d, the leader's log ends at %d", i, o,
				c.replica(far).AppliedIndex(), c.nodes[l].log.Group(testGroup).LastIndex())
		}
	}
}

// Just after raft has checked its quorum, no follower counts as active. A transfer that is
// requested at that moment is tried again.
func TestTransferAskedForRightAfterCheckQuorumIsMade(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.tick(3)
	to := c.others(l)[1]
	r := c.replica(l)
	r.driver().guard(func() {
		check := &raftpb.Message{Type: raftpb.MsgCheckQuorum.Enum(), From: new(uint64(raft.LocalAppendThread))}
		if err := r.driver().rn.Step(check); err != nil {
			t.Error(err)
		}
	})
	r.TransferLeadership(to)
	c.settle()
	if got := c.leader(); got != l {
		t.Fatalf("node %d leads already: the moment was missed", got)
	}
	c.tick(4)
	if got := c.leader(); got != to {
		t.Fatalf("node %d leads, want %d", got, to)
	}
}

func TestUnregisterOfAClosingServiceIsRefused(t *testing.T) {
	c := newCluster(t, 1)
	c.leader()
	svc := c.nodes[1].svc
	if err := svc.Close(); err != nil {
		t.Fatal(err)
	}
	called := false
	if err := svc.Unregister("t", testGroup, func() { called = true }); !errors.Is(err, ErrStopped) || called {
		t.Fatalf("error %v, done called %v before the state machine is closed", err, called)
	}
	c.settle()
	if !c.sm(1).closed {
		t.Fatal("not closed")
	}
}
