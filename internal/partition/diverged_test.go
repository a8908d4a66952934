package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// forge has a node write its log again, with another record at an offset. All
// checksums are those of the wrong bytes, as if they had been wrong in memory before they were
// written.
func (nd *node) forge(offset int64) {
	nd.c.t.Helper()
	all := nd.contents()
	must(nd.c.t, record.Each(all, func(h record.Header, b []byte) error {
		if h.BaseOffset <= offset && offset <= h.LastOffset() {
			b[len(b)-2] ^= 0x20 // a letter of the last record's value
			binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], castagnoli))
		}
		return nil
	}))
	nd.replaceLog(all)
}

// replaceLog gives a node other batches, with seals that fit them.
func (nd *node) replaceLog(batches []byte) {
	nd.c.t.Helper()
	r, err := nd.p.current().RepairAll()
	must(nd.c.t, err)
	defer r.Abort()
	must(nd.c.t, r.Append(batches, nd.p.HighWatermark(), manifest.Cleaning{}))
	must(nd.c.t, r.Commit())
	nd.p.upkeep.flush()
	nd.p.upkeep.removeOld()
}

// recut gives a node other records at the offsets [from, to), in batches that begin at other
// offsets: one of first records, then some of size records. They have the leader epoch of the batch
// in front of them.
func (nd *node) recut(from, to, first, size int64) {
	t := nd.c.t
	t.Helper()
	all, epoch := nd.contents(), nd.p.current().EpochAt(from-1)
	all = all[:len(all)-len(nd.from(from))]
	for at, n := from, first; at < to; at, n = at+n, size {
		other := makeBatch(t, batchSpec{records: int(min(n, to-at)), value: "never committed"})
		record.SetOffset(other, at, epoch)
		all = append(all, other...)
	}
	nd.replaceLog(append(all, nd.from(to)...))
}

// wantOutvoted lets the leader compare the replicas, and expects the right records on all of them.
func (c *cluster) wantOutvoted(want map[int64]string) {
	c.t.Helper()
	for range 4 {
		c.advance(time.Minute)
		c.leader.scrub()
		c.advance(time.Minute)
		if c.leader.p.health.Ineligible() {
			c.elect(1, false)
			c.flow()
		}
	}
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 {
			c.t.Errorf("node %d: still %+v", nd.id, d)
		} else if got := nd.values(); !maps.Equal(got, want) {
			c.t.Errorf("node %d has wrong records, and %q at offset 8", nd.id, got[8])
		}
	}
}

// The same for a replica whose records differ from the others'. It serves nothing until it has
// fetched them again.
func TestADifferingReplicaWithALogStartWithinABatch(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(60)
	c.leader.p.DeleteRecords(4, func(_ int64, err error) {
		if err != nil {
			t.Error(err)
		}
	})
	c.flow()
	c.flushAll()
	bad := c.nodes[2]
	bad.forge(10)
	differs := integrity.Message{Kind: integrity.PointDiffers, To: c.leader.p.HighWatermark()}
	c.leader.p.Receive(transport.Envelope{Kind: transport.KindProof, Body: differs.Encode()}, c.peer(0, 2)) // the leader compares
	c.advance(5 * time.Minute)
	if d := bad.p.Damage(); len(d) > 0 {
		t.Errorf("still damaged after five minutes: %+v", d)
	}
}

// The verdict about a follower's records comes after a repair has copied them into the new file.
// They are fetched all the same.
func TestAVerdictDuringARepairIsNotLost(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(60)
	c.flushAll()
	bad := c.nodes[2]
	bad.forge(0)
	name, raw := bad.firstFile()
	if err := bad.fs.FlipBit(name, int64(len(raw)-2), 3); err != nil {
		t.Fatal(err)
	}
	c.drop = noChunks
	bad.scrub()
	c.settle()
	if d := bad.p.Damage(); len(d) != 1 || d[0].Diverged {
		t.Fatalf("damage %+v", d)
	}
	bad.p.health.MarkDiverged()
	c.drop = nil
	c.repairAll(bad)
}

// The repair has begun a new file already: for other damage in front of the diverged records, or
// before the replica came to lead. It needs another leader all the same.
func TestADivergedLeaderStepsDownInTheMiddleOfARepair(t *testing.T) {
	for _, leads := range []bool{true, false} {
		c := newCluster(t, 3, nil)
		c.elect(0, false)
		c.fillAll(60)
		c.flushAll()
		bad := c.nodes[2]
		c.drop = noChunks
		if leads {
			bad = c.leader
			bad.forge(30)
			bad.damageAt(0)
			c.settle()
			bad.p.health.MarkDiverged()
		} else {
			bad.forge(30)
			c.leader.scrub()
		}
		c.settle()
		if !bad.p.health.Diverged() {
			t.Fatalf("leads %v: damage %+v", leads, bad.p.Damage())
		}
		if !leads {
			c.elect(bad.id, false)
			c.flow()
		}
		c.drop, bad.stepsDown = nil, false
		for range 100 {
			c.advance(time.Second)
		}
		if !bad.stepsDown {
			t.Errorf("leads %v: the leader stays for ever with %+v", leads, bad.p.Damage())
		}
		c.elect(1, false)
		c.flow()
		c.repairAll(bad)
	}
}

