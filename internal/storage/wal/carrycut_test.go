package wal

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A busy group is carried forward in the group commit that also writes its next entries to an
// extent. The copy does not fit into one block. The power fails during these writes: the first
// block survives, but not the other blocks and the extent's data. The group's acknowledged entries
// must still be there.
func TestThePowerMayFailWhileABusyGroupIsCarriedForward(t *testing.T) {
	disk := vfs.NewMem(1)
	o := simOptions(disk)
	o.Limits.BlockBytes = 4 << 10
	l := mustOpen(t, o)
	defer l.Close()
	g, err := l.Create(1, firstState(), nil)
	if err != nil {
		t.Fatal(err)
	}
	g.SetPlacer(allKept(1 << 30))
	if _, err := l.Create(2, firstState(), nil); err != nil {
		t.Fatal(err)
	}
	drain(l)
	next, cuts, bad := uint64(2), 0, ""
	check := func() {
		n := disk.Undecided()
		for bits := range uint64(1) << min(n, 7) {
			c := o
			c.FS, c.Clock = disk.CrashCloneWith(vfs.Choose(bits)), nil
			again, err := Open(c)
			if err != nil {
				t.Fatal(err)
			}
			cuts++
			g := again.Group(1)
			if d := g.Damage(); bad == "" && (d != nil || g.LastIndex() < next-1) {
				bad = fmt.Sprintf("power cut %b of %d undecided: entries up to %d were acknowledged, the log has them up to %d, damage %+v",
					bits, n, next-1, g.LastIndex(), d)
			}
			again.Close()
		}
	}
	for i := uint64(2); l.Stats().Carried == 0 && i < 100; i++ {
		if l.carryDue(l.pressure()) {
			disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
				if op&vfs.OpChanges != 0 {
					check()
				}
			})
		}
		l.Append(Write{Group: 2, Entries: entries(i, i, 1, 12_000), Sync: true})
		l.Checkpoint(2, Checkpoint{Index: i, Term: 1}, nil)
		l.Append(Write{Group: 1, Entries: entries(next, next, 1, 2500), Sync: true})
		l.Step()
		disk.SetHook(nil)
		next++
	}
	if l.Stats().Carried == 0 || cuts == 0 {
		t.Fatalf("the group was not carried forward, %d power cuts", cuts)
	}
	if bad != "" {
		t.Error(bad)
	}
}
