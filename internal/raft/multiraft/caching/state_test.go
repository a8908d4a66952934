package caching

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
)

const electionTicks = 10

// topic is the state machine and the log of a replica. It caches the data "cached".
type topic struct {
	unclean           bool
	forgot, lossyTerm uint64
}

func (t *topic) UncleanElections() bool  { return t.unclean }
func (t *topic) MayHaveLost(term uint64) { t.lossyTerm = term }
func (t *topic) Forgot() uint64          { return t.forgot }

func (t *topic) SyncWithin(data []byte) time.Duration {
	if string(data) == "cached" {
		return time.Second
	}
	return 0
}

// newState returns the state of replica 1. The replicas from 1 on are on nodes.
func newState(t *topic, nodes ...int32) *State {
	var members []leadership.Member
	for i, node := range nodes {
		members = append(members, leadership.Member{Replica: uint64(i + 1), Node: node})
	}

	s := &State{}
	s.Init(Config{Self: 1, ElectionTicks: electionTicks, Cacher: t, Roster: roster.New(7, 1, nil, members), Log: t})
	return s
}

func threeVoters() *raftpb.ConfState { return &raftpb.ConfState{Voters: []uint64{1, 2, 3}} }

func TestWhichEntriesAreCached(t *testing.T) {
	const down = 99
	for name, c := range map[string]struct {
		second             string
		learners, outgoing []uint64
		thirdNode          int32
		want               bool
	}{
		"all can vote":           {second: "cached", thirdNode: 30, want: true},
		"one entry needs a sync": {second: "synced", thirdNode: 30},
		"one entry is empty":     {thirdNode: 30},
		"a node is down":         {second: "cached", thirdNode: down},
		"a node has two members": {second: "cached", thirdNode: 20},
		"there is a learner":     {second: "cached", thirdNode: 30, learners: []uint64{4}},
		"the voters change":      {second: "cached", thirdNode: 30, outgoing: []uint64{1, 2}},
	} {
		s := newState(&topic{}, 10, 20, c.thirdNode)
		conf := threeVoters()
		conf.Learners = c.learners
		conf.VotersOutgoing = c.outgoing
		entries := []*raftpb.Entry{{Data: []byte("cached")}, {Data: []byte(c.second)}}

		within := s.SyncWithin(entries, conf, func(node int32) bool { return node != down })

		snapshotWaits := s.NeedsSync(&raftpb.Message{Type: raftpb.MsgSnap.Enum()})
		if (within > 0) != c.want || snapshotWaits != c.want {
			t.Errorf("%s: synced within %v, and a snapshot waits: %v", name, within, snapshotWaits)
		}
	}
}

// voteOf returns the vote that a replica grants in term 5, as it sends it.
func voteOf(voter, forgot uint64) *raftpb.Message {
	m := &raftpb.Message{Type: raftpb.MsgVoteResp.Enum(), From: &voter, Term: new(uint64(5))}
	newState(&topic{forgot: forgot}).Tell([]*raftpb.Message{m}, false)
	return m
}

func TestWhichVotesCount(t *testing.T) {
	const late = 1 + UncleanAfter*electionTicks

	// The candidate's last entry has term 3. forgot has the terms that the voters from 1 on may have forgotten.
	for name, c := range map[string]struct {
		forgot          []uint64
		waited          uint64
		unclean         bool
		counted, warned int
		lossy           bool
	}{
		"nobody forgot":               {forgot: []uint64{0, 0}, counted: 2},
		"an earlier term":             {forgot: []uint64{0, 2}, counted: 2},
		"a voter is absent":           {forgot: []uint64{0, 3}, waited: late - 1, unclean: true, counted: 1},
		"it stays absent":             {forgot: []uint64{0, 3}, waited: late, counted: 1, warned: 1},
		"an unclean election":         {forgot: []uint64{0, 3}, waited: late, unclean: true, counted: 2, lossy: true},
		"all vote":                    {forgot: []uint64{0, 3, 0}, counted: 3},
		"a majority of them may lack": {forgot: []uint64{0, 3, 3}, counted: 3, lossy: true},
	} {
		sm := &topic{unclean: c.unclean}
		s := newState(sm, 10, 20, 30)
		counted := map[uint64]bool{}
		warned := 0

		var e *Election
		for _, now := range []uint64{0, c.waited} {
			for i, forgot := range c.forgot {
				var certain *raftpb.Message
				e, certain = s.Granted(voteOf(uint64(i+1), forgot), 5, 3)
				votes, warnOf := s.Doubtful(e, threeVoters(), now)

				for _, vote := range append(slices.Clone(votes), certain) {
					if vote != nil && !vote.GetReject() {
						counted[vote.GetFrom()] = true
					}
				}
				warned += len(warnOf)
			}
		}
		s.Won(e, threeVoters())
		s.LeaderReady(5)

		if len(counted) != c.counted || warned != c.warned || (sm.lossyTerm == 5) != c.lossy {
			t.Errorf("%s: counted %v, warned %d times, and lost term %d", name, counted, warned, sm.lossyTerm)
		}
	}
}

func TestVotesOfOtherElectionsAreDropped(t *testing.T) {
	for term, want := range map[uint64]bool{4: false, 5: true, 6: true, 7: false} {
		s := newState(&topic{}, 10, 20, 30)
		s.Granted(voteOf(1, 0), 5, 3)
		vote := voteOf(2, 0)
		vote.Term = &term

		if e, _ := s.Granted(vote, 5, 3); (e != nil) != want {
			t.Errorf("a vote of term %d belongs to %+v", term, e)
		}
	}
}
