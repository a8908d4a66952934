package partition

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// Each pass meets the same error. It must not hide the damage in later files for ever.
func TestTheScrubberReadsOnBehindAFileThatDoesNotOpen(t *testing.T) {
	const damaged = 12
	for _, ext := range []string{".log", ".timeindex"} {
		nd, _ := withYoungRecords(t, 0, 25)
		name, at := nd.position(damaged)
		nd.down(1, true)
		nd.open()
		nd.flip(name, at+90, 1)
		nd.fs.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: fmt.Sprintf("%020d%s", 0, ext), Count: -1})
		s := nd.p.Scrub()
		out, err := s.Step(64 << 10)
		for !out.Done && err == nil {
			out, err = s.Step(64 << 10)
		}
		if d := nd.p.Damage(); len(d) != 1 || d[0].From != damaged || !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: the pass finds %v, and ends with %v", ext, d, err)
		}
	}
}
