package multiraft

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestWritesThatBreakRaftsRulesAreNamed(t *testing.T) {
	hard := raftpb.HardState{Term: 5, Vote: 2, Commit: 40}
	for _, c := range []struct {
		write raftpb.Message
		want  string
	}{
		{raftpb.Message{Entries: []raftpb.Entry{{Index: 39}}}, ""}, // committed entries may be written late
		{raftpb.Message{Term: 5, Vote: 2, Commit: 41}, ""},
		{raftpb.Message{Term: 6, Vote: 3, Commit: 40}, ""},
		{raftpb.Message{Term: 4, Vote: 2, Commit: 40}, "the term goes back"},
		{raftpb.Message{Term: 5, Vote: 3, Commit: 40}, "a second vote in one term"},
		{raftpb.Message{Term: 5, Vote: 2, Commit: 39}, "the commit index goes back"},
		{raftpb.Message{Entries: []raftpb.Entry{{Index: 38}}}, "an applied entry is replaced"},
	} {
		if got := brokenRule(hard, 38, &c.write); got != c.want {
			t.Errorf("%v: got %q, want %q", &c.write, got, c.want)
		}
	}
}
