package multiraft

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// A leader whose records are damaged hands over to a fit follower. No unfit replica campaigns, not
// even when the fit one dies, until there has been no leader for a long time.
func TestUnfitReplicaLeavesTheLeadToTheOthers(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.mustPropose(l, "a")
	others := c.others(l)
	c.replica(l).SetIneligible(true)
	c.replica(others[0]).SetIneligible(true)
	c.tick(30)
	if got := c.leader(); got != others[1] {
		t.Fatalf("node %d leads, want the sound one, %d", got, others[1])
	}
	// An unfit replica votes and appends, because its log is complete.
	c.mustPropose(others[1], "b")
	c.expect("a", "b")
	// It refuses the leadership, and reports that it is unfit, so that the leader does not offer it
	// again.
	c.replica(others[1]).TransferLeadership(l)
	c.tick(30)
	if got := c.leader(); got != others[1] {
		t.Fatalf("node %d leads after a transfer to an unfit replica", got)
	}
	c.mustPropose(others[1], "c")

	c.kill(others[1])
	for range 10 * 10 {
		c.tick(1)
		c.settle()
		for _, id := range c.order {
			if !c.nodes[id].down && c.replica(id).Status().IsLeader {
				t.Fatalf("node %d, which is unfit, stood for election at once", id)
			}
		}
	}
	// After a long time without a leader an unfit replica campaigns.
	c.tick(leadership.DamagedCampaignDelay * 10 * 2)
	reluctant := c.leader()
	c.mustPropose(reluctant, "d")
	c.restart(others[1])
	c.tick(60)
	if got := c.leader(); got != others[1] {
		t.Fatalf("node %d leads, want the sound one again, %d", got, others[1])
	}
	c.expect("a", "b", "c", "d")
}

// A fit follower is elected with the vote of an unfit one, although raft's clock does not advance
// there.
func TestUnfitReplicaVotes(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.mustPropose(l, "a")
	others := c.others(l)
	c.replica(others[0]).SetIneligible(true)
	c.tick(5)
	c.cut = func(from, to int32, _ *transport.Envelope) bool { return from == l || to == l }
	c.tick(60)
	if !c.replica(others[1]).Status().Ready {
		t.Fatal("the sound follower was not elected: the other one held on to a leader it had not heard of for long")
	}
	c.mustPropose(others[1], "b")
}

func TestUnfitReplicaLeadsAlone(t *testing.T) {
	c := newCluster(t, 1)
	l := c.leader()
	c.replica(l).SetIneligible(true)
	c.tick(60)
	c.mustPropose(c.leader(), "a")
	c.kill(l)
	c.start(l)
	sm := &listSM{}
	sm.decode(c.nodes[l].log.Group(testGroup).Checkpoint().State)
	c.nodes[l].sm[testGroup] = sm
	if _, err := c.nodes[l].svc.Register(RegisterOptions{Topic: "t", Group: testGroup, Replica: replicaOf(l),
		Members: c.members(), SM: sm, Ineligible: true}); err != nil {
		t.Fatal(err)
	}
	c.mustPropose(c.leader(), "b")
}

// A node without free space hands over all leaderships, and takes none until it has space again. If
// no node has space, one of them leads all the same, after a short time.
func TestUnfitNodeLeavesTheLeadOfAllItsGroups(t *testing.T) {
	c := newCluster(t, 3)
	const other = testGroup + 1
	for _, id := range c.order {
		c.register(id, other, false)
	}
	l := c.leader()
	c.mustPropose(l, "a")
	svc := func(id int32) *Service { return c.nodes[id].svc }
	svc(l).SetIneligible(true)
	for range 100 {
		c.tick(1)
		c.settle()
	}
	for _, group := range []uint64{testGroup, other} {
		for range 100 {
			if r, ok := svc(l).Group(group); !ok || r.Status().IsLeader {
				t.Fatalf("group %d: node %d, which has no free space, leads", group, l)
			}
			c.tick(1)
			c.settle()
		}
	}
	now := c.leader()
	c.mustPropose(now, "b")
	// When the leader dies, the third node becomes the leader.
	c.kill(now)
	c.tick(60)
	third := c.leader()
	if third == l {
		t.Fatalf("node %d, which has no free space, was elected before the one that has some", l)
	}
	c.mustPropose(third, "c")
	c.restart(now)
	// No node has space: the leader stays, and after it dies another is elected within a few
	// election timeouts.
	for _, id := range c.order {
		svc(id).SetIneligible(true)
	}
	c.tick(60)
	c.mustPropose(c.leader(), "d")
	gone := c.leader()
	c.kill(gone)
	c.tick((leadership.IneligibleCampaignDelay + 4) * 10)
	c.mustPropose(c.leader(), "e")
	c.restart(gone)
	for _, id := range c.order {
		svc(id).SetIneligible(false)
	}
	c.tick(60)
	c.mustPropose(c.leader(), "f")
	c.expect("a", "b", "c", "d", "e", "f")
}

