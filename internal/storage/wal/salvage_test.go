package wal

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

func TestSalvageReturnsTheLatestEntriesAfterTheCheckpoint(t *testing.T) {
	const size = 3000
	for name, most := range map[string]allKept{"in the log": 0, "in extents": 1 << 30} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem(1)
			o := simOptions(disk)
			l := mustOpen(t, o)
			defer l.Close()
			g, err := l.Create(1, firstState(), nil)
			if err != nil {
				t.Fatal(err)
			}
			g.SetPlacer(most)

			l.Append(Write{Group: 1, Entries: entries(2, 9, 1, size), Sync: true})
			drain(l)
			l.Checkpoint(1, Checkpoint{Index: 3, Term: 1}, nil)
			l.Append(Write{Group: 1, Entries: entries(6, 7, 2, size), Sync: true})
			drain(l)

			err = Scan(disk, o.Dir, func(r Record) error {
				if r.Kind == KindEntry && r.Index == 5 {
					return disk.FlipBit(r.File, r.Offset+100, 1)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}

			found, err := Salvage(disk, o.Dir, []uint64{1})
			var got []string
			for _, e := range found[1].Entries {
				got = append(got, fmt.Sprintf("%d/%d", e.GetIndex(), e.GetTerm()))
				if intact := bytes.Equal(e.Data, payload(e.GetIndex(), e.GetTerm(), size)); intact == e.Corrupt {
					t.Errorf("entry %d: intact %v, corrupt %v", e.GetIndex(), intact, e.Corrupt)
				}
			}
			if err != nil || found[1].Checkpoint.Index != 3 || strings.Join(got, " ") != "4/1 5/1 6/2 7/2" {
				t.Errorf("checkpoint %d, entries %v: %v", found[1].Checkpoint.Index, got, err)
			}
		})
	}
}
