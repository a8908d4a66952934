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