// The members of a group are replaced by one on a node that became unfit meanwhile, for example
// because it is being drained too. It takes the leadership from the leader that is to go, and keeps
// it. Otherwise the group would never leave the joint configuration.
func TestUnfitReplicaLeadsWhenNoOtherStays(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.mustPropose(l, "a")
	others := c.others(l)
	stays := others[0]
	c.change(l, &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(), Changes: []*raftpb.ConfChangeSingle{
		confChange(raftpb.ConfChangeRemoveNode, replicaOf(l)), confChange(raftpb.ConfChangeRemoveNode, replicaOf(others[1]))}})
	c.nodes[stays].svc.SetIneligible(true)
	c.tick(2 * leadership.ReportTicks) // it has reported that
	c.replica(l).TransferTo(replicaOf(stays))
	c.tick(60)
	if got := c.leader(); got != stays {
		t.Fatalf("node %d leads, want the only one that stays, %d", got, stays)
	}
	c.change(stays, &raftpb.ConfChangeV2{})
	c.mustPropose(stays, "b")
}

// change makes a membership change, and fails the test if that fails.
func (c *cluster) change(leader int32, cc *raftpb.ConfChangeV2) {
	c.t.Helper()
	done, err := false, error(nil)
	c.replica(leader).ProposeConfChange(cc, func(e error) { done, err = true, e })
	for i := 0; i < 100 && !done; i++ {
		c.tick(1)
		c.settle()
	}
	if !done || err != nil {
		c.t.Fatalf("the membership change ended %v, with %v", done, err)
	}
}

// A leader that took a damaged follower for sound could drop the sound replicas from the group.
func TestANewLeaderKnowsOfDamageAsSoonAsItServes(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.mustPropose(l, "a")
	next, bad := c.others(l)[0], c.others(l)[1]
	c.replica(bad).SetIneligible(true)
	c.tick(2 * leadership.ReportTicks)
	c.replica(l).TransferLeadership(next)
	c.settle()
	var damaged []int32
	c.replica(next).Configuration(func(conf Configuration, err error) {
		if err != nil {
			t.Error(err)
		}
		for _, p := range conf.Progress {
			if p.Damaged {
				damaged = append(damaged, p.Node)
			}
		}
	})
	c.settle()
	if len(damaged) != 1 || damaged[0] != bad {
		t.Errorf("the leader knows of damage on %v, want node %d", damaged, bad)
	}
}

// The repair of the records may end while the log is corrupt. If the leader then counted as sound, a membership change
// could rely on a replica that is about to be fenced.
func TestRepairedRecordsDoNotEndAQuarantine(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.mustPropose(l, "a")
	for _, id := range c.others(l) {
		c.nodes[id].svc.SetIneligible(true) // So the leader has nobody to hand over to.
	}
	c.tick(2 * leadership.ReportTicks)

	c.replica(l).SetIneligible(true)
	c.nodes[l].svc.Quarantine(testGroup, wal.Damage{Reason: "planted"})
	c.replica(l).SetIneligible(false)
	c.settle()

	damaged := false
	c.replica(l).Configuration(func(conf Configuration, err error) {
		if err != nil {
			t.Error(err)
		}
		for _, p := range conf.Progress {
			damaged = damaged || p.Node == l && p.Damaged
		}
	})
	c.settle()
	if !damaged {
		t.Error("the leader reports itself as sound")
	}
}

// The followers' nodes are drained, so a damaged leader hands nothing over. It steps down if its
// repair needs another leader, unless the others are damaged too.
func TestADamagedLeaderStepsDownForReplicasOnUnfitNodes(t *testing.T) {
	for _, othersDamaged := range []bool{false, true} {
		c := newCluster(t, 3)
		l := c.leader()
		c.mustPropose(l, "a")
		for _, id := range c.others(l) {
			c.replica(id).svc.SetIneligible(true)
			c.replica(id).SetIneligible(othersDamaged)
		}
		c.tick(2 * leadership.ReportTicks)
		c.replica(l).SetIneligible(true)
		c.tick(100)
		if c.leader() != l {
			t.Fatal("the leader has changed by itself")
		}
		for range 2 { // the repair asks again and again
			c.replica(l).StepDown()
			c.tick(2 * leadership.IneligibleCampaignDelay * 10)
		}
		if stays := c.replica(l).Status().IsLeader; stays != othersDamaged {
			t.Fatalf("others damaged: %v, the leader stays: %v", othersDamaged, stays)
		}
		c.mustPropose(c.leader(), "b")
		c.expect("a", "b")
	}
}

