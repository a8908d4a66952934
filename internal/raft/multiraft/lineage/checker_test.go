package lineage

import (
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/storage/wal"
)

// The replica of these tests is in term 3. Its log has the entries 10 to 20, all of term 2 and with the data "x". They
// are committed up to 15, and were so when it was started.
const (
	ownTerm   = 3
	ownCommit = 15
)

type fakeLog struct{ damage *wal.Damage }

func (fakeLog) FirstIndex() uint64    { return 10 }
func (fakeLog) LastIndex() uint64     { return 20 }
func (l fakeLog) Damage() *wal.Damage { return l.damage }

func (l fakeLog) Term(index uint64) (uint64, error) {
	if index+1 < l.FirstIndex() || index > l.LastIndex() {
		return 0, raft.ErrUnavailable
	}
	return 2, nil
}

func (fakeLog) Entries(lo, _, _ uint64) ([]*raftpb.Entry, error) {
	return []*raftpb.Entry{entry(lo, 2, "x")}, nil
}

func entry(index, term uint64, data string) *raftpb.Entry {
	return &raftpb.Entry{Index: &index, Term: &term, Data: []byte(data)}
}

func message(kind raftpb.MessageType, index, logTerm uint64, entries ...*raftpb.Entry) *raftpb.Message {
	return &raftpb.Message{
		Type: &kind, From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(ownTerm)),
		Index: &index, LogTerm: &logTerm, Entries: entries,
	}
}

func TestWhichMessagesDiscreditTheLog(t *testing.T) {
	heartbeat := func(term, commit uint64) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Term: &term, Commit: &commit}
	}
	snapshot := func(index, term uint64) *raftpb.Message {
		m := message(raftpb.MsgSnap, 0, 0)
		m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: &term}}
		return m
	}

	checker := New(fakeLog{}, ownCommit)
	for name, c := range map[string]struct {
		m    *raftpb.Message
		want bool
	}{
		"a heartbeat within the log":       {heartbeat(3, 20), false},
		"a heartbeat beyond it":            {heartbeat(3, 21), true},
		"that of a former leader":          {heartbeat(2, 21), false},
		"a known entry":                    {message(raftpb.MsgApp, 14, 2, entry(15, 2, "x")), false},
		"a committed entry is replaced":    {message(raftpb.MsgApp, 14, 2, entry(15, 3, "x")), true},
		"an uncommitted entry is replaced": {message(raftpb.MsgApp, 15, 2, entry(16, 3, "y")), false},
		"an entry has other data":          {message(raftpb.MsgApp, 15, 2, entry(16, 2, "y")), true},
		"a compacted entry is too new":     {message(raftpb.MsgApp, 5, 3), true},
		"a compacted entry is older":       {message(raftpb.MsgApp, 5, 1), false},
		"a snapshot agrees":                {snapshot(15, 2), false},
		"a snapshot has another term":      {snapshot(15, 3), true},
	} {
		if reason := checker.Distrust(c.m, ownTerm, ownCommit); (reason != "") != c.want {
			t.Errorf("%s: the reason is %q", name, reason)
		}
	}
}

func TestAnAppendBeforeTheInheritedCommitIndexIsAnsweredInPart(t *testing.T) {
	checker := New(fakeLog{}, ownCommit)
	for end, want := range map[uint64]bool{8: false, 9: true, 14: true, 15: false} {
		answer := checker.PartialAnswer(message(raftpb.MsgApp, end, 2), ownTerm, 18)
		right := answer.GetIndex() == end && answer.GetCommit() == 18 && answer.GetTo() == 1
		if (answer != nil) != want || right != want {
			t.Errorf("an append up to %d is answered with %v", end, answer)
		}
	}
}

func TestAFollowerThatIsAheadIsMadeToDistrustItsLog(t *testing.T) {
	checker := New(fakeLog{}, ownCommit)
	if checker.IsAhead(message(raftpb.MsgAppResp, 20, 0)) || !checker.IsAhead(message(raftpb.MsgAppResp, 21, 0)) {
		t.Error("a follower is ahead from index 21 on")
	}

	refutation := Refutation(message(raftpb.MsgAppResp, ownCommit, 0))
	if checker.Distrust(refutation, ownTerm, ownCommit) == "" {
		t.Errorf("%v contradicts nothing", refutation)
	}
}

func TestWhoLearnsACommitIndexWithoutALeader(t *testing.T) {
	checker := New(fakeLog{}, ownCommit)
	refusal := func(commit uint64) *raftpb.Message {
		m := message(raftpb.MsgVoteResp, 0, 0)
		m.Reject = new(true)
		checker.TellCommit([]*raftpb.Message{m}, commit)
		return m
	}
	preVote := func(damage *wal.Damage) *raftpb.Message {
		m := &raftpb.Message{Type: raftpb.MsgPreVote.Enum(), Term: new(uint64(ownTerm + 1))}
		candidate := New(fakeLog{damage}, ownCommit)
		candidate.OfferCommit(m, 18)
		return m
	}
	otherEntry := refusal(18)
	otherEntry.LogTerm = new(uint64(3))

	for name, c := range map[string]struct {
		m        *raftpb.Message
		standing Standing
		want     bool
	}{
		"a candidate":                    {refusal(18), Standing{Votes: true}, true},
		"a follower":                     {refusal(18), Standing{Votes: true, HasLeader: true}, false},
		"a candidate that knows it":      {refusal(18), Standing{Votes: true, Commit: 18}, false},
		"a candidate with another entry": {otherEntry, Standing{Votes: true}, false},
		"a learner":                      {preVote(nil), Standing{HasLeader: true}, true},
		"a voter":                        {preVote(nil), Standing{Votes: true}, false},
		"a joint voter":                  {preVote(nil), Standing{Votes: true, Joint: true}, true},
		"a joint voter with a leader":    {preVote(nil), Standing{Votes: true, Joint: true, HasLeader: true}, false},
		"a learner, from a corrupt log":  {preVote(&wal.Damage{}), Standing{}, false},
	} {
		commit, ok := checker.Learn(c.m, c.standing)
		if ok != c.want || ok && commit != (Commit{Index: 18, Term: 2, SenderTerm: ownTerm}) {
			t.Errorf("%s: got %+v, %v", name, commit, ok)
		}
	}
}
