package segment

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A slow client takes the 64 MiB of an answer in 17 minutes, as the server allows. Then it stops
// reading. The kernel keeps the last part until the server breaks the connection, which takes up to
// half of extent.SentFor. Until then no new records may be written over that part: the client would
// get records of another topic.
func TestAFileIsNotReusedWhileASlowClientTakesTheLastOfIt(t *testing.T) {
	disk, clk := vfs.NewMem(1), clock.NewSim(time.UnixMilli(t0))
	files := NewFiles(disk, 100)
	files.SetReuse(func(_ string, sent time.Time) bool {
		if since := clk.Now().Sub(sent); since > extent.SentFor {
			t.Errorf("a file may be written over of which the kernel got a part 14 minutes ago: it counts as sent %v ago", since)
		}
		return false
	})
	l, err := Open(files, clk, "/t-0", Config{SegmentBytes: 200_000}, -1, 0, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, l)
	fillLarge(t, l, 20)
	flush(t, l)
	s := sendFirst(t, l)
	clk.Advance(17 * time.Minute)
	s.Release() // the kernel has all of it
	clk.Advance(extent.SentFor/2 - time.Minute)
	l.SetStartOffset(l.segs[1].base)
	if err := l.RemoveOld(); err != nil {
		t.Fatal(err)
	}
}

// The kernel still sends the tail of a segment for a process that was killed. The next start cuts
// the tail off, and appends again.
func TestAStartDoesNotChangeATailThatIsBeingSent(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		disk := vfs.NewMem(1)
		o := opener{t: t, fs: disk, dir: "/t-0", cfg: Config{SegmentBytes: 1 << 20}, start: -1}
		l := o.open()
		fillLarge(t, l, 5)
		flush(t, l)
		end, size := l.EndOffset(), l.Size()
		fillLarge(t, l, 10)
		sendFirst(t, l).Release()
		disk.Kill()
		if damaged { // Open cuts the file
			if err := disk.FlipBit("/t-0/"+fileName(0, logExt), size+100, 0); err != nil {
				t.Fatal(err)
			}
		}
		l = o.open()
		if err := l.CutTail(end); err != nil || l.EndOffset() != end {
			t.Fatalf("the log ends at %d, not at %d: %v", l.EndOffset(), end, err)
		}
		fillLarge(t, l, 10)
		if n := disk.Stats().SentSpoiled; n > 0 {
			t.Errorf("damaged %v: bytes that are being sent were changed %d times", damaged, n)
		}
		closeLog(t, l)
	}
}

// The same if the checkpoint ends where the file begins.
func TestAStartDoesNotChangeAWholeFileThatIsBeingSent(t *testing.T) {
	disk := vfs.NewMem(1)
	o := opener{t: t, fs: disk, dir: "/t-0", cfg: Config{SegmentBytes: 1 << 20}, start: -1}
	l := o.open()
	fillLarge(t, l, 15)
	sendFirst(t, l).Release()
	disk.Kill()
	l = o.open()
	defer closeLog(t, l)
	if err := l.CutTail(0); err != nil {
		t.Fatal(err)
	}
	fillLarge(t, l, 10)
	if n := disk.Stats().SentSpoiled; n > 0 {
		t.Errorf("bytes that are being sent were changed %d times", n)
	}
}
