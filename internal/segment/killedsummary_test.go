package segment

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A process is killed before it syncs a summary. The next one must make that summary durable before
// the recovery point leaves the file: among gaps nothing else shows that the file was emptied.
func TestTheSummaryOfAKilledFlushOutlivesAPowerCut(t *testing.T) {
	for ops, dead := 0, true; dead; ops++ {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: small}
		l := o.open()
		fill(t, l, 2, 1)
		sealActive(t, l)
		base := l.EndOffset()
		fill(t, l, 2, 1)
		end := flush(t, l)
		if err := l.AllowHoles(end, 0); err != nil {
			t.Fatal(err)
		}
		dead = killAfter(mem, ops, func() { sealActive(t, l) })
		l = o.reopen(mem, end)
		err := l.CutTail(end)
		flush(t, l)
		mem.CrashWith(vfs.LoseUnsynced())
		if err = errors.Join(err, vfs.WriteFileAtomic(mem, l.file(fileName(base, logExt)), nil)); err != nil {
			t.Fatal(err)
		}
		l = o.reopen(mem, end)
		if lost := joinLost(append(scrub(t, l).Lost, l.Lost()...)); len(lost) != 1 || lost[0].From != base || lost[0].To != end {
			t.Errorf("killed after %d operations: lost %+v, not [%d, %d)", ops, lost, base, end)
		}
		closeLog(t, l)
	}
}

// A file with gaps has lost its end, and the next file is lost. A start begins a new segment at the
// checkpoint, and is killed. Only the old summary, which reaches beyond that segment's base, still
// shows the loss.
func TestAKilledStartDoesNotHideTheLostEndOfAFile(t *testing.T) {
	for ops, dead := 0, true; dead; ops++ {
		o, mem := inMemory(t)
		l := o.open()
		err := l.AllowHoles(100, 0)
		left := fill(t, l, 1, 1)
		from := l.EndOffset()
		fill(t, l, 1, 1)
		checkpoint := flush(t, l)
		fill(t, l, 1, 1)
		sealActive(t, l)
		closeLog(t, l)
		err = errors.Join(err, mem.Remove(l.segs[1].log.Path()), vfs.WriteFileAtomic(mem, l.segs[0].log.Path(), left))
		if err != nil {
			t.Fatal(err)
		}
		start := func() {
			l = o.reopen(mem, checkpoint)
			if err := l.CutTail(checkpoint); err != nil {
				t.Fatal(err)
			}
			flush(t, l)
		}
		dead = killAfter(mem, ops, start)
		for range 2 {
			if report, err := VerifyDir(mem, o.dir, 0, checkpoint); err != nil || report.Sound() {
				t.Errorf("killed after %d operations: verify finds nothing: %v", ops, err)
			}
			start()
			if lost := l.Lost(); len(lost) != 1 || lost[0].From != from || lost[0].To != checkpoint {
				t.Errorf("killed after %d operations: lost %+v, not [%d, %d)", ops, lost, from, checkpoint)
			}
			closeLog(t, l)
		}
	}
}

// The last file is lost, and a changed offset lets the file before it reach the checkpoint.
func TestVerifyFindsALostLastFileBehindARaisedOffset(t *testing.T) {
	o, mem := inMemory(t)
	l := o.open()
	err := errors.Join(l.AllowHoles(100, 0), l.Append(batchAt(t, 0, 1, 1, 80, record.None)))
	sealActive(t, l)
	err = errors.Join(err, l.Append(batchAt(t, 1, 1, 1, 80, record.None)), l.Close())
	if err = errors.Join(err, mem.Remove(l.segs[1].log.Path()), mem.FlipBit(l.segs[0].log.Path(), 7, 0)); err != nil {
		t.Fatal(err)
	}
	if report, err := VerifyDir(mem, o.dir, 0, 2); err != nil || report.Sound() {
		t.Errorf("verify finds nothing: %v", err)
	}
}
