package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/integrity"
)

// recut gives a node other records at the offsets [from, to), in batches that begin at other
// offsets: one of first records, then some of size records. They have the leader epoch of the batch
// in front of them.
func (nd *node) recut(from, to, first, size int64) {
	t := nd.c.t
	t.Helper()
	log := nd.p.current()
	front, err := log.ReadRetained(from-1, log.EndOffset(), 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	r, err := log.Rebuild(from, to)
	for err == nil && !r.Full() {
		at := r.Next()
		var b []byte
		if b, err = log.ReadRetained(at, log.EndOffset(), 1, nil); err != nil {
			break
		}
		if from <= at && at < to {
			other := makeBatch(t, batchSpec{records: int(min(first, to-at)), value: "never committed"})
			binary.BigEndian.PutUint64(other, uint64(at))
			copy(other[12:16], front[12:]) // the leader epoch
			b, first = other, size
		}
		err = r.Append(b)
	}
	if err == nil {
		err = r.Commit()
		_, flushed := log.Flush()
		err = errors.Join(err, flushed)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Records that were never committed come in batches of their own sizes. These may reach across the
// ends of the ranges that the leader compares, and of the files.
func TestWrongRecordsInOtherBatchesAreReplaced(t *testing.T) {
	for _, x := range [][4]int64{{8, 28, 1, 4}, {8, 100, 1, 4}, {8, 200, 3, 7}, {8, 100, 92, 1}, {100, 240, 1, 4}} {
		// A verdict on a part of them may come alone, because messages about the others were lost.
		for _, part := range [][2]int64{{}, {x[0], x[0] + 8}, {x[0] + 8, x[0] + 16}, {x[1] - 8, x[1]}} {
			t.Run(fmt.Sprint(x, part), func(t *testing.T) {
				c := newCluster(t, 3, nil)
				c.elect(0, false)
				for range 60 {
					c.send(batchSpec{records: 4, value: fmt.Sprintf("%050d", 1)})
					c.flow()
				}
				c.flushAll()
				bad := c.nodes[2]
				bad.recut(x[0], x[1], x[2], x[3])
				bad.p.health.Report(integrity.Damage{From: part[0], To: part[1], Diverged: true})
				c.advance(time.Second)
				c.leader.scrub()
				c.advance(time.Second)
				c.repairAll(bad)
			})
		}
	}
}

// A batch in front of such records is damaged, so that the repair begins there. It must include the
// following files all the same.
func TestDamageInFrontOfWrongRecordsIsRepaired(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	for range 60 {
		c.send(batchSpec{records: 4, value: fmt.Sprintf("%050d", 1)})
		c.flow()
	}
	c.flushAll()
	bad := c.nodes[2]
	bad.recut(16, 200, 1, 4)
	bad.damageAt(4)
	bad.p.health.Report(integrity.Damage{From: 16, To: 200, Diverged: true})
	c.repairAll(bad)
}

// withWrongRecords returns a cluster whose last node has other batches at the offsets [8, to).
// Each of them but the first begins one offset behind a right one.
func withWrongRecords(t *testing.T, to int64) (c *cluster, bad *node) {
	c = newCluster(t, 3, nil)
	c.elect(0, false)
	for range 60 {
		c.send(batchSpec{records: 4, value: fmt.Sprintf("%050d", 1)})
		c.flow()
	}
	c.flushAll()
	c.nodes[2].recut(8, to, 1, 4)
	return c, c.nodes[2]
}

// The right batch at the log start begins in a file that is deleted only after the repair has
// begun.
func TestWrongRecordsBehindATrimAreReplaced(t *testing.T) {
	c, bad := withWrongRecords(t, 100)
	start := bad.p.current().Bases(1, 200)[0]
	c.leader.startsAt(start)
	c.leader.scrub()
	c.advance(time.Second)
	if bad.p.current().Bases(0, 200)[0] == start {
		t.Fatal("the file is deleted already: the test tests nothing")
	}
	c.flushAll()
	c.repairAll(bad)
}

// One of the wrong batches is damaged before the replicas compare them. No right batch fits into
// its place, and the replica can't add up the range.
func TestDamageWithinWrongRecordsIsRepaired(t *testing.T) {
	c, bad := withWrongRecords(t, 28)
	bad.damageAt(13)
	c.advance(time.Second)
	c.leader.scrub()
	c.repairAll(bad)
}

// The right batch for the damaged offset reaches across the end of the file, and so across the end
// of the range that the repair asks for.
func TestDamageWithinWrongRecordsAtAFilesEndIsRepaired(t *testing.T) {
	c, bad := withWrongRecords(t, 100)
	bad.damageAt(8) // each right batch overlaps the next wrong one, up to the file's end
	c.advance(time.Second)
	c.leader.scrub()
	c.repairAll(bad)
}
