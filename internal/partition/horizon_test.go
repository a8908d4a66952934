package partition

import (
	"fmt"
	"math"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// cleanAlone compacts a replica as the release before did: tombstones go, whatever the other
// replicas hold.
func (nd *node) cleanAlone() compact.Progress {
	nd.c.t.Helper()
	done, err := nd.tryCleanAlone()
	if err != nil {
		nd.c.t.Fatal(err)
	}
	return done
}

func (nd *node) tryCleanAlone() (done compact.Progress, err error) {
	log := nd.p.current()
	pass := log.Clean(compact.Options{
		Limit: nd.p.LastStable(), Now: nd.c.clk.Now(), KeepTombstones: math.MaxInt64,
		Map: compact.NewOffsetMap(1 << 16), MaxInflated: record.MaxInflated, KeepBatch: nd.p.upkeep.lastOfProducer,
	})
	for ok := false; !ok && err == nil; done = pass.Progress() {
		if ok, err = pass.Step(1 << 10); err != nil {
			pass.Abort()
		}
	}
	if done.Tombstones+done.Markers > 0 {
		log.AllowHoles(0, log.State().Clean)
	}
	return done, err
}

// removeTombstonesAlone has a replica remove its tombstones as release e197422 did.
func (nd *node) removeTombstonesAlone() {
	nd.c.t.Helper()
	nd.cleanAlone()
	nd.c.advance(time.Second)
	if nd.cleanAlone().Tombstones == 0 {
		nd.c.t.Fatal("no tombstone was removed")
	}
}

// The release before has removed a tombstone on the leader, and a follower still has the record.
// With a delta the follower would keep it for good, so it fetches a full copy.
func TestNoRecordComesBackWhoseTombstoneIsGone(t *testing.T) {
	c := compactedCluster(t)
	l, f := c.nodes[0], c.nodes[1]
	c.write("gone", []byte("old"))
	f.apply()
	c.write("gone", nil)
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	c.advance(10 * time.Second)
	l.cleanAlone()
	if done := l.cleanAlone(); done.Tombstones != 1 {
		t.Fatalf("%+v", done)
	}
	snap, r := c.stage(1, 0)
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	if f.has("gone=old") {
		t.Fatal("the record is back")
	}
	for off, v := range l.values() {
		if got := f.values()[off]; got != v {
			t.Fatalf("offset %d: %q on the leader, %q on the follower", off, v, got)
		}
	}
	// Once both have compacted beyond the tombstone, nothing has to be fetched again for it.
	for i := range 100 {
		c.write("k0", fmt.Appendf(nil, "%060d", i))
	}
	f.apply()
	c.advance(10 * time.Second)
	c.cleanedByAll()
	for _, nd := range c.nodes {
		if at := nd.p.current().State(); at.Horizon != 0 {
			t.Errorf("node %d: %+v", nd.id, at)
		}
	}
}

// The release before has removed a record together with its tombstone on a replica. Another one,
// from which the replica repairs damage, still has both.
func TestRepairBringsNoDeletedRecordBack(t *testing.T) {
	c := compactedCluster(t)
	f := c.nodes[1]
	c.write("gone", []byte("old"))
	at := c.leader.p.EndOffset()
	c.write("damaged", []byte("here"))
	c.write("between", []byte("here"))
	c.write("gone", nil)
	c.write("behind", []byte("here"))
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	f.apply()
	c.advance(10 * time.Second)
	f.cleanAlone()
	if done := f.cleanAlone(); done.Tombstones != 1 {
		t.Fatalf("%+v", done)
	}
	f.damageAt(at)
	for i := 0; len(f.p.Damage()) > 0; i++ {
		if c.advance(500 * time.Millisecond); i == 100 {
			t.Fatalf("still damaged: %+v", f.p.Damage())
		}
	}
	values := f.values()
	if values[at] != "damaged=here" || values[at-1] == "gone=old" && values[at+2] != "gone=" {
		t.Errorf("offsets %d to %d: %q, %q, %q, %q", at-1, at+2, values[at-1], values[at], values[at+1], values[at+2])
	}
}

// The leader has removed a tombstone too early, and supplies a repair. It misses one request, which
// a replica answers that still has the deleted record. The two must not be combined.
func TestARepairCombinesNoRecordWithTheGapOfItsTombstone(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	l.removeTombstonesAlone()
	requests := 0
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaRequest {
			return 1
		}
		if q, _ := catchup.DecodeRequest(env.Body); q.From == 0 && env.To == 100 {
			requests++
			return 0
		}
		return 1
	}
	f.damageAt(10)
	c.advance(3 * time.Minute)
	if d := f.p.Damage(); len(d) > 0 || requests == 0 {
		t.Fatalf("damage %+v, %d requests lost", d, requests)
	}
	if f.has("gone=old") && !f.has("gone=") {
		t.Error("the deleted record is there without its tombstone")
	}
}

