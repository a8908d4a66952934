package wal

import (
	"fmt"
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A start can't tell that an unreadable block had only old records: it refuses the log, or takes
// the block's groups out. So the running log must get rid of the block, also without more writes.
func TestAStartSurvivesAnUnneededBlockThatTheScrubberHasFound(t *testing.T) {
	for _, c := range []struct{ before, after int }{{0, 0}, {2, 0}, {0, 1}, {2, 2}} {
		t.Run(fmt.Sprintf("%d files before, %d after", c.before, c.after), func(t *testing.T) {
			disk := vfs.NewMem(1)
			o, _ := memOptions(disk)
			l := mustOpen(t, o)
			defer func() { l.Close() }()
			groups := uint64(0)
			addGroup := func() { // it stays idle, and needs the file in which it was written
				groups++
				if _, err := l.Create(groups, firstState(), nil); err != nil {
					t.Fatal(err)
				}
				l.Append(Write{Group: groups, Entries: entries(2, 4, 1, 100), Sync: true})
				drain(l)
			}
			restarts := func(n int) {
				for range n {
					if err := l.Close(); err != nil {
						t.Fatal(err)
					}
					l = mustOpen(t, o)
					addGroup()
				}
			}
			addGroup()
			restarts(c.before)
			block := l.wr.end
			l.Append(Write{Group: 1, Entries: entries(5, 5, 1, 100), Sync: true})
			drain(l)
			l.Append(Write{Group: 1, Entries: entries(6, 7, 1, 100), HardState: raftpb.HardState{Term: 2, Vote: 3, Commit: 6}, Sync: true})
			l.Checkpoint(1, Checkpoint{Index: 5, Term: 1, ConfState: firstState().ConfState, State: []byte("state")}, nil)
			drain(l)
			addGroup()
			restarts(c.after)
			want, err := Verify(disk, o.Dir)
			if err != nil {
				t.Fatal(err)
			}

			if err := disk.FlipBit(fileName(o.Dir, block.seq()), block.off(), 1); err != nil {
				t.Fatal(err)
			}
			if hits, _ := scrubAll(t, l); len(hits) != 1 || hits[0].Group != 0 {
				t.Fatalf("the scrubber finds %+v", hits)
			}
			if !l.Ready() {
				t.Error("the writer has nothing to do")
			}
			drain(l)

			got, err := Verify(disk.CrashClone(1), o.Dir)
			if err != nil || got.Corrupt != nil {
				t.Fatalf("a start fails: %v, %v", err, got.Corrupt)
			}
			for i := range min(len(got.Groups), len(want.Groups)) {
				got.Groups[i].First = want.Groups[i].First // entries below the checkpoint may be gone
			}
			if !reflect.DeepEqual(got.Groups, want.Groups) {
				t.Errorf("a start finds\n%+v, want\n%+v", got.Groups, want.Groups)
			}
			if hits, _ := scrubAll(t, l); len(hits) > 0 {
				t.Errorf("the next pass finds %+v", hits)
			}
		})
	}
}
