package wal

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// spot is a byte of a log file.
type spot struct {
	file string
	off  int64
}

// damagesOf returns sets of bytes to change: the frame of each block, alone and with the next
// block's, and each body other than an entry's, or else the block's last.
func damagesOf(t *testing.T, img image, dir string) (all [][]spot) {
	var frame, body spot
	if err := Scan(img.disk(t, dir), dir, func(r Record) error {
		file := filepath.Base(r.File)
		if next := (spot{file, r.Block}); next != frame {
			if all = append(all, []spot{next}); frame.file != "" {
				all = append(all, []spot{frame, next})
			}
			frame = next
		}
		if r.Bytes == 0 || r.Kind == KindPlaced {
			return nil
		}
		if block := (spot{file, r.Block}); r.Kind != KindEntry && r.Kind != KindFullEntry || block != body {
			all, body = append(all, []spot{{file, r.Offset}}), block
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

// Small limits split writes and copies over blocks and files. Whichever block is corrupt, each
// group is as it was written or has Damage, or Open refuses.
func TestDamageToEveryBlockIsNoticed(t *testing.T) {
	long.TestOrRace(t)
	var refused, quarantined, unharmed int
	// With the seed 14, some losses leave no gap in a group's numbers.
	for seed := range testenv.Seeds(14, 2).All() {
		img, m := settledLogWith(t, seed, seed%2 == 0, func(m *model, o *Options) {
			if m.uneven, o.Limits = true, anyLimits(m.rng); seed%2 == 0 {
				o.Limits.SmallCarry = 1 // so that a checkpoint may be a group's only record
			}
			for len(m.groups) < 12 {
				m.groups = append(m.groups, &modelGroup{states: []groupState{{}}})
			}
		})
		o := simOptions(img.disk(t, "/data/wal"))
		if seed%3 == 0 { // a start copies entries from extents, and the next one lists all groups
			o.Limits = anyLimits(m.rng)
			for range 2 {
				if err := mustOpen(t, o).Close(); err != nil {
					t.Fatal(err)
				}
			}
			img = takeImage(t, o.FS.(*vfs.Mem), o.Dir)
		}
		for _, spots := range damagesOf(t, img, o.Dir) {
			bad := maps.Clone(img)
			for _, s := range spots {
				bad[s.file] = slices.Clone(bad[s.file])
				bad[s.file][s.off] ^= 1
			}
			t.Run(fmt.Sprintf("seed %d %v", seed, spots), func(t *testing.T) {
				switch n := openDamaged(t, bad, m, true); {
				case n < 0:
					refused++
				case n > 0:
					quarantined++
				default:
					unharmed++
				}
			})
		}
	}
	t.Logf("%d refused, %d with groups quarantined, %d unharmed", refused, quarantined, unharmed)
	if quarantined == 0 || unharmed == 0 {
		t.Error("the damage is not of all sorts")
	}
}
