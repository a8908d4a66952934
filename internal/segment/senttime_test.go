package segment

import (
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The file of a deleted segment is written over once SentFor has passed since a part of it was
// sent, because the kernel may still be sending it. The wall clock may jump by more than that: the
// machine was suspended, or its clock is set. So only the monotonic clock can tell.
func TestAJumpOfTheWallClockDoesNotFreeAFileThatIsBeingSent(t *testing.T) {
	l, err := Open(NewFiles(vfs.NewMem(1), 64), clock.System{}, "/log", small, 0, 0, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, l)
	fill(t, l, 10, 1)
	s := l.segs[0]
	f, err := s.log.acquire(false)
	if err != nil {
		t.Fatal(err)
	}
	l.files.spans.Add(1)
	span := Span{File: f, Size: s.size, slot: &s.log, now: l.clk.Now}
	span.Release()
	if sent := s.old().Sent; sent == sent.Round(0) { // Round removes the monotonic reading
		t.Errorf("%v has no monotonic reading, so that the time since then is that of the wall clock", sent)
	}
}