// All replicas are damaged at different places, and only the leader has removed a tombstone too
// early. It can't supply everything, so the followers must repair each other first.
func TestReplicasWithAllTombstonesRepairEachOther(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	c.deleteKey("gone")
	c.nodes[0].removeTombstonesAlone()
	for i, offset := range []int64{25, 10, 15} {
		c.nodes[i].damageAt(offset)
	}
	c.advance(3 * time.Minute)
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 || nd.has("gone=old") && !nd.has("gone=") {
			t.Errorf("node %d has damage %+v; without any, the deleted record is back", nd.id, d)
		}
	}
}

// The source of a repair sends a deleted record, and then removes its tombstone too early. The
// damaged replica has removed as many, so that only the source's own horizon shows the change.
func TestARepairBeginsAgainWhenItsSourceRemovesATombstone(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	c.deleteKey("gone")
	f.removeTombstonesAlone()
	sent := false
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaChunk {
			return 1
		}
		chunk, _ := catchup.DecodeChunk(env.Body)
		if sent = sent || chunk.From == 0; sent && chunk.From > 0 {
			return 0
		}
		return 1
	}
	f.damageAt(10)
	c.settle()
	l.removeTombstonesAlone()
	c.drop = nil
	c.advance(time.Minute)
	if d := f.p.Damage(); len(d) > 0 || !sent {
		t.Fatalf("damage %+v; the record was sent: %v", d, sent)
	}
	if f.has("gone=old") && !f.has("gone=") {
		t.Error("the deleted record is there without its tombstone")
	}
}

// A repair has given a replica a record and its tombstone again, and its horizon has stayed. It
// sends the record, and then takes the records of a replica that has neither.
func TestARepairBeginsAgainWhenItsSourceLosesATombstoneAgain(t *testing.T) {
	for _, how := range []string{"repair", "repair, horizon at the end", "full copy"} {
		c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
		c.elect(0, false)
		l, source, f := c.nodes[0], c.nodes[1], c.nodes[2]
		c.deleteKey("gone")
		l.removeTombstonesAlone()
		source.removeTombstonesAlone()
		if how == "repair, horizon at the end" { // as in an idle log whose last record was a tombstone
			source.p.current().AllowHoles(0, source.p.HighWatermark())
		}
		asks := func(env transport.Envelope, from, to *node) bool {
			return env.Kind == transport.KindDeltaRequest && int(env.From-100) == from.id && int(env.To-100) == to.id
		}
		c.drop = func(env transport.Envelope) int {
			if asks(env, source, l) {
				return 0
			}
			return 1
		}
		source.damageAt(10)
		c.advance(3 * time.Minute)
		if !source.has("gone=old") {
			t.Fatalf("the repair has not brought the record back: %+v", source.p.Damage())
		}
		sent := false
		c.drop = func(env transport.Envelope) int {
			if asks(env, f, l) || sent && asks(env, f, source) {
				return 0
			}
			if asks(env, f, source) {
				q, _ := catchup.DecodeRequest(env.Body)
				sent = q.From == 0
			}
			return 1
		}
		f.damageAt(10)
		for i := 0; i < 600 && !sent; i++ {
			c.advance(100 * time.Millisecond)
		}
		if how != "full copy" {
			source.damageAt(5)
			c.settle()
		} else {
			source.copyWhole()
		}
		if !sent || source.has("gone=") {
			t.Fatalf("%s: the record was sent: %v; its tombstone is there: %v", how, sent, source.has("gone="))
		}
		c.drop = func(env transport.Envelope) int {
			if asks(env, f, l) {
				return 0
			}
			return 1
		}
		c.advance(3 * time.Minute)
		if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") && !f.has("gone=") {
			t.Errorf("%s: damage %+v; without any, the deleted record is back", how, d)
		}
	}
}

