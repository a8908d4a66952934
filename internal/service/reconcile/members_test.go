package reconcile

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// fakeLeader is confirmed as a leader, unless err is set.
type fakeLeader struct {
	err  error
	term uint64
}

func (l fakeLeader) Confirm(done func(error)) { done(l.err) }
func (l fakeLeader) Term() uint64             { return l.term }

// fakeController records which Raft groups' changes have ended.
type fakeController struct {
	Controller
	ended  []uint64
	refuse uint64 // the Raft group whose end is refused
}

func (c *fakeController) EndChange(_ context.Context, raftGroup, _ uint64, _ []uint64) error {
	c.ended = append(c.ended, raftGroup)
	if raftGroup == c.refuse {
		return errors.New("refused")
	}
	return nil
}

// reportTo reports ended changes, and waits until that is done.
func reportTo(t *testing.T, c Controller, ended ...endedChange) {
	t.Helper()
	tasks := clock.Group{Clock: clock.System{}}
	m := newMemberChanger(&Config{Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Controller: c}, &tasks)
	m.reportEnds(t.Context(), ended)
	tasks.Wait()
}

func changeOf(raftGroup uint64, l leader) endedChange {
	part := &metadata.Partition{Group: raftGroup, Change: &metadata.Change{Target: []uint64{1, 2, 3}}}
	return endedChange{metadata.PartitionRef{Topic: &metadata.Topic{Name: "t"}, Partition: part}, l, 4}
}

// Replicas are deleted once the controller knows that a change has ended. So only a leader reports
// it that a quorum has confirmed, in the term in which the leader found the change complete.
func TestOnlyAConfirmedLeaderEndsAChange(t *testing.T) {
	for name, c := range map[string]struct {
		leader leader
		told   bool
	}{
		"it leads":                        {fakeLeader{nil, 4}, true},
		"it was deposed without noticing": {fakeLeader{errors.New("no quorum"), 4}, false},
		"it is not the leader any more":   {fakeLeader{&multiraft.NotLeaderError{Group: 7}, 5}, false},
		"it leads again, in a new term":   {fakeLeader{nil, 5}, false},
	} {
		ctl := &fakeController{}
		reportTo(t, ctl, changeOf(7, c.leader))
		if told := len(ctl.ended) > 0; told != c.told {
			t.Errorf("%s: told %v", name, told)
		}
	}
}

// A leader that can't be confirmed does not keep the controller from being told about other
// changes.
func TestEndsOfChangesDoNotWaitForEachOther(t *testing.T) {
	ctl := &fakeController{refuse: 8}
	reportTo(t, ctl, changeOf(7, fakeLeader{errors.New("no quorum"), 4}), changeOf(8, fakeLeader{nil, 4}), changeOf(9, fakeLeader{nil, 4}))
	if !slices.Equal(ctl.ended, []uint64{8, 9}) {
		t.Errorf("the controller was told of Raft groups %v", ctl.ended)
	}
}

// leaderFunc leads term 4, and has a function for its Confirm.
type leaderFunc func(done func(error))

func (l leaderFunc) Confirm(done func(error)) { l(done) }
func (l leaderFunc) Term() uint64             { return 4 }

// All leaders are asked before any has answered. Each answer counts for its own Raft group, in
// whichever order the answers come.
func TestLeadersAreConfirmedAtTheSameTime(t *testing.T) {
	var asked sync.WaitGroup
	var ended []endedChange
	for i, answer := range []error{nil, errors.New("no quorum"), nil} {
		asked.Add(1)
		ended = append(ended, changeOf(uint64(7+i), leaderFunc(func(done func(error)) {
			asked.Done()
			go func() { asked.Wait(); done(answer) }()
		})))
	}
	ctl := &fakeController{}
	reportTo(t, ctl, ended...)
	if !slices.Equal(ctl.ended, []uint64{7, 9}) {
		t.Errorf("the controller was told of Raft groups %v", ctl.ended)
	}
}

