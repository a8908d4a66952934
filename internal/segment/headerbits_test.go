package segment

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// flipCase describes an active segment, and the stop before one of its bits changes.
type flipCase struct {
	gaps, summed, killed, indexed bool
	tail                          bool // the last two batches are flushed, but behind the checkpoint
}

// One bit of one batch header changes while the node is stopped. No batch is served at a wrong
// offset, none vanishes without a report, and the other batches stay. The usual run changes the
// lowest bytes of the offset, the length and the last offset delta. The long run changes each bit
// of the offset and the length, and one of every other byte.
func TestOneChangedHeaderBitCostsAtMostItsBatch(t *testing.T) {
	long.OneThread(t)
	for i := range 32 {
		c := flipCase{gaps: i&1 != 0, summed: i&2 != 0, killed: i&4 != 0, tail: i&8 != 0, indexed: i&16 != 0}
		offsets := []int64{0, 2, 4, 6, 8}
		if c.gaps {
			offsets = []int64{0, 4, 9, 16, 18}
		}
		var batches [][]byte
		for i, at := range offsets {
			batches = append(batches, batchAt(t, at, 1, 2, 10+i, record.None))
		}
		kept := batches
		if c.tail {
			kept = batches[:3]
		}
		checkpoint := offsets[len(kept)-1] + 2
		o, mem, file := c.write(t, batches)
		for changed := range batches {
			pos := len(slices.Concat(batches[:changed]...))
			for bit := range 8 * record.BatchOverhead {
				at := bit / 8
				if long.Or(at != 7 && at != 11 && at != 26, at > 11 && at != 26 && bit%8 != at%8) {
					continue
				}
				name := fmt.Sprintf("%+v, batch %d, byte %d, bit %d", c, changed, at, bit%8)
				disk := mem.CrashCloneWith(vfs.KeepUnsynced())
				if err := disk.FlipBit(file, int64(pos+at), uint(bit%8)); err != nil {
					t.Fatal(err)
				}
				l := o.reopen(disk, checkpoint)
				if err := l.CutTail(checkpoint); err != nil || l.EndOffset() != checkpoint {
					t.Fatalf("%s: the log ends at %d: %v", name, l.EndOffset(), err)
				}
				// A changed offset may pass for a gap. Only the scrubber finds it, by the sum.
				// Without a sum the batch may be served there, or cut behind the checkpoint.
				cut := at < 8 && offsets[changed]^1<<(8*(7-at)+bit%8) >= checkpoint
				moved := c.gaps && at < 8 && (changed < len(kept) || !cut)
				blind := moved && !c.summed
				_, early := servedOf(l, kept)
				lost := slices.Concat(l.Lost(), scrub(t, l).Lost)
				served, wrong := servedOf(l, kept)
				if early && !moved || wrong && !blind {
					t.Errorf("%s: a wrong batch is served; after the scrubber: %v", name, wrong)
				}
				for i, offset := range offsets[:len(kept)] {
					reported := slices.ContainsFunc(lost, func(x Lost) bool { return x.From <= offset && offset+1 < x.To })
					excused := blind && (wrong || len(lost) > 0 || c.tail && cut && i == changed)
					if !served[i] && blind && !excused { // the reader must get the report
						_, _, err := l.ReadNext(offset, checkpoint, 1, false, nil)
						excused = damageOf(err) != nil
					}
					if !served[i] && !reported && !excused {
						t.Errorf("%s: batch %d has vanished; lost %+v", name, i, lost)
					}
					if (!served[i] || reported) && i != changed && !blind {
						t.Errorf("%s: batch %d is lost too: %+v", name, i, lost)
					}
				}
				closeLog(t, l)
			}
		}
	}
}

// write returns a disk that holds the flushed batches in one segment, and that segment's file.
func (c flipCase) write(t *testing.T, batches [][]byte) (opener, *vfs.Mem, string) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/t-0", cfg: Config{SegmentAge: math.MaxInt64, IndexIntervalBytes: 4096}}
	if c.indexed {
		o.cfg.IndexIntervalBytes = 150
	}
	l := o.open()
	if c.gaps {
		if err := l.AllowHoles(60, 0); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Append(slices.Concat(batches...)); err != nil {
		t.Fatal(err)
	}
	if !c.summed {
		l.segs[0].indexer.bytes = 0 // as in a segment that release e197422 has begun
	}
	flush(t, l)
	if !c.killed {
		closeLog(t, l)
	}
	mem.Kill()
	return o, mem, l.file(fileName(0, logExt))
}

// servedOf reads at each offset. It reports which of the batches the log serves, and whether the
// log serves any other. Leader epochs are not compared.
func servedOf(l *Log, batches [][]byte) (served []bool, wrong bool) {
	served = make([]bool, len(batches))
	for at := range l.EndOffset() {
		b, _, err := l.ReadNext(at, l.EndOffset(), 1, false, nil)
		if err != nil || len(b) == 0 {
			continue
		}
		same := func(x []byte) bool { return bytes.Equal(x[:12], b[:12]) && bytes.Equal(x[16:], b[16:]) }
		if i := slices.IndexFunc(batches, same); i >= 0 {
			served[i] = true
		} else {
			wrong = true
		}
	}
	return served, wrong
}
