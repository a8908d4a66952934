package wal

import (
	"path/filepath"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// withoutBlock opens a copy of a closed log in which the frame of one block is corrupt. It is the
// last block with a record that match accepts.
func withoutBlock(t *testing.T, o Options, match func(Record) bool) *Log {
	t.Helper()
	var hit Record
	if err := Scan(o.FS, o.Dir, func(r Record) error {
		if match(r) {
			hit = r
		}
		return nil
	}); err != nil || hit.File == "" {
		t.Fatalf("no such record: %v", err)
	}
	img := takeImage(t, o.FS.(*vfs.Mem), o.Dir)
	img[filepath.Base(hit.File)][hit.Block] ^= 1
	o.FS = img.disk(t, o.Dir)
	l := mustOpen(t, o)
	t.Cleanup(func() { l.Close() })
	return l
}

// The numbers of a group's records show no gap if the lost block had the first ones that the log
// still keeps. Group 3 has lost nothing, which the index of its file shows.
func TestTheLossOfAGroupsOldestRecordsIsNoticed(t *testing.T) {
	twenty := Checkpoint{Index: 20, Term: 2, ConfState: firstState().ConfState}
	for name, c := range map[string]struct {
		lost  Write
		later func(l *Log)
	}{
		"entries above a later checkpoint": {
			Write{Entries: entries(11, 25, 2, 100)},
			func(l *Log) { l.Checkpoint(1, twenty, nil) },
		},
		"a vote before a snapshot": {
			Write{HardState: newHardState(3, 2, 1)},
			func(l *Log) { l.Append(Write{Group: 1, Install: &twenty, Sync: true}) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := simOptions(vfs.NewMem(1))
			o.Limits.SmallCarry = 1
			l := mustOpen(t, o)
			for id := uint64(1); id <= 3; id++ {
				if _, err := l.Create(id, firstState(), nil); err != nil {
					t.Fatal(err)
				}
				l.Append(Write{Group: id, Entries: entries(2, 10, 1, 100), Sync: true})
			}
			drain(l)
			oldest := l.wr.end.seq()
			fillUntil := func(done func() bool) {
				for !done() {
					i := l.Group(2).LastIndex() + 1
					l.Append(Write{Group: 2, Entries: entries(i, i, 1, 100), Sync: true})
					l.Checkpoint(2, Checkpoint{Index: i, Term: 1}, nil)
					drain(l)
				}
			}
			fillUntil(func() bool { return l.wr.end.seq() > oldest })
			c.lost.Group, c.lost.Sync = 1, true
			l.Append(c.lost)
			block := l.wr.end
			drain(l)
			c.later(l)
			l.Checkpoint(3, Checkpoint{Index: 10, Term: 1}, nil)
			fillUntil(func() bool { return l.wr.firstDurable > oldest })
			last, hs := l.Group(1).LastIndex(), l.Group(1).HardState()
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}

			l = withoutBlock(t, o, func(r Record) bool { return r.File == fileName(o.Dir, block.seq()) && r.Block == block.off() })
			if g := l.Group(1); g.Damage() == nil {
				t.Errorf("no damage: entries up to %d and %+v; acknowledged were %d and %+v", g.LastIndex(), g.HardState(), last, hs)
			}
			if d := l.Group(3).Damage(); d != nil {
				t.Errorf("a group without a record in the block: %+v", d)
			}
		})
	}
}

// A start copies a busy group's entries into the log. If the last of them fills its block, the
// record that ends the copy is alone in the next one. It must not undo the loss of that block.
func TestTheLossOfACopysLastEntriesIsNoticed(t *testing.T) {
	for last := uint64(3); last < 20; last++ { // one of the copies ends with its file
		o := simOptions(vfs.NewMem(1))
		o.Limits.BlockBytes = 4 << 10
		l := mustOpen(t, o)
		g, err := l.Create(1, firstState(), nil)
		if err != nil {
			t.Fatal(err)
		}
		g.SetPlacer(allKept(1 << 30))
		l.Append(Write{Group: 1, Entries: entries(2, last, 1, 7000), Sync: true})
		for range 2 { // the second start writes an index behind the copy
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			l = mustOpen(t, o)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		l = withoutBlock(t, o, func(r Record) bool { return r.Kind == KindFullEntry })
		if g := l.Group(1); g.Damage() == nil {
			t.Errorf("no damage: entries up to %d, acknowledged were %d", g.LastIndex(), last)
		}
	}
}

// The index of the oldest file lists a removed group. If the group's numbers began again, the loss
// of as many records as it had before would leave no gap behind that index.
func TestTheLossOfARecreatedGroupsFirstRecordsIsNoticed(t *testing.T) {
	for _, restart := range []bool{false, true} {
		o := simOptions(vfs.NewMem(1))
		l := mustOpen(t, o)
		create := func(id, last uint64) {
			if _, err := l.Create(id, firstState(), nil); err != nil {
				t.Fatal(err)
			}
			l.Append(Write{Group: id, Entries: entries(2, last, 1, 100), Sync: true})
		}
		fillUntil := func(done func() bool) {
			for drain(l); !done(); drain(l) {
				i := l.Group(2).LastIndex() + 1
				l.Append(Write{Group: 2, Entries: entries(i, i, 1, 100), Sync: true})
				l.Checkpoint(2, Checkpoint{Index: i, Term: 1}, nil)
			}
		}
		create(1, 2)
		l.Remove(1, nil)
		create(2, 2)
		fillUntil(func() bool { return !l.Removed(1) })
		if restart {
			o.MaxBytes *= 2 // so that the oldest file stays
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			l = mustOpen(t, o)
		}
		create(1, 3)
		drain(l)
		file := l.wr.end.seq()
		l.Checkpoint(1, Checkpoint{Index: 2, Term: 1}, nil)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		o.MaxBytes *= 2
		if err := mustOpen(t, o).Close(); err != nil { // writes an index behind the block
			t.Fatal(err)
		}
		l = withoutBlock(t, o, func(r Record) bool { return r.Kind == KindCreate && r.File == fileName(o.Dir, file) })
		if g := l.Group(1); g.Damage() == nil {
			t.Errorf("restart %v: no damage: entries up to %d, acknowledged were 3", restart, g.LastIndex())
		}
	}
}