func TestADivergedLeaderStepsDownOnAFullDisk(t *testing.T) {
	c := withSecondTerm(t)
	nd := c.leader
	nd.forge(30)
	nd.fs.Inject(vfs.Fault{Ops: vfs.OpWrite, Count: -1, Err: syscall.ENOSPC})
	nd.scrub()
	if c.advance(time.Minute); !nd.stepsDown {
		t.Errorf("the leader stays with %+v", nd.p.Damage())
	}
}

// Records that were never committed come in batches of their own sizes. These may reach across the
// ends of the ranges that the leader compares, and of the files.
func TestWrongRecordsInOtherBatchesAreReplaced(t *testing.T) {
	for _, x := range [][4]int64{{8, 28, 1, 4}, {8, 100, 1, 4}, {8, 200, 3, 7}, {8, 100, 92, 1}, {100, 240, 1, 4}} {
		t.Run(fmt.Sprint(x), func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.elect(0, false)
			for range 60 {
				c.send(batchSpec{records: 4, value: fmt.Sprintf("%050d", 1)})
				c.flow()
			}
			c.flushAll()
			bad := c.nodes[2]
			bad.recut(x[0], x[1], x[2], x[3])
			c.leader.scrub()
			c.advance(time.Second)
			c.repairAll(bad)
		})
	}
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

// The right batch at the log start begins in front of the replica's first file.
func TestWrongRecordsBehindATrimAreReplaced(t *testing.T) {
	c, bad := withWrongRecords(t, 100)
	start := bad.bases(1, 200)[0]
	c.leader.startsAt(start)
	c.leader.scrub()
	c.advance(time.Second)
	c.flushAll()
	c.repairAll(bad)
}

// withDiverged returns a cluster whose last node knows that it has diverged, and gets no chunks.
// Its wrong records have other batches and an older leader epoch than the right ones.
func withDiverged(t *testing.T) (c *cluster, bad *node) {
	c = withSecondTerm(t)
	bad, c.drop = c.nodes[2], noChunks
	bad.recut(8, 100, 1, 4)
	c.leader.scrub()
	if c.settle(); !bad.p.health.Diverged() {
		t.Fatal("the replica has not diverged")
	}
	return c, bad
}

// An event follows each chunk of the repair in turn. The replica serves nothing until it has all
// the right batches and leader epochs, and keeps them in a power cut.
func TestADivergedReplicaFetchesItsWholeLog(t *testing.T) {
	long.OneThread(t)
	for name, event := range map[string]func(*cluster, *node){
		"scrub":     func(_ *cluster, bad *node) { bad.scrub() },
		"appends":   func(c *cluster, _ *node) { c.fillAll(20) },
		"election":  func(c *cluster, _ *node) { c.elect(1, false); c.fillAll(1) },
		"trim":      func(_ *cluster, bad *node) { bad.startsAt(70) },
		"power cut": func(_ *cluster, bad *node) { bad.crash(1, false); bad.apply() },
		"full copy": func(c *cluster, bad *node) { c.drop = nil; bad.copyWhole(); c.flow() },
	} {
		t.Run(name, func(t *testing.T) {
			for chunks, more := 0, true; more; chunks += long.Or(7, 1) {
				c, bad := withDiverged(t)
				c.answerOnly(chunks)
				c.advance(5 * time.Second)
				more = bad.unfit
				event(c, bad)
				if err := bad.fetchCommitted(200); more && name != "full copy" && (!errors.Is(err, ErrDamaged) || !bad.unfit) {
					t.Fatalf("after %d chunks a fetch returns %v; unfit: %v", chunks, err, bad.unfit)
				}
				c.drop = nil
				c.repairAll(bad)
				if left := bad.unlisted(); len(left) > 0 {
					t.Errorf("after %d chunks: %v are left", chunks, left)
				}
				bad.crash(2, false)
				bad.apply()
				c.agree()
				for at := bad.p.LogStart(); at < bad.p.HighWatermark(); at++ {
					if got, want := bad.p.current().EpochAt(at), c.leader.p.current().EpochAt(at); got != want || bad.unfit {
						t.Fatalf("after %d chunks: offset %d has epoch %d, want %d; unfit: %v", chunks, at, got, want, bad.unfit)
					}
				}
			}
		})
	}
}

// Another follower may have diverged too, without knowing it yet.
func TestADivergedReplicaFetchesFromTheLeaderAlone(t *testing.T) {
	c, bad := withDiverged(t)
	c.drop = func(env transport.Envelope) int {
		if env.From == 100 {
			return 0
		}
		return 1
	}
	if c.advance(time.Minute); !bad.p.health.Diverged() {
		t.Fatal("a follower has supplied the records")
	}
	c.drop = nil
	c.repairAll(bad)
}
