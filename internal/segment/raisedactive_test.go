package segment

import (
	"encoding/binary"
	"errors"
	"math"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A replica that has caught up may have gaps in its active file. Without a recovery point, an
// offset that was raised to the checkpoint must not pass for the end of a sound log.
func TestARaisedOffsetInAnActiveFileWithoutARecoveryPoint(t *testing.T) {
	t.Run("last", func(t *testing.T) { raiseToTheCheckpoint(t, false) })
	t.Run("unflushed file behind", func(t *testing.T) { raiseToTheCheckpoint(t, true) })
}

func raiseToTheCheckpoint(t *testing.T, followed bool) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentAge: math.MaxInt64}}
	l := &txnLog{Log: o.open(), t: t}
	for range 3 {
		l.abort(600)
	}
	flush(t, l.Log)
	end, name := l.EndOffset(), l.file(fileName(0, logExt))
	err := l.setCleanPoint(CleanPoint{Holes: end, DeleteAt: -1})
	closeLog(t, l.Log)
	if followed {
		err = errors.Join(err, vfs.WriteFileAtomic(mem, l.file(fileName(end+5, logExt)), nil))
	}
	b, _ := vfs.ReadFile(mem, name, 1<<20)
	first, _ := record.ParseHeader(b)
	binary.BigEndian.PutUint64(b[first.Size():], uint64(end-1))
	if err := errors.Join(err, vfs.WriteFileAtomic(mem, name, b), mem.Remove(l.file(pointFile))); err != nil {
		t.Fatal(err)
	}
	if l.Log, err = Open(l.files, l.clk, l.dir, o.cfg, 0, end, l.logger); err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, l.Log)
	if now, _ := vfs.ReadFile(mem, name, 1<<20); len(now) != len(b) || len(l.Lost()) == 0 || l.EndOffset() != end {
		t.Errorf("%d of %d bytes, end %d of %d, lost: %+v", len(now), len(b), l.EndOffset(), end, l.Lost())
	}
}
