package segment

import (
	"bytes"
	"math"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// inMemory returns an opener of a log on a simulated disk.
func inMemory(t *testing.T) (o opener, disk *vfs.Mem) {
	t.Helper()
	disk = vfs.NewMem(1)
	if err := vfs.MkdirAllSync(disk, "/data"); err != nil {
		t.Fatal(err)
	}
	return opener{t: t, fs: disk, dir: "/data/t-0", cfg: small, start: -1}, disk
}

// All records are deleted because the disk is full. Their files must go, although there is no space
// to begin another segment.
func TestDeletedRecordsLeaveAFullDisk(t *testing.T) {
	o, disk := inMemory(t)
	l := o.open()
	defer closeLog(t, l)
	fill(t, l, 200, 1)
	flush(t, l)
	before, most := disk.Used(), int64(l.config().SegmentBytes)
	disk.SetCapacity(before)
	l.SetStartOffset(l.EndOffset())
	for range 2 {
		if err := l.RemoveOld(); err != nil && !DiskFull(err) {
			t.Fatal(err)
		}
	}
	if used := disk.Used(); used > before/2 || l.Size() > most {
		t.Errorf("%d of %d bytes are still used, %d by batches", used, before, l.Size())
	}
}

// The disk was full when a replica fetched batches, and took a part of them. Then compaction
// removed them on the other replica, so that this one goes on behind them. After a restart they
// must not be there either.
func TestWhatAFullDiskHasTakenDoesNotComeBack(t *testing.T) {
	for part := range 4 {
		o, disk := inMemory(t)
		bad := &faulty{FS: disk}
		o.fs = bad
		l := o.open()
		all := fill(t, l, 5, 1)
		flush(t, l)
		end := l.EndOffset()
		if err := l.AllowHoles(end+100, 0); err != nil {
			t.Fatal(err)
		}
		var late []byte
		for i := range 1 + int64(part) {
			late = append(late, batchAt(t, end+i, 1, 1, 200, record.None)...)
		}
		bad.write = syscall.ENOSPC // writes a half
		if err := l.AppendDoubtful(late); !DiskFull(err) {
			t.Fatal(err)
		}
		bad.write = nil
		if err := l.Advance(end + 50); err != nil {
			t.Fatal(err)
		}
		flush(t, l)
		disk.Crash(uint64(part))
		l = o.open()
		b, next, err := l.ReadNext(end, math.MaxInt64, 1<<20, false, nil)
		if err != nil || len(b) > 0 {
			t.Errorf("%d batches: %d bytes at %d, %v", part+1, len(b), end, err)
		}
		if got := readAll(t, l, 0, end, 1<<20); !bytes.Equal(got, all) || next < end {
			t.Errorf("%d batches: %d other bytes before", part+1, len(got))
		}
		closeLog(t, l)
	}
}

// The only copy of a partition has a damaged segment, whose time index can't be made again. Its
// records must expire all the same, and those behind it.
func TestADamagedSegmentExpires(t *testing.T) {
	o, disk := inMemory(t)
	disk.SetNow(func() time.Time { return time.UnixMilli(t0) })
	l := o.open()
	fill(t, l, 200, 1)
	end := flush(t, l)
	closeLog(t, l)
	for _, ext := range []string{indexExt, timeExt} {
		if err := disk.Remove(o.dir + "/" + fileName(0, ext)); err != nil {
			t.Fatal(err)
		}
	}
	overwrite(t, disk, o.dir+"/"+fileName(0, logExt), 500, bytes.Repeat([]byte{0xa5}, 200))
	l = o.open()
	defer closeLog(t, l)
	l.segs[0].exactTimes = false // as if a leader of an older release had accepted its batches
	l.times.uncheckedBelow.Store(l.segs[1].base)
	day := 24 * time.Hour
	for _, x := range []struct {
		after time.Duration
		want  int64
	}{{day / 2, 0}, {2 * day, end}} {
		if got, _ := l.RetentionStart(time.UnixMilli(t0).Add(x.after), Config{RetentionAge: day, RetentionBytes: -1}); got != x.want {
			t.Errorf("after %v the log may start at %d, want %d", x.after, got, x.want)
		}
	}
}

// The disk is full, and a segment's index is missing. Consumers must be able to read all the same.
func TestReadsNeedNoSpace(t *testing.T) {
	o, disk := inMemory(t)
	l := o.open()
	all := fill(t, l, 200, 1)
	end := flush(t, l)
	closeLog(t, l)
	if err := disk.Remove(o.dir + "/" + fileName(0, indexExt)); err != nil {
		t.Fatal(err)
	}
	l = o.open()
	defer closeLog(t, l)
	disk.SetCapacity(disk.Used())
	from := int64(17)
	got := readAll(t, l, from, end, 1<<20)
	if !bytes.HasSuffix(all, got) || len(got) < len(all)/2 {
		t.Errorf("%d of %d bytes", len(got), len(all))
	}
	if off, _, _, err := l.OffsetForTimestamp(t0+200, math.MaxInt64); err != nil || off < 0 {
		t.Errorf("a lookup by time: %d, %v", off, err)
	}
}

// The write-ahead log has written committed batches to an extent, and then another program fills
// the disk. The log takes the batches, which need no space, and waits with their index.
func TestBatchesInAnExtentNeedNoSpace(t *testing.T) {
	d := newFilled(t, 0, 2*spillEntries)
	want := bytes.Join(d.batches, nil)
	d.commit(1)
	d.disk.SetCapacity(d.disk.Used())
	d.commit(2*spillEntries - 1)
	d.holds(want)
	d.disk.SetCapacity(0)
	flush(t, d.l)
	closeLog(t, d.l)
	d.disk.Crash(1)
	d.open()
	d.holds(want)
	closeLog(t, d.l)
}
