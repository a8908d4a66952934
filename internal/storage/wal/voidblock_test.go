package wal

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A checkpoint without a sync is the first write in a new file, and makes the oldest file unneeded.
// The next block states that. A power cut keeps this block and loses the blocks before it. The
// block is void then, and a restart still needs the oldest file.
func TestAVoidBlockFreesNoFile(t *testing.T) {
	disk := vfs.NewMem(1)
	o := simOptions(disk)
	o.Limits.SmallCarry = 1 // the group is asked for a checkpoint, and is not carried forward
	l := mustOpen(t, o)
	defer l.Close()
	if _, err := l.Create(1, firstState(), nil); err != nil {
		t.Fatal(err)
	}
	want, hs := entries(2, 4, 2, 1000), newHardState(2, 3, 4)
	l.Append(Write{Group: 1, HardState: hs, Entries: want, Sync: true})
	if _, err := l.Create(2, firstState(), nil); err != nil {
		t.Fatal(err)
	}
	for i := uint64(2); ; i++ { // the other group fills the log, and then the active file
		l.Append(Write{Group: 2, Entries: entries(i, i, 1, 10), Sync: true})
		l.Checkpoint(2, Checkpoint{Index: i, Term: 1}, nil)
		drain(l)
		if l.pressure().carryLimit > 0 && l.wr.end.off() == o.FileBytes {
			break
		}
	}
	l.Checkpoint(1, Checkpoint{Index: 4, Term: 2}, nil)
	l.Step()
	var after []*vfs.Mem
	disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
		for seed := uint64(0); op == vfs.OpSync && seed < 60; seed++ {
			after = append(after, disk.CrashClone(seed))
		}
	})
	l.Step()
	disk.SetHook(nil)
	if len(after) == 0 || l.wr.firstDurable == 1 {
		t.Fatal("the oldest file was not freed")
	}
	for seed, cut := range after {
		for start := range 2 { // the second start finds the file with the void block, too
			r := mustOpen(t, simOptions(cut))
			g := r.Group(1)
			if g == nil {
				t.Fatalf("power cut %d, start %d: the group is gone", seed, start)
			}
			if g.Damage() != nil || !proto.Equal(g.HardState(), hs) || g.LastIndex() != 4 {
				t.Fatalf("power cut %d, start %d: %+v, last entry %d, damage %+v", seed, start, g.HardState(), g.LastIndex(), g.Damage())
			}
			checkEntries(t, g, want[g.Checkpoint().Index-1:])
			cut.Kill()
		}
	}
}