// The damaged leader is the only incoming voter, so that no transfer reaches a sound replica.
// If they lack its last entry, they are elected after it has led once more.
func TestADamagedLeaderStepsDownForOutgoingVoters(t *testing.T) {
	for _, behind := range []bool{false, true} {
		c := newCluster(t, 3)
		l := c.leader()
		others := c.others(l)
		c.change(l, &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(), Changes: []*raftpb.ConfChangeSingle{
			confChange(raftpb.ConfChangeRemoveNode, replicaOf(others[0])), confChange(raftpb.ConfChangeRemoveNode, replicaOf(others[1]))}})
		c.replica(l).SetIneligible(true)
		c.tick(3)
		if behind {
			c.cut = func(_, _ int32, env *transport.Envelope) bool { return env.Raft.GetType() == raftpb.MsgApp }
		}
		c.propose(l, "a")
		c.settle()
		for i := range 2 * leadership.DamagedCampaignDelay * 10 {
			if i%50 == 0 {
				c.replica(l).StepDown()
				c.settle()
				c.cut = nil
			}
			c.tick(1)
		}
		if c.leader() == l {
			t.Fatal("the damaged replica leads")
		}
		c.mustPropose(c.leader(), "b")
		c.expect("a", "b")
	}
}

// As above, and each time that the damaged replica leads it has more entries than may be in flight.
// It sends them before it steps down. Otherwise it would refuse its vote, and be elected again.
func TestADamagedLeaderStepsDownUnderLoad(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) {
		c.tune = func(cfg *Config) { cfg.MaxEntryBytes, cfg.MaxInflightBytes = 100, 100 }
	})
	l := c.leader()
	others := c.others(l)
	c.change(l, &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(), Changes: []*raftpb.ConfChangeSingle{
		confChange(raftpb.ConfChangeRemoveNode, replicaOf(others[0])), confChange(raftpb.ConfChangeRemoveNode, replicaOf(others[1]))}})
	c.replica(l).SetIneligible(true)
	for range 5 {
		c.tick(3)
		for range 10 {
			c.propose(l, strings.Repeat("x", 100))
		}
		c.step()
		c.replica(l).StepDown()
		c.tick(leadership.DamagedCampaignDelay * 10)
		if now := c.leader(); now != l {
			c.mustPropose(now, "a")
			return
		}
	}
	t.Fatal("the damaged replica is elected again and again")
}

// Two replicas on unfit nodes that campaign at the same tick split the votes. They must not do so
// again each time, whatever the time between the nodes' disks filling up.
func TestUnfitReplicasDoNotSplitTheVotesForEver(t *testing.T) {
	for first := int32(1); first <= 2; first++ {
		for apart := range 10 {
			t.Run(fmt.Sprintf("node %d is %d ticks ahead", first, apart), func(t *testing.T) {
				c := newCluster(t, 2)
				c.nodes[first].svc.SetIneligible(true)
				c.tick(apart)
				c.nodes[3-first].svc.SetIneligible(true)
				c.mustPropose(c.leader(), "a")
			})
		}
	}
}

// The same holds if one replica is a whole election timeout ahead, and for any length of the
// timeout. The hashes of the ids 10 and 20 are related, and the ticks drawn from them must not be.
func TestUnfitReplicasGetOutOfStepWithAnyElectionTimeout(t *testing.T) {
	for _, election := range []int{10, 15, 16, 17} {
		t.Run(fmt.Sprintf("%d ticks", election), func(t *testing.T) {
			c := newCluster(t, 2, func(c *cluster) { c.tune = func(cfg *Config) { cfg.ElectionTicks = election } })
			c.cut = func(_, _ int32, _ *transport.Envelope) bool { return true }
			c.nodes[1].svc.SetIneligible(true)
			c.tick(election)
			c.nodes[2].svc.SetIneligible(true)
			c.tick(3 * election)
			c.cut = nil
			c.mustPropose(c.leader(), "a")
		})
	}
}

// hangLog stops a node's log at a write of its replica, and lets time pass until it counts as
// hanging.
func (c *cluster) hangLog(id int32) {
	c.noLog[id] = true
	c.propose(id, "during")
	c.settle()
	c.clock.Advance(2 * leadership.Leniency * time.Second)
	c.outpace(id)
}

// outpace tells a node that all other running nodes are faster, as package health does when its disk is stalled.
func (c *cluster) outpace(id int32) {
	var faster []int32
	for _, other := range c.others(id) {
		if !c.nodes[other].down {
			faster = append(faster, other)
		}
	}
	c.nodes[id].svc.SetNodeHealth(nil, nil, faster)
}

