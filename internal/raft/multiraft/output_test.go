package multiraft

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestWritesThatBreakRaftsRulesAreNamed(t *testing.T) {
	hard := &raftpb.HardState{Term: new(uint64(5)), Vote: new(uint64(2)), Commit: new(uint64(40))}
	for _, c := range []struct {
		write *raftpb.Message
		want  string
	}{
		{&raftpb.Message{Entries: []*raftpb.Entry{{Index: new(uint64(39))}}}, ""}, // committed entries may be written late
		{&raftpb.Message{Term: new(uint64(5)), Vote: new(uint64(2)), Commit: new(uint64(41))}, ""},
		{&raftpb.Message{Term: new(uint64(6)), Vote: new(uint64(3)), Commit: new(uint64(40))}, ""},
		{&raftpb.Message{Term: new(uint64(4)), Vote: new(uint64(2)), Commit: new(uint64(40))}, "the term goes back"},
		{&raftpb.Message{Term: new(uint64(5)), Vote: new(uint64(3)), Commit: new(uint64(40))}, "a second vote in one term"},
		{&raftpb.Message{Term: new(uint64(5)), Vote: new(uint64(2)), Commit: new(uint64(39))}, "the commit index goes back"},
		{&raftpb.Message{Entries: []*raftpb.Entry{{Index: new(uint64(38))}}}, "an applied entry is replaced"},
	} {
		if got := brokenRule(hard, 38, c.write); got != c.want {
			t.Errorf("%v: got %q, want %q", c.write, got, c.want)
		}
	}
}