// The source sends a deleted record, takes a full copy from a replica without a horizon, and then
// loses the tombstone by a repair. Its horizon must be higher than it was at first.
func TestAFullCopyHidesNoLaterLossOfATombstone(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, source, f := c.nodes[0], c.nodes[1], c.nodes[2]
	c.deleteKey("gone")
	source.p.current().AllowHoles(0, source.p.HighWatermark()) // as after a repair
	sent, held := false, true
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaRequest || env.From != 102 {
			return 1
		}
		if env.To == 100 || sent && held {
			return 0
		}
		q, _ := catchup.DecodeRequest(env.Body)
		sent = sent || q.From == 0
		return 1
	}
	f.damageAt(10)
	for i := 0; i < 600 && !sent; i++ {
		c.advance(100 * time.Millisecond)
	}
	source.copyWhole()
	l.removeTombstonesAlone()
	source.damageAt(5)
	c.settle()
	if !sent || source.has("gone=") {
		t.Fatalf("the record was sent: %v; its tombstone is there: %v", sent, source.has("gone="))
	}
	held = false
	c.advance(3 * time.Minute)
	if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") && !f.has("gone=") {
		t.Errorf("damage %+v; without any, the deleted record is back", d)
	}
}

// A repair raises a replica's horizon while a full copy waits to be installed. The replica sends a
// deleted record from the repaired files, and the rest from the copy, which lacks the tombstone.
func TestARepairBeforeAnInstallationHidesNoLossOfATombstone(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	l, source, f := c.nodes[0], c.nodes[1], c.nodes[2]
	c.deleteKey("gone")
	l.removeTombstonesAlone()
	at := l.p.current().State()
	f.p.current().AllowHoles(at.Holes, at.Horizon) // as after a repair
	snap := source.stageWhole()
	sent, held := false, true
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaRequest {
			return 1
		}
		if env.To == 100 || sent && held {
			return 0
		}
		q, _ := catchup.DecodeRequest(env.Body)
		sent = sent || env.From == 102 && q.From == 0
		return 1
	}
	source.damageAt(10)
	c.advance(2 * time.Minute)
	f.damageAt(10)
	for i := 0; i < 1200 && !sent; i++ {
		c.advance(100 * time.Millisecond)
	}
	if !sent || !source.has("gone=old") {
		t.Fatalf("the record was not sent: %+v", source.p.Damage())
	}
	if err := source.install(snap); err != nil {
		t.Fatal(err)
	}
	held = false
	c.advance(3 * time.Minute)
	if d := f.p.Damage(); len(d) > 0 || f.has("gone=old") && !f.has("gone=") {
		t.Errorf("damage %+v; without any, the deleted record is back", d)
	}
}

// withHorizon returns a cluster whose second replica was compacted by release e197422. So the first
// replica can't combine its own records with those of the second one.
func withHorizon(t *testing.T) *cluster {
	t.Helper()
	c := compactedCluster(t)
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
	}
	c.write("gone", nil)
	for i := range 200 {
		c.write(fmt.Sprint("k", i%3), fmt.Appendf(nil, "%060d", i))
	}
	f := c.nodes[1]
	f.apply()
	c.advance(10 * time.Second)
	f.cleanAlone()
	f.cleanAlone()
	if f.p.current().State().Horizon == 0 {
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

// A replica has one bad block, and the other one is lost for good at any moment of the repair. Only
// that block may be missing then, also if the disk is full.
func TestASourceThatIsLostDuringARepairCostsNoSoundRecord(t *testing.T) {
	long.OneThread(t)
	for _, full := range []string{"", "*.log"} {
		for n := 1; ; n += 3 {
			c := withHorizon(t)
			c.flushAll()
			answers := c.answerOnly(n)
			bad := c.nodes[0]
			if full != "" {
				defer bad.fs.Inject(vfs.Fault{Ops: vfs.OpWrite, Match: full, Skip: n / 2, Count: -1, Err: syscall.ENOSPC}).Remove()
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
