package multiraft

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

// A vote must be durable also if the term is not new. A node learns of a term from a candidate that
// it refuses, votes for another candidate in the same term, and loses its power. It must not vote
// in that term again.
func TestAVoteInAKnownTermSurvivesAPowerCut(t *testing.T) {
	c := newCluster(t, 3)
	c.settle()
	const term = 5
	var answers []*raftpb.Message
	c.cut = func(from, _ int32, env *transport.Envelope) bool {
		if from == 2 && env.Raft.GetType() == raftpb.MsgVoteResp {
			answers = append(answers, env.Raft)
		}
		return true
	}
	ask := func(candidate int32, lastTerm, lastIndex uint64) bool {
		t.Helper()
		answers = nil
		m := &raftpb.Message{Type: raftpb.MsgVote.Enum(), From: new(replicaOf(candidate)), To: new(replicaOf(2)), Term: new(uint64(term)), LogTerm: new(lastTerm), Index: new(lastIndex)}
		c.nodes[2].svc.HandleEnvelopes(candidate, c.wire(transport.Envelope{Kind: transport.KindRaft, Group: testGroup, From: m.GetFrom(), To: m.GetTo(), Raft: m}))
		c.settle()
		if len(answers) != 1 || answers[0].GetTerm() != term {
			t.Fatalf("node %d asked for a vote: %+v", candidate, answers)
		}
		return !answers[0].GetReject()
	}
	if ask(1, 0, 0) {
		t.Fatal("a vote for a log that is behind")
	}
	if !ask(3, 1, 1) {
		t.Fatal("no vote for a log as good as its own")
	}
	c.kill(2)
	c.restart(2)
	c.settle()
	if ask(1, 1, 1) {
		t.Error("a second vote in the same term, after a power cut")
	}
	if !ask(3, 1, 1) {
		t.Error("the vote that was given is not known any more")
	}
}

// A replica that was disconnected sends a pre-vote before it raises its term. While there is a
// leader, no replica grants it. Once it is connected again, it follows the leader.
func TestAReplicaThatWasCutOffDeposesNobody(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.mustPropose(l, "a")
	term, f := c.replica(l).Term(), c.others(l)[0]
	c.cut = func(from, to int32, _ *transport.Envelope) bool { return from == f || to == f }
	c.tick(200)
	c.cut = nil
	c.tick(50)
	if st := c.replica(l).Status(); !st.Ready || st.Term != term {
		t.Errorf("the leader of term %d: %+v", term, st)
	}
	if st := c.replica(f).Status(); st.Leader != replicaOf(l) || st.Term != term {
		t.Errorf("the replica that was cut off: %+v", st)
	}
	c.expect("a")
}

// Raft drops a proposal if it has stepped down, although the replica has not published that yet.
// The caller must get an answer.
func TestProposalThatRaftDropsIsAnswered(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.tick(3)
	f := c.others(l)[0]
	m := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(replicaOf(f)), To: new(replicaOf(l)), Term: new(c.replica(l).Term() + 1)}
	c.nodes[l].svc.HandleEnvelopes(f, c.wire(transport.Envelope{Kind: transport.KindRaft, Group: testGroup, From: m.GetFrom(), To: m.GetTo(), Raft: m}))
	var outcomes []*outcome
	for _, v := range []string{"a", "b", "c"} {
		outcomes = append(outcomes, c.propose(l, v)) // both come before the shard's next step
	}
	c.settle()
	if c.sm(l).aborts == 0 {
		t.Fatal("raft dropped nothing: the test shows nothing")
	}
	for i, o := range outcomes {
		if !o.done || !errors.Is(o.err, ErrNotLeader) {
			t.Errorf("proposal %d: %+v", i, o)
		}
	}
	if n := c.replica(l).driver().queue.Bytes(); n != 0 {
		t.Errorf("%d bytes are still counted as queued", n)
	}
}

// A snapshot is recorded in the log first, and then installed in the state machine. After a crash
// between the two, the replica finds the record and the staged state. In the reverse order it could
// find an old log with a newer state.
func TestSnapshotIsInstalledOnceItsMarkIsDurable(t *testing.T) {
	c, l, f, want := behind(t)
	c.restart(f)
	c.sm(f).holdStage = true
	for range 20 {
		if c.tick(1); c.sm(f).stageDone != nil {
			break
		}
	}
	if c.sm(f).stageDone == nil {
		t.Fatal("no snapshot was offered")
	}
	installed := false
	c.sm(f).onInstall = func(uint64, []string) { installed = true }
	c.noLog[f] = true
	c.sm(f).stageDone(nil)
	c.tick(3)
	if !c.replica(f).driver().catchUp.Installing() {
		t.Fatal("raft did not take the snapshot")
	}
	if installed {
		t.Fatal("the snapshot is the state, and the log does not know it")
	}
	c.noLog[f] = false
	c.settle()
	if !installed {
		t.Fatal("the snapshot was not installed")
	}
	c.mustPropose(l, "last")
	c.expect(append(want, "last")...)
}

// A candidate whose new term is not on disk yet asks for pre-votes for the term after it, and loses
// its power. A grant arrives after the restart. The replica has the longest log, so the Raft group
// has no leader unless it counts the grants for its present, earlier term.
func TestALatePreVoteForALostTermStopsNoElection(t *testing.T) {
	c := newCluster(t, 2)
	l := c.leader()
	c.mustPropose(l, "a")
	term := c.replica(l).Term()
	c.cut = func(_, _ int32, _ *transport.Envelope) bool { return true }
	c.propose(l, "b")
	c.tick(40)
	var late []inFlight
	c.cut = func(from, to int32, env *transport.Envelope) bool {
		if to != l || env.Raft.GetType() != raftpb.MsgPreVoteResp || env.Raft.GetReject() {
			return false
		}
		c.noLog[l] = true
		if env.Raft.GetTerm() == term+2 {
			late = append(late, inFlight{from, to, *env})
		}
		return len(late) > 0
	}
	for i := 0; len(late) == 0; i++ {
		if c.tick(1); i == 100 {
			t.Fatalf("no pre-vote for term %d was granted", term+2)
		}
	}
	c.kill(l)
	c.cut, c.noLog[l] = nil, false
	c.restart(l)
	c.queue = append(c.queue, late...)
	c.mustPropose(c.leader(), "c")
	c.expect("a", "b", "c")
}
