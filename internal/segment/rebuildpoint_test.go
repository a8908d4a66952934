package segment

import (
	"errors"
	"math"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The last segment is rebuilt from a replica that has compacted it, so that batches move to other
// places in the file. Then the power fails. The recovery point on the disk may be from before the
// repair, because recovery points are not synced. A restart must not report damage.
func TestARecoveryPointFromBeforeARepair(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 20, SegmentAge: math.MaxInt64}, start: 0}
	l := o.open()
	defer closeLog(t, l)
	write := func(from, to int64) {
		for at := from; at < to; at++ {
			if err := l.Append(batchAt(t, at, 1, 1, 80, record.None)); err != nil {
				t.Fatal(err)
			}
		}
		flush(t, l)
	}
	write(0, 10)
	if err := l.point.Sync(); err != nil { // the kernel writes it back now and then
		t.Fatal(err)
	}
	write(10, 20)
	if err := l.AllowHoles(10, 0); err != nil {
		t.Fatal(err)
	}
	r, err := l.Rebuild(5, 6)
	if err != nil {
		t.Fatal(err)
	}
	r.AllowHoles(10, 0)
	for at := int64(0); at < 20; at++ {
		if at == 5 {
			continue // the damaged batch: the other replica has removed it
		}
		if err := r.Append(batchAt(t, at, 1, 1, 80, record.None)); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.Commit(); err != nil {
		t.Fatal(err)
	}
	end := flush(t, l)
	for seed := range uint64(20) {
		after, err := Open(NewFiles(mem.CrashClone(seed), 64), clock.System{}, o.dir, o.cfg, 0, end, quiet)
		if err != nil {
			t.Fatal(err)
		}
		if lost := after.Lost(); len(lost) > 0 {
			t.Errorf("seed %d: %+v", seed, lost)
		}
		closeLog(t, after)
	}
}

// Among gaps only its summary shows that a rebuilt file has lost its end. That must not wait for
// the next flush.
func TestARebuiltFileGetsItsSummaryAtOnce(t *testing.T) {
	g := &gapped{t: t, disk: vfs.NewMem(1)}
	g.open(0)
	g.must(g.AllowHoles(4, 0))
	first, last := batchAt(t, 0, 1, 1, 100, record.None), batchAt(t, 3, 1, 1, 100, record.None)
	g.must(errors.Join(g.Append(first), g.Append(last)))
	flush(t, g.Log)
	r, err := g.Rebuild(0, 4)
	g.must(err)
	g.must(errors.Join(r.Append(first), r.Append(last), r.Commit()))
	g.disk.Kill()
	truncate(t, g.disk, g.file(fileName(0, logExt)), int64(len(first)))
	g.open(4)
	defer closeLog(t, g.Log)
	if len(g.Lost()) == 0 {
		t.Error("the loss is taken for a gap")
	}
}