// slowShard keeps the callbacks of a replica for the test to call.
type slowShard struct {
	RaftReplica
	answer   func(multiraft.Configuration, error)
	proposed func(error)
}

func (r *slowShard) Configuration(done func(multiraft.Configuration, error)) { r.answer = done }

func (r *slowShard) ProposeConfChange(_ *raftpb.ConfChangeV2, done func(error)) { r.proposed = done }

// The applier answers a proposal, and the shard answers a question for the configuration. So a
// configuration from before a change can arrive after the change's outcome. If a step used it for a
// move that was turned back, the move would end with its learner still in the Raft group.
func TestAConfigurationFromBeforeAChangeIsNotUsedAfterIt(t *testing.T) {
	s, r := &memberState{}, &slowShard{}
	before := multiraft.Configuration{Voters: []uint64{1}}
	s.propose(r, nextStep(before, memberGoal{Voters: []uint64{2}}, 0))
	s.nextConfiguration(r)
	r.proposed(nil)
	r.answer(before, nil)
	if conf, _, ok := s.nextConfiguration(r); ok {
		t.Errorf("a step uses %+v, which lacks the learner", conf)
	}
	r.answer(multiraft.Configuration{Voters: []uint64{1}, Learners: []uint64{2}}, nil)
	if conf, _, ok := s.nextConfiguration(r); !ok || len(conf.Learners) != 1 {
		t.Errorf("the next step has %+v, %v", conf, ok)
	}
}

// promptLeader leads, and answers each question for its configuration at once.
type promptLeader struct {
	RaftReplica
	conf      multiraft.Configuration
	proposals int
}

func (r *promptLeader) Status() multiraft.Status { return multiraft.Status{Ready: true} }
func (r *promptLeader) Term() uint64             { return r.conf.Term }

func (r *promptLeader) Configuration(done func(multiraft.Configuration, error)) { done(r.conf, nil) }

func (r *promptLeader) ProposeConfChange(*raftpb.ConfChangeV2, func(error)) { r.proposals++ }

// No steps are taken while the metadata's members are those asked for. Learners may fail in that
// time. If they then got votes by their earlier progress, the metadata would have no majority.
func TestVotesAreNotGivenByAnOldProgress(t *testing.T) {
	conf := func(active bool) multiraft.Configuration {
		c := multiraft.Configuration{Self: 1, Term: 1, Voters: []uint64{1}, Learners: []uint64{2, 3}}
		for id := range uint64(3) {
			c.Progress = append(c.Progress, multiraft.Progress{Member: multiraft.Member{Replica: id + 1}, Active: active || id == 0})
		}
		return c
	}
	r := &promptLeader{conf: conf(true)}
	m := newMemberChanger(&Config{Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler),
		RaftGroup: func(uint64) (RaftReplica, bool) { return r, true }}, nil)
	m.img = &metadata.Image{}
	steps := func(goal memberGoal) {
		for range 3 {
			m.stepRaftGroup(metadata.MetadataGroup, goal)
		}
	}
	steps(memberGoal{Voters: []uint64{1}, Learners: []uint64{2, 3}})
	r.conf = conf(false)
	three := memberGoal{Voters: []uint64{1, 2, 3}}
	if steps(three); r.proposals != 0 {
		t.Fatal("two silent learners get two of three votes")
	}
	r.conf = conf(true)
	if steps(three); r.proposals != 1 {
		t.Errorf("%d proposals after the learners have returned", r.proposals)
	}
}