// Two nodes are drained at once, and the disk of the leader on the third one hangs. It applies
// nothing, and no transfer reaches the others, although they could do without it.
func TestALeaderWhoseLogHangsStepsDownForReplicasOnUnfitNodes(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.mustPropose(l, "a")
	for _, id := range c.others(l) {
		c.nodes[id].svc.SetIneligible(true)
	}
	c.tick(2 * leadership.ReportTicks)
	c.hangLog(l)
	c.tick(300)
	if !c.nodes[l].svc.LogHangs() {
		t.Fatal("the log does not hang")
	}
	if c.leader() == l {
		t.Fatal("the replica whose log hangs still leads")
	}
	c.mustPropose(c.leader(), "b")
	c.noLog[l] = false
	c.tick(100)
	c.mustPropose(c.leader(), "c")
	c.expect("a", "during", "b", "c")
}

// As above, but the disk has stopped the applier first. The leader proposes nothing, because it
// does not serve yet or has too much to apply. So its log lacks no committed entry.
func TestALeaderThatCannotProposeStepsDownWhenItsLogHangs(t *testing.T) {
	for _, serves := range []bool{false, true} {
		t.Run(fmt.Sprintf("serves: %v", serves), func(t *testing.T) {
			c := newCluster(t, 3, func(c *cluster) { c.tune = func(cfg *Config) { cfg.MaxUnappliedBytes = 1 } })
			first := c.leader()
			l := c.others(first)[0]
			c.mustPropose(first, "a")
			c.noApply[l] = !serves
			c.replica(first).TransferLeadership(l)
			c.settle()
			for _, id := range c.others(l) {
				c.nodes[id].svc.SetIneligible(true)
			}
			c.tick(2 * leadership.ReportTicks)
			c.noApply[l] = true
			c.propose(l, "b")
			c.settle()
			c.register(l, testGroup+1, false) // the log hangs at a write of another group
			c.hangLog(l)
			c.tick(300)
			if !c.nodes[l].svc.LogHangs() {
				t.Fatal("the log does not hang")
			}
			expectAnotherLeader(t, c, l, serves)
		})
	}
}

// expectAnotherLeader checks that node l has given up the lead and that the group takes writes. It
// then frees l's disk and checks the records; l has proposed "b" only if it served.
func expectAnotherLeader(t *testing.T, c *cluster, l int32, serves bool) {
	t.Helper()
	if c.replica(l).IsLeader() {
		t.Fatal("the replica whose disk hangs still leads")
	}
	c.mustPropose(c.leader(), "c")
	c.noLog[l], c.noApply[l] = false, false
	c.tick(100)
	if serves {
		c.expect("a", "b", "c")
	} else {
		c.expect("a", "c")
	}
}

// The disk stops the applier while the log has nothing to write, and no other group writes either.
func TestALeaderThatCannotProposeFindsOutThatItsDiskHangs(t *testing.T) {
	for _, serves := range []bool{false, true} {
		t.Run(fmt.Sprintf("serves: %v", serves), func(t *testing.T) {
			c := newCluster(t, 3, func(c *cluster) { c.tune = func(cfg *Config) { cfg.MaxUnappliedBytes = 1 } })
			first := c.leader()
			l := c.others(first)[0]
			c.mustPropose(first, "a")
			c.noApply[l] = !serves
			c.replica(first).TransferLeadership(l)
			c.settle()
			c.noApply[l] = true
			c.propose(l, "b")
			c.settle()
			c.noLog[l] = true
			for range 300 {
				c.clock.Advance(100 * time.Millisecond)
				if c.nodes[l].log.Stalled() > time.Second {
					c.outpace(l)
				}
				c.tick(1)
			}
			expectAnotherLeader(t, c, l, serves)
		})
	}
}

// No other replica could be elected without its vote. So it goes on serving reads.
func TestALeaderWhoseLogHangsStaysIfTheOthersNeedIt(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.nodes[c.others(l)[0]].svc.SetIneligible(true)
	c.kill(c.others(l)[1])
	c.tick(30)
	c.hangLog(l)
	c.tick(300)
	if !c.replica(l).IsLeader() {
		t.Fatal("the leader has stepped down, and has no successor")
	}
}

// A disk at the edge of its reserve counts as full every now and then. That must not restart the
// wait of a damaged replica, which may be the only one that can be elected.
func TestADamagedReplicaCampaignsWhileItsDiskIsFullNowAndThen(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	bad, behind := c.others(l)[0], c.others(l)[1]
	c.replica(bad).SetIneligible(true)
	c.cut = func(_, to int32, _ *transport.Envelope) bool { return to == behind }
	c.mustPropose(l, "a")
	c.kill(l)
	c.cut = nil
	for i := range leadership.DamagedCampaignDelay {
		c.nodes[bad].svc.SetIneligible(i%2 == 0)
		c.tick(50)
	}
	if !c.replica(bad).Status().Ready && !c.replica(behind).Status().Ready {
		t.Fatal("no leader")
	}
	c.expect("a")
}
