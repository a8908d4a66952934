package wal

import (
	"syscall"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Two leaders in a row replace uncommitted entries. The first cuts an extent behind its last
// committed entry, and adds an entry without data. Now the segment has everything in the extent,
// and takes the file over at its next flush. The second leader replaces the entry without data.
// There is nothing to cut, and the log must continue.
func TestASecondLeaderMayReplaceAnEntryBehindAnExtentThatASegmentHasTakenOver(t *testing.T) {
	disk := vfs.NewMem(1)
	l, g := busyLog(t, disk, 100_000)
	defer l.Close()
	n := 0
	l.Append(Write{Group: 1, Entries: entries(2, 5, 1, 1000), Sync: true, Done: ok(t, &n)})
	drain(l)
	at, placed := placedAt(g, 5)
	if !placed {
		t.Fatal("no extent")
	}
	empty := &raftpb.Entry{Index: new(uint64(6)), Term: new(uint64(2))} // with which each leader begins
	l.Append(Write{Group: 1, Entries: append([]*raftpb.Entry{empty}, entries(7, 7, 2, 1000)...), Sync: true, Done: ok(t, &n)})
	drain(l)
	l.Append(Write{Group: 1, Entries: []*raftpb.Entry{{Index: new(uint64(7)), Term: new(uint64(3))}}, Sync: true, Done: ok(t, &n)})
	drain(l)
	if !at.File.TakeOver(4000) { // entries 2 to 5 are committed and applied
		t.Fatal("the segment can't take over the extent")
	}
	l.Append(Write{Group: 1, Entries: []*raftpb.Entry{{Index: new(uint64(6)), Term: new(uint64(4))}}, Sync: true, Done: ok(t, &n)})
	drain(l)
	if err := l.Stats().Err; err != nil || n != 4 {
		t.Errorf("%d of 4 writes are acknowledged, and the log has stopped: %v", n, err)
	}
}

// The disk is full when the old leader's entries arrive, so they go into the log. Then a single new
// leader leads to the same state.
func TestALeaderMayReplaceEntriesThatWereLeftInTheLogBehindATakenExtent(t *testing.T) {
	disk := vfs.NewMem(1)
	l, g := busyLog(t, disk, 100_000)
	defer l.Close()
	n := 0
	l.Append(Write{Group: 1, Entries: entries(2, 5, 1, 1000), Sync: true, Done: ok(t, &n)})
	drain(l)
	at, placed := placedAt(g, 5)
	if !placed {
		t.Fatal("no extent")
	}
	full := disk.Inject(vfs.Fault{Ops: vfs.OpWrite, Match: "*.lane", Count: -1, Err: syscall.ENOSPC})
	l.Append(Write{Group: 1, Entries: append([]*raftpb.Entry{{Index: new(uint64(6)), Term: new(uint64(2))}}, entries(7, 7, 2, 1000)...), Sync: true, Done: ok(t, &n)})
	drain(l)
	full.Remove()
	if !at.File.TakeOver(4000) { // entries 2 to 5 are committed and applied
		t.Fatal("the segment can't take over the extent")
	}
	l.Append(Write{Group: 1, Entries: []*raftpb.Entry{{Index: new(uint64(6)), Term: new(uint64(3))}}, Sync: true, Done: ok(t, &n)})
	drain(l)
	if err := l.Stats().Err; err != nil || n != 3 {
		t.Errorf("%d of 3 writes are acknowledged, and the log has stopped: %v", n, err)
	}
}