// A damaged leader's move stops counting for the budget, even while it advances. It goes on to its
// end all the same, because only the first learner needs a place.
func TestAMoveGoesOnWithoutItsPlace(t *testing.T) {
	conf := multiraft.Configuration{Self: 1, Voters: []uint64{1}, Learners: []uint64{2}, Progress: []multiraft.Progress{
		{Member: multiraft.Member{Replica: 1}, Match: 9, Active: true, Damaged: true},
		{Member: multiraft.Member{Replica: 2}, Match: 5, Active: true, Learner: true},
	}}
	begun := time.Now()
	s := &memberState{conf: conf, commit: 9, moved: begun}
	if s.catchingUp(begun.Add(idleSlotTimeout)) {
		t.Error("the move keeps its place")
	}
	conf.Progress[1].Match = 9
	for _, voters := range [][]uint64{{2}, {2, 3}} {
		goal := memberGoal{Voters: voters, MayAddLearner: func() bool { return false }}
		if step := nextStep(conf, goal, 9); step.Kind != stepPropose {
			t.Errorf("the move to %v waits: %s", voters, step.Why)
		}
	}
}

// Only a damaged replica is to stay. A repair can fetch from the outgoing voters until they leave.
func TestAJointConfigurationLastsUntilTheRepair(t *testing.T) {
	for name, c := range map[string]struct {
		outgoing multiraft.Progress
		want     stepKind
	}{
		"it is sound":              {multiraft.Progress{Match: 9, Active: true}, stepWait},
		"raft waits for an answer": {multiraft.Progress{Match: 9}, stepWait},
		"it is down":               {multiraft.Progress{Match: 5}, stepPropose},
		"it is damaged too":        {multiraft.Progress{Match: 9, Active: true, Damaged: true}, stepPropose},
	} {
		c.outgoing.Replica = 2
		self := multiraft.Progress{Member: multiraft.Member{Replica: 1}, Match: 9, Active: true, Damaged: true}
		conf := multiraft.Configuration{Self: 1, Voters: []uint64{1}, Outgoing: []uint64{1, 2}, Progress: []multiraft.Progress{self, c.outgoing}}
		if step := nextStep(conf, memberGoal{Voters: []uint64{1}}, 9); step.Kind != c.want {
			t.Errorf("%s: %+v", name, step)
		}
	}
}

// writerFunc is a log's destination.
type writerFunc func()

func (f writerFunc) Write(b []byte) (int, error) {
	f()
	return len(b), nil
}

// A log line may block for any time. A change that was planned before it may be outdated then.
func TestAChangeIsProposedBeforeItIsLogged(t *testing.T) {
	r := &promptLeader{conf: multiraft.Configuration{Self: 1, Term: 1, Voters: []uint64{1}}}
	var proposed []int // at each line
	log := writerFunc(func() { proposed = append(proposed, r.proposals) })
	m := newMemberChanger(&Config{Clock: clock.System{}, Logger: slog.New(slog.NewTextHandler(log, nil)),
		RaftGroup: func(uint64) (RaftReplica, bool) { return r, true }}, nil)
	m.img = &metadata.Image{}
	for range 3 {
		m.stepRaftGroup(metadata.MetadataGroup, memberGoal{Voters: []uint64{1, 2, 3}})
	}
	if !slices.Equal(proposed, []int{1}) {
		t.Errorf("the numbers of proposals at the log's lines are %v", proposed)
	}
}

// A replica's report of damage expires while its node is down. In an idle partition it still has
// all entries, but it must not count as the sound one that stays.
func TestAnAbsentReplicaDoesNotEndTheWaitForARepair(t *testing.T) {
	conf := multiraft.Configuration{Self: 1, Voters: []uint64{1, 2, 3}, Outgoing: []uint64{1, 2, 3, 4, 5, 6, 7}}
	for _, id := range conf.Outgoing {
		conf.Progress = append(conf.Progress, multiraft.Progress{Member: multiraft.Member{Replica: id}, Match: 9, Active: id != 3, Damaged: id < 3})
	}
	if step := nextStep(conf, memberGoal{Voters: conf.Voters}, 9); step.Kind != stepWait {
		t.Errorf("%+v", step)
	}
}
