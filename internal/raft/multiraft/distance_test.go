package multiraft

import (
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/storage/wal"
)

func TestAllowedLatency(t *testing.T) {
	const ms = time.Millisecond
	node := func(sync, backlog time.Duration) distance {
		return distance{sync: sync, backlog: backlog, roundTrips: []time.Duration{0}}
	}
	degraded := node(300*ms, 400*ms)
	degraded.degraded = true

	for _, c := range []struct {
		name          string
		nodes         []distance // this one first
		base, backlog time.Duration
	}{
		{"a slow peer", []distance{node(ms, 0), node(ms, 0), node(10*ms, 0)}, 60 * ms, 0},
		{"a degraded peer", []distance{node(ms, 0), node(ms, 0), degraded}, 6 * ms, 0},
		{"one peer's backlog", []distance{node(ms, 0), node(ms, 0), node(ms, 300*ms)}, 6 * ms, 0},
		{"both peers' backlogs", []distance{node(ms, 0), node(ms, 200*ms), node(ms, 300*ms)}, 6 * ms, 200 * ms},
		{"the only peer's backlog", []distance{node(ms, 0), node(ms, 300*ms)}, 6 * ms, 300 * ms},
		{"a long backlog here", []distance{node(ms, time.Minute)}, 6 * ms, mostBacklog},
	} {
		if base, backlog := allowedLatency(c.nodes[0], c.nodes[1:]); base != c.base || backlog != c.backlog {
			t.Errorf("%s: got %v and %v, want %v and %v", c.name, base, backlog, c.base, c.backlog)
		}
	}
}

func TestPartsOfAWriteCommitOnlyTheirOwnEntries(t *testing.T) {
	w := wal.Write{HardState: &raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(4))}, Done: func(error) {}}
	for i, size := range []int{20, 5, 5, 5, 1} {
		w.Entries = append(w.Entries, &raftpb.Entry{Index: new(uint64(i + 1)), Data: make([]byte, size)})
	}

	var got string
	splitWrite(w, 10, func(part wal.Write) {
		got += fmt.Sprintf("[%d+%d commit %d %v]", part.Entries[0].GetIndex(), len(part.Entries), part.HardState.GetCommit(), part.Done != nil)
	})

	if want := "[1+1 commit 1 false][2+2 commit 3 false][4+2 commit 4 true]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
