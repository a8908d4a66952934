package partition

import (
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
	"github.com/chronik-go/chronik/internal/wal"
)

// A later log start is applied while the files below an earlier one are being removed. No
// checkpoint has the later start yet, so its files must stay: a restart would take their absence
// for damage.
func TestOnlyFilesBelowADurableLogStartAreRemoved(t *testing.T) {
	s := newSolo(t, 1, 100, wal.Limits{})
	write := func(data []byte) (index uint64) {
		index = uint64(len(s.now().entries)) + 2
		s.write(index-1, 1, data)
		s.work()
		return index
	}
	for range 6 { // a segment each
		s.commit(write(makeBatch(t, batchSpec{value: strings.Repeat("v", 2000)})))
	}
	s.commit(write(command{kind: commandLogStart, arg: 2}.encode(1)))
	later := write(command{kind: commandLogStart, arg: 4}.encode(1))
	s.disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op == vfs.OpRemove && strings.HasSuffix(name, ".timeindex") {
			s.commit(later)
		}
	})
	s.flush()
	s.disk.SetHook(nil)
	if s.applied != later {
		t.Fatal("no file was removed")
	}
	s.close()
	s.disk.Kill()
	s.open()
	defer s.close()
	s.holds("after a kill")
}

// A client deletes records all the time, as the consumer of a queue does. So the log start has
// moved on whenever a checkpoint becomes durable. The files below the checkpoint's start must go.
func TestFilesGoWhileTheLogStartKeepsMoving(t *testing.T) {
	c, nd := deletable(t)
	before := nd.p.current().Size()
	nd.p.DeleteRecords(290, func(int64, error) {})
	c.flow()
	nd.syncCP(1)
	c.settle()
	if size := nd.p.current().Size(); size > before/2 {
		t.Errorf("%d of %d bytes are left, and a durable checkpoint needs 35 of 315 records", size, before)
	}
}
