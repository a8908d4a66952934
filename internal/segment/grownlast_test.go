package segment

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A compacted file has stray bytes at its end and a changed offset, and the empty file behind it is
// lost. The start takes the stray bytes for a torn tail, and must not believe the offset.
func TestAChangedOffsetInAGrownLastFileIsMended(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64}}
	at := func(offset int64) []byte { return batchAt(t, offset, 1, 1, 80, record.None) }
	l := o.open()
	if err := errors.Join(l.AllowHoles(6, 0), l.Append(at(0)), l.Append(at(2)), l.Append(at(5))); err != nil {
		t.Fatal(err)
	}
	sealActive(t, l)
	flush(t, l)
	closeLog(t, l)
	name := l.file(fileName(0, logExt))
	want, err := vfs.ReadFile(mem, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	for bit := range uint(4) {
		for _, lost := range []string{"", pointFile} {
			disk := mem.CrashClone(1)
			err := errors.Join(disk.Remove(l.file(fileName(6, logExt))),
				vfs.WriteFileAtomic(disk, name, slices.Concat(want, make([]byte, 100))),
				disk.FlipBit(name, int64(len(at(0)))+7, bit))
			if err == nil && lost != "" {
				err = disk.Remove(l.file(lost))
			}
			if err != nil {
				t.Fatal(err)
			}
			after := o.reopen(disk, 6)
			if err := after.CutTail(6); err != nil {
				t.Fatal(err)
			}
			damage := append(after.Lost(), scrub(t, after).Lost...)
			closeLog(t, after)
			if got, err := vfs.ReadFile(disk, name, 1<<20); !bytes.Equal(got, want) || len(damage) > 0 {
				t.Errorf("bit %d, without %q: not mended, damage %+v, %v", bit, lost, damage, err)
			}
		}
	}
}
