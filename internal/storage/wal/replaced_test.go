package wal

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A new leader replaces entries that are written in the same group commit. The state machine
// applies the new entry, and truncates the file with the old ones, as release e197422 did. Then the
// process ends, or the power fails, before another block states that the group commit was durable.
// The group commit must not be lost, for any group: it was synced and acknowledged.
func TestAReplacedTailMayBeCut(t *testing.T) {
	for name, end := range map[string]func(*vfs.Mem){
		"power cut": func(d *vfs.Mem) { d.CrashWith(vfs.LoseUnsynced()) },
		"kill -9":   func(d *vfs.Mem) { d.Kill() },
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem(1)
			l, g := busyLog(t, disk, 100_000)
			if _, err := l.Create(2, firstState(), nil); err != nil {
				t.Fatal(err)
			}
			l.Append(Write{Group: 1, Entries: entries(2, 5, 1, 1000), Sync: true})
			drain(l)
			at, placed := placedAt(g, 5)
			if !placed {
				t.Fatal("no extent")
			}
			if err := disk.Link(at.File.Name(), "/data/segment"); err != nil {
				t.Fatal(err)
			}
			acknowledged := 0
			l.Append(Write{Group: 1, Entries: entries(6, 9, 1, 1000), Sync: true}) // the old leader's
			l.Append(Write{Group: 2, HardState: newHardState(7, 3, 0), Entries: entries(2, 4, 1, 100), Sync: true, Done: ok(t, &acknowledged)})
			l.Append(Write{Group: 1, HardState: newHardState(2, 0, 5), Entries: entries(6, 6, 2, 100), Sync: true, Done: ok(t, &acknowledged)})
			l.Step()
			if acknowledged != 2 {
				t.Fatal("not acknowledged")
			}
			// Entry 6 of term 2 is committed and applied. Nothing is written to the log for that.
			f, err := disk.OpenReadWrite("/data/segment")
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(f.Truncate(4000), f.Sync(), f.Close()); err != nil {
				t.Fatal(err)
			}
			end(disk)
			l, g = busyLog(t, disk, 100_000)
			defer l.Close()
			if term, _ := g.Term(6); g.LastIndex() != 6 || term != 2 || g.HardState().GetTerm() != 2 {
				t.Errorf("group 1 has lost what was acknowledged: it ends at %d, hard state %+v", g.LastIndex(), g.HardState())
			}
			if g := l.Group(2); g.LastIndex() != 4 || g.HardState().GetVote() != 3 {
				t.Errorf("another group has lost what was acknowledged: it ends at %d, hard state %+v", g.LastIndex(), g.HardState())
			}
		})
	}
}
