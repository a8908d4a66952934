package partition

import (
	"fmt"
	"maps"
	"path"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/transport"
	"github.com/chronik-go/chronik/internal/vfs"
)

// sparse returns a cluster whose replicas have compacted away every other record of the first half.
func sparse(t *testing.T) *cluster {
	t.Helper()
	c := compactedCluster(t)
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
		c.write("k", fmt.Appendf(nil, "%0100d", i))
	}
	for i := range 100 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	c.nodes[1].apply()
	c.advance(10 * time.Second)
	c.cleanedByAll()
	c.advance(10 * time.Second)
	return c
}

// flipOffset flips the last bit in the offset of a batch, and returns the old offset. It takes the
// first batch at or after offset whose changed offset falls into a gap.
func (nd *node) flipOffset(offset int64) int64 {
	nd.c.t.Helper()
	l := nd.p.current()
	for end := offset; ; {
		b, next, err := l.ReadNext(end, nd.p.HighWatermark(), 1, false, nil)
		if err != nil || len(b) == 0 {
			nd.c.t.Fatalf("no such batch: %v", err)
		}
		h, err := record.ParseHeader(b)
		if err != nil {
			nd.c.t.Fatal(err)
		}
		if h.BaseOffset%2 == 0 || h.BaseOffset == end || h.Count != 1 {
			end = next
			continue
		}
		name, at := nd.position(h.BaseOffset)
		if err := nd.fs.FlipBit(name, at+7, 0); err != nil {
			nd.c.t.Fatal(err)
		}
		return h.BaseOffset
	}
}

// One bit has changed in the offset of one batch, and no other replica can help. The replica puts
// it right by itself.
func TestAChangedOffsetCostsNothing(t *testing.T) {
	c := sparse(t)
	nd := c.nodes[0]
	before := nd.values()
	c.drop = nothing
	nd.flipOffset(40)
	nd.scrub()
	c.advance(time.Minute)
	if d, after := nd.p.Damage(), nd.values(); len(d) > 0 || !maps.Equal(before, after) {
		t.Errorf("%d records, were %d; damage %+v", len(after), len(before), d)
	}
}

// One bit has changed in another batch of the same segment on each of two replicas. They must
// repair each other.
func TestTwoReplicasWithAChangedOffsetRepairEachOther(t *testing.T) {
	c := sparse(t)
	drop := c.drop
	c.drop = nothing
	first := c.nodes[0].flipOffset(40)
	c.nodes[1].flipOffset(first + 4)
	c.nodes[0].scrub()
	c.nodes[1].scrub()
	c.drop = drop
	c.advance(10 * time.Minute)
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 {
			t.Errorf("node %d is still damaged after ten minutes: %+v", nd.id, d)
		}
	}
}

// The offsets of two batches in one file have changed, so that nothing tells which ones are right.
// The other files stay readable until another replica can supply the records.
func TestTwoChangedOffsetsCostOneFile(t *testing.T) {
	c := sparse(t)
	nd, drop := c.nodes[0], c.drop
	before := nd.values()
	c.drop = nothing
	nd.flipOffset(nd.flipOffset(40) + 4)
	nd.scrub()
	c.advance(time.Minute)
	d := nd.p.Damage()
	if len(d) != 1 {
		t.Fatalf("%+v", d)
	}
	file := nd.p.current().Bases(d[0].From, d[0].To)
	if lost := nd.readAll(); len(file) != 1 || lost != int(d[0].To-d[0].From) {
		t.Errorf("%d offsets can't be read, of %+v in files %v", lost, d[0], file)
	}
	c.drop = drop
	c.advance(time.Minute)
	if d, after := nd.p.Damage(), nd.values(); len(d) > 0 || !maps.Equal(before, after) {
		t.Errorf("%d records, were %d; damage %+v", len(after), len(before), d)
	}
}

// upgraded returns a cluster whose second replica was compacted by the release before, or has a
// cleaner's checkpoint that can't be read. So the first replica can't combine its own records with
// those of the second one.
func upgraded(t *testing.T, unreadable bool) *cluster {
	t.Helper()
	c := compactedCluster(t)
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
	}
	if !unreadable {
		c.write("gone", nil)
	}
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	f := c.nodes[1]
	f.apply()
	c.advance(10 * time.Second)
	f.cleanAlone()
	f.cleanAlone()
	if unreadable {
		name := path.Join(f.p.current().Dir(), "cleaner-checkpoint")
		if err := f.fs.FlipBit(name, 3, 0); err != nil {
			t.Fatal(err)
		}
		f.crash(1, true)
		f.apply()
	}
	if f.p.current().CleanPoint().Horizon == 0 {
		t.Fatal("no horizon")
	}
	return c
}

// answerOnly loses all answers to requests for records but the first n. It returns how many
// replicas have sent.
func (c *cluster) answerOnly(n int) (answers *int) {
	answers = new(int)
	c.drop = func(env transport.Envelope) int {
		if env.Kind == transport.KindDeltaChunk {
			*answers++
		}
		if *answers > n {
			return 0
		}
		return 1
	}
	return answers
}

