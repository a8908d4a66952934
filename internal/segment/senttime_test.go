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
	span := s.log.Span(0, s.size, l.clk.Now, func(vfs.File) bool { return true })
	span.Release()
	if sent := s.log.Old().Sent; sent == sent.Round(0) { // Round removes the monotonic reading
		t.Errorf("%v has no monotonic reading, so that the time since then is that of the wall clock", sent)
	}
}
