package reconcile

import (
	"math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// raftGroup is a configuration with raft's own rules for changing it, and nothing else.
type raftGroup struct {
	t       *testing.T
	cfg     tracker.Config
	prs     tracker.ProgressMap
	self    uint64
	commit  uint64
	match   map[uint64]uint64
	dead    map[uint64]bool
	unfit   map[uint64]bool
	history []string
}

func newRaftGroup(t *testing.T, voters ...uint64) *raftGroup {
	g := &raftGroup{t: t, self: voters[0], commit: 100, match: map[uint64]uint64{}, dead: map[uint64]bool{}, unfit: map[uint64]bool{}}
	tr := tracker.MakeProgressTracker(10, 0)
	for _, v := range voters {
		cfg, prs, err := (confchange.Changer{Tracker: tr, LastIndex: 100}).Simple(confChange(raftpb.ConfChangeAddNode, v))
		if err != nil {
			t.Fatal(err)
		}
		tr.Config, tr.Progress = cfg, prs
		g.match[v] = 100
	}
	g.cfg, g.prs = tr.Config, tr.Progress
	return g
}

func (g *raftGroup) configuration() multiraft.Configuration {
	c := multiraft.Configuration{Term: 1, Commit: g.commit, Self: g.self}
	cs := (&tracker.ProgressTracker{Config: g.cfg, Progress: g.prs}).ConfState()
	c.Voters, c.Outgoing, c.Learners = cs.GetVoters(), cs.GetVotersOutgoing(), cs.GetLearners()
	for id := range g.prs {
		c.Progress = append(c.Progress, multiraft.Progress{Member: multiraft.Member{Replica: id}, Match: g.match[id], Active: !g.dead[id], Ineligible: g.unfit[id]})
	}
	slices.SortFunc(c.Progress, func(a, b multiraft.Progress) int { return int(a.Replica) - int(b.Replica) })
	return c
}

// quorate says whether the Raft group can commit: a majority of each half of the configuration is
// alive.
func (g *raftGroup) quorate() bool {
	for _, half := range g.cfg.Voters {
		alive := 0
		for id := range half {
			if !g.dead[id] {
				alive++
			}
		}
		if len(half) > 0 && alive < len(half)/2+1 {
			return false
		}
	}
	return true
}

func (g *raftGroup) propose(cc *raftpb.ConfChangeV2) {
	g.t.Helper()
	ch := confchange.Changer{Tracker: tracker.ProgressTracker{Config: g.cfg, Progress: g.prs, MaxInflight: 10}, LastIndex: g.commit}
	var err error
	var cfg tracker.Config
	var prs tracker.ProgressMap
	switch auto, joint := cc.EnterJoint(); {
	case cc.LeaveJoint():
		cfg, prs, err = ch.LeaveJoint()
	case joint:
		cfg, prs, err = ch.EnterJoint(auto, cc.Changes...)
	default:
		cfg, prs, err = ch.Simple(cc.Changes...)
	}
	if err != nil {
		g.t.Fatalf("raft refuses %v in %v: %v", cc, g.cfg, err)
	}
	g.cfg, g.prs = cfg, prs
}

// run takes steps until there are none. A replica that is added catches up at once unless it is
// dead.
func (g *raftGroup) run(goal memberGoal, steps int) (last memberStep) {
	g.t.Helper()
	for range steps {
		last = nextStep(g.configuration(), goal, g.commit)
		g.history = append(g.history, last.Why)
		switch last.Kind {
		case stepDone:
			return last
		case stepTransfer:
			if g.dead[last.Replica] {
				g.t.Fatal("the leadership was handed to a dead replica")
			}
			if !g.unfit[last.Replica] { // it would refuse
				g.self = last.Replica
			}
		case stepPropose:
			g.propose(last.Change)
			if !g.quorate() {
				g.t.Fatalf("after %q the Raft group can't commit: %v", last.Why, g.cfg)
			}
		case stepWait:
			moved := false
			for id := range g.prs {
				if !g.dead[id] && g.match[id] < g.commit {
					g.match[id], moved = g.commit, true
				}
			}
			if !moved {
				return last
			}
		}
	}
	return last
}

func (g *raftGroup) want(voters ...uint64) {
	g.t.Helper()
	if c := g.configuration(); !slices.Equal(c.Voters, voters) || len(c.Outgoing) > 0 || len(c.Learners) > 0 || !slices.Contains(voters, g.self) {
		g.t.Fatalf("%v, led by %d; want %v (%q)", g.cfg, g.self, voters, g.history)
	}
}

func TestAllReplicasMoveElsewhere(t *testing.T) {
	g := newRaftGroup(t, 1, 2, 3)
	g.run(memberGoal{Voters: []uint64{4, 5, 6}}, 50)
	g.want(4, 5, 6)
}

// The old replicas stay while a new one has not caught up, and the change can be cancelled.
func TestNothingIsGivenUpBeforeTheNewReplicasHaveCaughtUp(t *testing.T) {
	g := newRaftGroup(t, 1, 2, 3)
	g.dead[5] = true
	if s := g.run(memberGoal{Voters: []uint64{4, 5, 1}}, 50); s.Kind != stepWait || s.Replica != 5 {
		t.Fatalf("%+v", s)
	}
	if c := g.configuration(); !slices.Equal(c.Voters, []uint64{1, 2, 3}) || len(c.Outgoing) > 0 {
		t.Fatalf("%v", g.cfg)
	}
	g.run(memberGoal{Voters: []uint64{1, 2, 3}}, 50)
	g.want(1, 2, 3)
}

// The joint configuration is not entered while too few of the future voters can be reached, because
// it could not be left.
func TestAMajorityToBeMustBeThere(t *testing.T) {
	g := newRaftGroup(t, 1, 2, 3, 4, 5)
	g.dead[2], g.dead[3] = true, true
	if s := g.run(memberGoal{Voters: []uint64{1, 2, 3}}, 50); s.Kind != stepWait {
		t.Fatalf("%+v", s)
	}
	g.dead[2] = false
	g.run(memberGoal{Voters: []uint64{1, 2, 3}}, 50)
	g.want(1, 2, 3)
}

func TestNoLearnerIsAddedWithoutPermission(t *testing.T) {
	g := newRaftGroup(t, 1, 2, 3)
	if s := g.run(memberGoal{Voters: []uint64{1, 2, 4}, MayAddLearner: func() bool { return false }}, 5); s.Kind != stepWait {
		t.Fatalf("%+v", s)
	}
	g.want(1, 2, 3)
}

// The leadership is not offered for ever to a replica that refuses it.
func TestLeadershipGoesToAFitReplica(t *testing.T) {
	g := newRaftGroup(t, 1, 2, 3)
	g.unfit[2] = true
	g.run(memberGoal{Voters: []uint64{2, 3, 4}}, 50)
	g.want(2, 3, 4)
}

// Groups that get several new replicas each must not wait for each other after the first.
func TestPermissionIsForAllLearnersOfAGroup(t *testing.T) {
	g := newRaftGroup(t, 1)
	asked := 0
	once := func() bool { asked++; return asked == 1 }
	if s := g.run(memberGoal{Voters: []uint64{1, 2, 3}, MayAddLearner: once}, 50); s.Kind != stepDone || asked != 1 {
		t.Fatalf("%+v, asked %d times", s, asked)
	}
	g.want(1, 2, 3)
}

// Learners that the goal names stay, or join: most nodes of a large cluster are learners of the
// metadata.
func TestLearnersOfTheGoalAreMembers(t *testing.T) {
	g := newRaftGroup(t, 1, 2, 3)
	g.propose(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeAddLearnerNode, 8)}})
	if s := g.run(memberGoal{Voters: []uint64{1, 2, 3}, Learners: []uint64{8, 9}}, 5); s.Kind != stepDone || len(g.cfg.Learners) != 2 {
		t.Fatalf("%+v %v", s, g.cfg)
	}
	// A voter that gives its vote to another node goes on following.
	if s := g.run(memberGoal{Voters: []uint64{1, 2, 8}, Learners: []uint64{3, 9}}, 20); s.Kind != stepDone ||
		!slices.Equal(g.configuration().Learners, []uint64{3, 9}) {
		t.Fatalf("%+v %v", s, g.cfg)
	}
}