// In one segment, a bit has changed in the offset of a batch, and the header of another batch is
// damaged. So the sums can't tell which offset is wrong. The repair must not take it over, whether
// the other replica has compacted as much or less.
func TestAChangedOffsetBesideADamagedHeaderIsFound(t *testing.T) {
	for _, ahead := range []bool{false, true} {
		c := sparse(t)
		nd := c.nodes[0]
		if ahead {
			for range 3 {
				c.write("stays30", fmt.Appendf(nil, "%0500d", 1))
			}
			c.settle()
			c.advance(10 * time.Second)
			nd.clean()
		}
		before := nd.values()
		damaged := int64(44)
		for before[damaged] == "" {
			damaged++
		}
		name, at := nd.position(damaged)
		changed := nd.flipOffset(damaged + 4)
		if other, _ := nd.position(changed - 1); other != name {
			t.Fatalf("offsets %d and %d are in two segments", damaged, changed)
		}
		if err := nd.fs.FlipBit(name, at+9, 1); err != nil { // its length
			t.Fatal(err)
		}
		nd.scrub()
		c.advance(5 * time.Minute)
		if d, after := nd.p.Damage(), nd.values(); len(d) > 0 || !maps.Equal(before, after) {
			t.Errorf("compacted further: %v, changed at %d: %d records, were %d; %q, was %q; damage %+v", ahead, changed, len(after), len(before), after[changed], before[changed], d)
		}
	}
}

// A replica of a compacted partition has one bad block. The other replica has a cleaner's
// checkpoint of the release before, or one that can't be read, and is lost for good after its first
// answer. Only the bad block may be missing then, even if the damaged replica restarts meanwhile.
func TestOneBadBlockCostsNoMoreThanItselfAfterAnUpgrade(t *testing.T) {
	for i := range 4 {
		unreadable, restarted := i%2 == 1, i > 1
		t.Run(fmt.Sprintf("unreadable=%v,restarted=%v", unreadable, restarted), func(t *testing.T) {
			c := upgraded(t, unreadable)
			answers := c.answerOnly(1)
			c.nodes[0].damageAt(25)
			if restarted {
				for i := 0; *answers == 0; i++ {
					if c.advance(100 * time.Millisecond); i == 100 {
						t.Fatal("no answer")
					}
				}
				c.nodes[0].crash(1, true)
				c.nodes[0].apply()
				c.elect(0, false)
			}
			c.advance(5 * time.Minute)
			if lost := c.nodes[0].readAll(); lost > 1 {
				t.Errorf("%d offsets can't be read because of one bad record: %+v", lost, c.nodes[0].p.Damage())
			}
		})
	}
}

// The same, whenever the other replica is lost, also if the disk is full until then.
func TestASourceThatIsLostDuringARepairCostsNoSoundRecord(t *testing.T) {
	long.OneThread(t)
	for _, full := range []string{"", "*.log*", "segment-summaries*"} {
		for n := 1; ; n++ {
			c := upgraded(t, false)
			answers := c.answerOnly(n)
			bad := c.nodes[0]
			if full != "" {
				defer bad.fs.Inject(vfs.Fault{Ops: vfs.OpRename | vfs.OpWrite, Match: full, Skip: n / 2, Count: -1, Err: syscall.ENOSPC}).Remove()
			}
			bad.damageAt(25)
			c.advance(5 * time.Minute)
			if lost := bad.readAll(); lost > 1 {
				t.Errorf("full disk for %q, %d answers: %d offsets can't be read because of one bad record: %+v", full, n, lost, bad.p.Damage())
			}
			if *answers < n || n == 40 {
				break // the repair needs no more
			}
		}
	}
}

// A replica answers that it has removed a deleted record, and then fetches this record again from
// another replica, which has yet to compact and to answer. The two answers must not count together.
func TestARepairBetweenTwoAnswersHoldsUpTombstones(t *testing.T) {
	long.OneThread(t)
	c := newCluster(t, 3, func(c *cluster) {
		c.cfg.RequireKeys = true
		c.cfg.Compaction = Compaction{Enabled: true, Only: true, MinDirtyRatio: 0.1}
	})
	c.elect(0, false)
	l, f, slow := c.nodes[0], c.nodes[1], c.nodes[2]
	c.write("gone", []byte("old"))
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
	}
	c.write("gone", nil)
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	f.apply()
	slow.apply()
	c.advance(10 * time.Second)
	l.clean()
	f.clean()
	c.advance(24 * time.Hour) // all have answered, the last one that it has compacted nothing
	away := true
	c.drop = func(env transport.Envelope) int {
		proof := env.Kind == transport.KindProof && (env.To == 102 || env.From == 102)
		fromLeader := env.Kind == transport.KindDeltaRequest && env.To == 100
		if away && proof || fromLeader {
			return 0
		}
		return 1
	}
	c.advance(3 * time.Minute) // the others answer the next question
	f.damageAt(1)              // together with the gap in front of it
	for i := 0; len(f.p.Damage()) > 0; i++ {
		if c.advance(time.Second); i == 300 {
			t.Fatalf("still damaged: %+v", f.p.Damage())
		}
	}
	if !f.has("gone=old") {
		t.Fatal("the repair has not brought the record back")
	}
	slow.clean()
	away = false
	c.advance(90 * time.Second)
	if done := l.clean(); done.Tombstones > 0 && f.has("gone=old") {
		t.Errorf("the leader has removed the tombstone, and another replica still has the record: all have compacted up to %d, it says", l.p.prover.Cleaned.ByAll())
	}
}
