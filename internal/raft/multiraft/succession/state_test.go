package succession

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
)

// following returns the state of a replica whose leader is on node 10.
func following() *State {
	s := &State{}
	s.Init()
	s.LeaderKnown(10, true)
	return s
}

func TestWhyAReplicaWasElected(t *testing.T) {
	for want, before := range map[leadership.Reason]func(*State){
		leadership.Timeout:    func(*State) {},
		leadership.LeaderLost: (*State).LeaderGone,
		leadership.Shutdown: func(s *State) {
			s.Campaigns(leadership.Shutdown)
			s.LeaderGone()
		},
	} {
		s := following()
		before(s)
		if why, from := s.LeaderKnown(20, true); why != want || from != 10 {
			t.Errorf("got %v from node %d, want %v", why, from, want)
		}
	}

	var started State
	started.Init()
	if why, from := started.LeaderKnown(20, true); why != leadership.Startup || from != roster.NoNode {
		t.Errorf("the first election: got %v from node %d", why, from)
	}
}

func TestATransferCarriesItsReason(t *testing.T) {
	for why := range leadership.Reason(leadership.Reasons) {
		s := following()
		s.TransferBegan(why)
		m := &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()}
		s.Explain(m)

		if ReasonOf(m) != why || s.Transferring() != why.Planned() {
			t.Errorf("%v arrives as %v, and Transferring is %v", why, ReasonOf(m), s.Transferring())
		}
	}

	for _, context := range [][]byte{nil, {byte(leadership.Reasons)}} {
		if why := ReasonOf(&raftpb.Message{Context: context}); why != leadership.Unspecified {
			t.Errorf("%v arrives as %v", context, why)
		}
	}
}

func TestANewTermDropsTheSuccessorAndThePreVote(t *testing.T) {
	for _, newTerm := range []bool{false, true} {
		s := following()
		s.Name(2)
		s.KeepPreVote(&raftpb.Message{})
		s.LeaderKnown(10, newTerm)

		first := s.TakePreVote()
		second := s.TakePreVote()
		if (s.Named() == 0) != newTerm || (first == nil) != newTerm || second != nil {
			t.Errorf("new term %v: named %d, with the pre-votes %v and %v", newTerm, s.Named(), first, second)
		}
	}
}

func TestWhenAResigningLeaderStepsDown(t *testing.T) {
	type observation = followers.Observation
	for name, c := range map[string]struct {
		change           func(*observation, *Leader)
		stepsDown, waits bool
	}{
		"the successor is behind": {change: func(*observation, *Leader) {}, waits: true},
		"it has left the group":   {change: func(o *observation, _ *Leader) { o.Replicas = nil }, waits: true},
		"it has the whole log":    {change: func(o *observation, _ *Leader) { o.Replicas[0].Match++ }, stepsDown: true},
		"the deadline has passed": {change: func(o *observation, _ *Leader) { o.Now++ }, stepsDown: true},
		"the leader is repaired":  {change: func(_ *observation, l *Leader) { l.Unfit = false }},
		"it was deposed":          {change: func(_ *observation, l *Leader) { l.Leads = false }},
		"it was elected again":    {change: func(_ *observation, l *Leader) { l.Term++ }},
		"a transfer has begun":    {change: func(_ *observation, l *Leader) { l.Transferring = true }},
	} {
		s := following()
		s.Resign(5, 2, 100)
		o := &observation{Now: 99, Replicas: []followers.Replica{{ID: 2, Progress: tracker.Progress{Match: 49}}}}
		l := Leader{Term: 5, LastIndex: 50, Leads: true, Unfit: true}
		c.change(o, &l)

		successor, stepsDown := s.Advance(o, l)
		if stepsDown != c.stepsDown || (successor == 2) != stepsDown || s.Resigning() != c.waits {
			t.Errorf("%s: steps down for %d: %v, and waits: %v", name, successor, stepsDown, s.Resigning())
		}
	}
}