// Random goals and failures lead to many configurations. From each of them the last goal is reached
// once enough replicas are alive, by changes that raft accepts, and never through a configuration
// that can't commit.
func TestAnyGoalIsReachedFromAnywhere(t *testing.T) {
	for seed := range uint64(3000) {
		rnd := rand.New(rand.NewPCG(seed, 3))
		g := newRaftGroup(t, 1, 2, 3)
		goal := memberGoal{}
		for range 1 + rnd.IntN(5) {
			clear(g.dead)
			ids := rnd.Perm(7)[:1+rnd.IntN(4)]
			goal.Voters = nil
			for _, id := range ids {
				goal.Voters = append(goal.Voters, uint64(id+1))
			}
			for id := range uint64(8) {
				if rnd.IntN(4) == 0 {
					g.dead[id] = true
					if id == g.self || !g.quorate() {
						delete(g.dead, id)
					}
				}
			}
			g.commit += uint64(rnd.IntN(3))
			for id := range g.prs {
				if !g.dead[id] && g.cfg.Voters.IDs() != nil {
					if _, voter := g.cfg.Voters.IDs()[id]; voter {
						g.match[id] = g.commit
					}
				}
			}
			g.run(goal, rnd.IntN(12))
		}
		clear(g.dead)
		if s := g.run(goal, 100); s.Kind != stepDone {
			t.Fatalf("seed %d: %+v in %v for %v: %q", seed, s, g.cfg, goal.Voters, g.history)
		}
		g.want(slices.Sorted(slices.Values(goal.Voters))...)
	}
}

// A replica that lags can't take the lead, and may lack the records that damaged ones need.
func TestAJointConfigurationDoesNotCountOnAReplicaThatLags(t *testing.T) {
	joint := func(self uint64, damaged ...uint64) multiraft.Configuration {
		c := multiraft.Configuration{Self: self, Commit: 100, Voters: []uint64{1, 2, 3}, Outgoing: []uint64{1, 2, 3, 4, 5}}
		for _, id := range c.Outgoing {
			bad := slices.Contains(damaged, id)
			c.Progress = append(c.Progress, multiraft.Progress{Member: multiraft.Member{Replica: id}, Match: 100, Active: true, Ineligible: bad, Damaged: bad})
		}
		c.Progress[2].Match, c.Progress[2].Lags = 10, true
		return c
	}
	for name, c := range map[string]struct {
		conf multiraft.Configuration
		goal []uint64
		want stepKind
	}{
		"only it is in the goal":        {joint(1), []uint64{3, 4, 5}, stepPropose},
		"only it is sound and stays":    {joint(1, 1, 2), []uint64{1, 2, 3}, stepWait},
		"and the leader is to go":       {joint(4, 1, 2), []uint64{1, 2, 3}, stepWait},
		"no replica that goes is sound": {joint(1, 1, 2, 4, 5), []uint64{1, 2, 3}, stepPropose},
	} {
		if step := nextStep(c.conf, memberGoal{Voters: c.goal}, 100); step.Kind != c.want {
			t.Errorf("%s: %+v", name, step)
		}
	}
}
