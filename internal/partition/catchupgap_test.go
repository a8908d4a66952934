package partition

import (
	"bytes"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/wal"
)

// A follower lacks four batches. The leader's log was compacted, and has only the last of them,
// which the follower fetches (catchup.Stager). The node stops before the snapshot is installed.
// Then another node leads, which still has the entries, so that the follower gets all four from the
// Raft log.
func TestRecordsAfterAnInterruptedCatchUpCanBeRead(t *testing.T) {
	s := newSolo(t, 1, 100, wal.Limits{})
	s.write(1, 1, makeBatch(t, batchSpec{records: 3}), makeBatch(t, batchSpec{records: 3}))
	s.work()
	s.commit(3)
	s.flush()

	var lacks [][]byte
	for range 4 {
		lacks = append(lacks, makeBatch(t, batchSpec{records: 3}))
	}
	g := s.p.store.Acquire()
	last, at := bytes.Clone(lacks[3]), g.EndOffset()+9
	record.SetOffset(last, at, 1)
	err := g.AllowHoles(at+3, 0)
	if err == nil {
		err = g.Advance(at) // a chunk without batches
	}
	if err == nil {
		err = g.AppendDoubtful(last)
	}
	if err == nil {
		_, err = g.Flush()
	}
	s.p.store.Release()
	if err != nil {
		t.Fatal(err)
	}
	s.close()
	s.disk.Kill()

	s.open()
	s.write(3, 1, lacks...)
	s.work()
	s.commit(7)
	s.flush()
	s.holds("after a restart")
}
