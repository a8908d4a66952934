package role

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// member is a Replica with a fixed status.
type member struct {
	Replica
	status multiraft.Status
}

func (m member) Status() multiraft.Status { return m.status }

func TestRoles(t *testing.T) {
	register := func(status multiraft.Status) func(*Role) {
		return func(r *Role) { r.Register(member{status: status}) }
	}
	follow := register(multiraft.Status{Term: 4, Leader: 2, LeaderNode: 12})
	campaign := register(multiraft.Status{Term: 4, LeaderNode: noNode})
	win := register(multiraft.Status{Term: 4, Leader: 1, LeaderNode: 11, IsLeader: true})
	serve := func(r *Role) { r.machine.BeginTerm(4, true) }
	errFirst := errors.New("the first fault")
	fail := func(err error) func(*Role) { return func(r *Role) { r.Fail(err) } }

	type steps = []func(*Role)
	cases := []struct {
		name       string
		steps      steps
		epoch      int32
		err        error
		leaderNode int32 // in a *multiraft.NotLeaderError
	}{
		{"not registered", nil, noEpoch, multiraft.ErrNotLeader, noNode},
		{"a follower", steps{follow}, 4, multiraft.ErrNotLeader, 12},
		{"a candidate", steps{campaign}, noEpoch, multiraft.ErrNotLeader, noNode},
		{"elected and not ready", steps{win}, 4, multiraft.ErrNotLeader, noNode},
		{"a leader", steps{win, serve}, 4, nil, 0},
		{"ready before it is registered", steps{serve}, 4, multiraft.ErrStopped, 0},
		{"a fenced leader", steps{win, serve, fail(errFirst)}, 4, multiraft.ErrFenced, 0},
		{"fenced twice", steps{follow, fail(errFirst), fail(errors.New("another"))}, 4, errFirst, 0},
		{"a closed leader", steps{win, serve, func(r *Role) { r.Close() }}, 4, multiraft.ErrStopped, 0},
	}

	for _, c := range cases {
		r := New(7, state.New(state.Config{}), nil)
		for _, step := range c.steps {
			step(r)
		}

		replica, err := r.Leader()
		if !errors.Is(err, c.err) || (replica == nil) != (c.err != nil) || r.LeaderEpoch() != c.epoch {
			t.Errorf("%s: %v in epoch %d, want %v in epoch %d", c.name, err, r.LeaderEpoch(), c.err, c.epoch)
		}
		if refusal, ok := errors.AsType[*multiraft.NotLeaderError](err); ok && refusal.LeaderNode != c.leaderNode {
			t.Errorf("%s: it names the leader %d, want %d", c.name, refusal.LeaderNode, c.leaderNode)
		}
	}
}

func TestCheckEpoch(t *testing.T) {
	cases := []struct {
		leader uint64
		epoch  int32
		want   error
	}{
		{2, 4, nil},
		{2, noEpoch, nil},
		{2, 3, ErrFencedLeaderEpoch},
		{2, 5, ErrUnknownLeaderEpoch},
		{0, 3, nil},
	}

	for _, c := range cases {
		r := New(7, state.New(state.Config{}), nil)
		r.Register(member{status: multiraft.Status{Term: 4, Leader: c.leader}})
		if err := r.CheckEpoch(c.epoch); !errors.Is(err, c.want) {
			t.Errorf("epoch %d with the leader %d in term 4: %v, want %v", c.epoch, c.leader, err, c.want)
		}
	}
}
