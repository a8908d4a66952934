package wal

import (
	"testing"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A restart reads all live entries of a busy group into memory, and copies them into the log. So a
// busy group must be asked for a checkpoint, like any other group, when its live entries exceed the
// size limit of the log.
func TestABusyGroupIsAskedForACheckpointWhenItsLiveEntriesExceedTheLog(t *testing.T) {
	for name, most := range map[string]allKept{"in the log": 0, "in extents": 1 << 30} {
		t.Run(name, func(t *testing.T) {
			o := simOptions(vfs.NewMem(1))
			asked := 0
			o.OnPinned = func(uint64, uint64) { asked++ }
			l := mustOpen(t, o)
			defer l.Close()
			g, err := l.Create(1, firstState(), nil)
			if err != nil {
				t.Fatal(err)
			}
			g.SetPlacer(most)
			for i := uint64(2); i < 202; i += 10 {
				l.Append(Write{Group: 1, Entries: entries(i, i+9, 1, 20_000), Sync: true})
				drain(l)
			}
			if live := g.liveBytes(1 << 40); asked == 0 {
				t.Errorf("%d KiB of entries are live, the log may have %d KiB, and nobody was asked for a checkpoint", live>>10, o.MaxBytes>>10)
			}
		})
	}
}

// No group alone writes enough to be asked for a checkpoint, and the log's own files hardly grow.
func TestManyGroupsWithExtentsLeaveAStartLittleToCopy(t *testing.T) {
	disk := vfs.NewMem(1)
	o := simOptions(disk)
	o.ExtentBytes, o.FileBytes, o.MaxBytes = 32<<10, 256<<10, 1<<20
	var asked []uint64
	o.OnPinned = func(group, _ uint64) { asked = append(asked, group) }
	l := mustOpen(t, o)
	for id := uint64(1); id <= 40; id++ {
		g, err := l.Create(id, firstState(), nil)
		if err != nil {
			t.Fatal(err)
		}
		g.SetPlacer(allKept(1 << 30))
	}
	for i := uint64(2); i < 32; i++ {
		for _, id := range l.Groups() {
			l.Append(Write{Group: id, Entries: entries(i, i, 1, 8<<10), Sync: true})
		}
		drain(l)
		for _, id := range asked {
			l.Checkpoint(id, Checkpoint{Index: i, Term: 1}, nil)
		}
		asked = nil
		drain(l)
		o.Clock.(*clock.Sim).Advance(2 * rateWindow)
	}
	if !placing(l.Group(1)) {
		t.Fatal("the groups have no extents")
	}
	disk.Kill()
	disk.SetCapacity(disk.Used() + 3*o.MaxBytes + beginBytes)
	mustOpen(t, o).Close()
}
