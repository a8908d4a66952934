package partition

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/wal"
)

// All records of a busy partition are deleted while the write-ahead log still uses their file, and
// nothing is written after that. The space must be given back, and the records must not stay on the
// disk.
func TestDeletedRecordsOfABusyPartitionLeaveTheDisk(t *testing.T) {
	s := newSolo(t, 1, 100, wal.Limits{})
	s.write(1, 1, makeBatch(t, batchSpec{records: 3}), makeBatch(t, batchSpec{records: 3}))
	s.work()
	s.commit(3)
	s.flush()
	s.write(3, 1, command{kind: commandLogStart, arg: s.now().end(3)}.encode(1))
	s.work()
	s.commit(4)
	s.flush()
	for range 10 {
		s.clk.Advance(time.Minute)
		s.work()
	}
	dir := s.p.current().Dir()
	names, err := s.disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if info, err := s.disk.Stat(filepath.Join(dir, name)); strings.HasSuffix(name, ".log") && (err != nil || info.Size > 0) {
			t.Errorf("%s still has %d bytes ten minutes later (%v)", name, info.Size, err)
		}
	}
	s.close()
}
