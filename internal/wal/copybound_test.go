package wal

import (
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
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
