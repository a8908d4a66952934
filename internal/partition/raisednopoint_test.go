package partition

import (
	"encoding/binary"
	"errors"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A start without a recovery point reads a compacted file in which one offset is raised. The file's
// sum gives the original, so an only replica needs neither a backup nor another start.
func TestARaisedOffsetThatAStartReadsIsMended(t *testing.T) {
	for _, by := range []uint64{1, 4, 16, 1 << 20} {
		f := newCompactedFiles(t, 0)
		b := f.nd.backUp(f.names[1])
		offset := b[batchStart(b, len(b)/2):]
		binary.BigEndian.PutUint64(offset, binary.BigEndian.Uint64(offset)+by)
		f.restartWith(func(disk vfs.FS) error {
			return errors.Join(vfs.WriteFileAtomic(disk, f.names[1], b), disk.Remove(path.Join(path.Dir(f.names[1]), "recovery-point")))
		})
		f.nd.scrub()
		for range 5 {
			f.advance(time.Minute)
		}
		f.wantAll()
	}
}
