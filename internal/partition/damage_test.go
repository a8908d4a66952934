package partition

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// damageFlips returns how many random changes the seeded test makes to files.
func damageFlips() int {
	if n, err := strconv.Atoi(os.Getenv("CHRONIK_DAMAGE_FLIPS")); err == nil {
		return n
	}
	return long.Or(50, 150)
}

// spoilFile flips a random bit of one of the partition's files, or cuts it short, and says which.
func (nd *node) spoilFile(rng *rand.Rand) string {
	nd.c.t.Helper()
	dir := nd.p.current().Dir()
	names, err := nd.fs.List(dir)
	if err != nil {
		nd.c.t.Fatal(err)
	}
	for {
		name := names[rng.IntN(len(names))]
		full := path.Join(dir, name)
		info, err := nd.fs.Stat(full)
		if err != nil || info.Size == 0 {
			continue
		}
		if rng.IntN(4) == 0 {
			f, err := nd.fs.OpenReadWrite(full)
			if err != nil {
				nd.c.t.Fatal(err)
			}
			to := rng.Int64N(info.Size)
			if err := errors.Join(f.Truncate(to), f.Sync(), f.Close()); err != nil {
				nd.c.t.Fatal(err)
			}
			return name + " cut at " + strconv.FormatInt(to, 10)
		}
		at := rng.Int64N(info.Size)
		if err := nd.fs.FlipBit(full, at, uint(rng.IntN(8))); err != nil {
			nd.c.t.Fatal(err)
		}
		return name + " flipped at " + strconv.FormatInt(at, 10)
	}
}

// One replica's files are damaged at random while it runs or while it is stopped. Every change is
// found and repaired, or has no effect. A damaged batch is never served, and the replicas are equal
// in the end.
func TestRandomDamageIsFoundAndMendedOrHarmless(t *testing.T) {
	long.OneThread(t)
	const perCluster = 25
	repaired := int64(0)
	for seed := uint64(0); seed < uint64((damageFlips()+perCluster-1)/perCluster); seed++ {
		rng := rand.New(rand.NewPCG(seed, 7))
		c := newCluster(t, 2, nil)
		c.elect(0, false)
		bad := c.nodes[1]
		c.fillAll(20)
		bad.flush()
		for range perCluster {
			c.fillAll(10 + rng.IntN(20))
			if rng.IntN(3) > 0 {
				bad.flush()
			}
			what := bad.spoilFile(rng)
			switch rng.IntN(4) {
			case 0: // the scrubber finds it
			case 1:
				bad.readAll()
			default:
				bad.down(rng.Uint64(), true)
				bad.open()
				bad.apply()
			}
			bad.check(t, seed, what)
			repaired += bad.m.integrity.Repaired.Load()
		}
	}
	if repaired == 0 {
		t.Fatal("no change was repaired: the test tests nothing")
	}
}

// check scrubs until nothing is damaged, and compares.
func (nd *node) check(t *testing.T, seed uint64, what string) {
	t.Helper()
	c := nd.c
	nd.flush()
	nd.scrub()
	for range 100 {
		c.advance(500 * time.Millisecond)
		if len(nd.p.Damage()) == 0 {
			break
		}
	}
	if d := nd.p.Damage(); len(d) > 0 || nd.unfit {
		t.Fatalf("seed %d, %s: still damaged: %+v, unfit %v", seed, what, d, nd.unfit)
	}
	nd.scrub()
	if d := nd.p.Damage(); len(d) > 0 {
		t.Fatalf("seed %d, %s: damaged after the repair: %+v", seed, what, d)
	}
	if n := nd.readAll(); n > 0 {
		t.Fatalf("seed %d, %s: %d offsets can't be read after the repair", seed, what, n)
	}
	for _, other := range c.nodes {
		if string(other.contents()) != string(nd.contents()) {
			t.Fatalf("seed %d, %s: the logs of nodes %d and %d differ", seed, what, other.id, nd.id)
		}
	}
}

// A replica with damage does not lead after a restart, even before anything has read the records
// again.
func TestDamageIsRememberedAcrossARestart(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fillAll(50)
	bad := c.nodes[1]
	bad.flush()
	log := path.Join(bad.p.current().Dir(), "00000000000000000000.log")
	if err := bad.fs.FlipBit(log, 200, 3); err != nil {
		t.Fatal(err)
	}
	c.drop = nothing // so that no replica can supply the records
	bad.scrub()
	c.advance(10 * time.Second)
	want := bad.p.Damage()
	if len(want) != 1 || !bad.unfit {
		t.Fatalf("damage %+v, unfit %v", want, bad.unfit)
	}
	bad.down(1, true)
	bad.unfit = false
	bad.open()
	bad.apply()
	if got := bad.p.Damage(); len(got) != 1 || got[0].File != want[0].File || !bad.p.health.Ineligible() {
		t.Fatalf("after a restart: %+v, want %+v", got, want)
	}
	c.drop = nil
	bad.check(t, 0, "flip")
	if bad.crash(1, true); bad.unfit {
		t.Fatalf("damaged again: %+v", bad.p.Damage())
	}
}

// A partition with a single replica has damage: sound records are served, and new ones accepted. A
// damaged one is answered with an error, and its bytes stay on disk.
func TestDamageOfTheOnlyCopyDeletesNothing(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.fillAll(50)
	nd := c.nodes[0]
	nd.flush()
	log := path.Join(nd.p.current().Dir(), "00000000000000000000.log")
	before, _ := nd.fs.Stat(log)
	if err := nd.fs.FlipBit(log, 200, 3); err != nil {
		t.Fatal(err)
	}
	nd.scrub()
	c.advance(3 * time.Minute)
	if n := nd.readAll(); n == 0 || n > 10 {
		t.Fatalf("%d offsets can't be read", n)
	}
	r := c.send(batchSpec{records: 1})
	c.flow()
	if r.n != 1 || r.res.Err != nil {
		t.Fatalf("a batch is refused: %+v", r.res)
	}
	if after, err := nd.fs.Stat(log); err != nil || after.Size != before.Size {
		t.Fatalf("the damaged file has %d bytes, had %d (%v)", after.Size, before.Size, err)
	}
}

// The header of the first batch in the active segment has changed on the disk, and the node is
// started again. The replica must go on applying, and be repaired. It must not stop the whole node,
// and again at each start.
func TestADamagedFirstBatchDoesNotStopTheNode(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fillAll(50)
	c.advance(10 * time.Second) // flushed, and in a checkpoint
	bad := c.nodes[1]
	bases := bad.bases(0, c.leader.p.EndOffset())
	active := path.Join(bad.p.current().Dir(), fmt.Sprintf("%020d.log", bases[len(bases)-1]))
	if err := bad.fs.FlipBit(active, 16, 3); err != nil {
		t.Fatal(err)
	}
	for start := range 3 {
		bad.crash(1, true)
		c.fill(1)
		if err := bad.tryApply(c.lastIndex()); err != nil {
			t.Errorf("start %d: the next record can't be applied: %v; the node stops: %v", start, err, bad.fatal != nil)
		}
		c.advance(30 * time.Second)
	}
}

// withBadPage returns a cluster whose leader can't read a page of a file of its first segment.
func withBadPage(t *testing.T, nodes int, ext string, at int64) *cluster {
	c := newCluster(t, nodes, func(c *cluster) {
		c.cfg.Segment.SegmentBytes = 4 * pageBytes
	})
	c.elect(0, false)
	for i := range 250 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	c.nodes[nodes-1].apply()
	c.flushAll()
	nd := c.nodes[0]
	name, _ := nd.position(0)
	nd.down(1, true)
	nd.bad = map[string]byteRange{strings.TrimSuffix(name, ".log") + ext: {at, at + pageBytes}}
	nd.open()
	c.elect(0, false)
	return c
}

// A disk reports most damage itself: the read of a sector fails. The replica must be repaired as
// after a wrong checksum, whether a consumer or the scrubber meets the sector.
func TestAPageThatCannotBeReadIsRepaired(t *testing.T) {
	for ext, at := range map[string]int64{".log": pageBytes, ".seal": 0} {
		for _, scrubbed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/scrubbed=%v", ext, scrubbed), func(t *testing.T) {
				c := withBadPage(t, 2, ext, at)
				nd := c.nodes[0]
				if scrubbed {
					nd.scrub()
				} else {
					nd.unreadable()
				}
				c.advance(time.Minute)
				if len(nd.bad) > 0 || nd.unfit || nd.fatal != nil {
					t.Fatalf("not repaired: %v, %+v, %v", nd.bad, nd.p.Damage(), nd.fatal)
				}
				if got := nd.unreadable(); len(got) > 0 {
					t.Errorf("%v can't be read", got)
				}
				if !bytes.Equal(nd.contents(), c.nodes[1].contents()) {
					t.Error("the replicas differ")
				}
			})
		}
	}
}

// Without another replica, a bad page costs only the batches in it.
func TestAPageThatCannotBeReadCostsNoMoreThanItself(t *testing.T) {
	c := withBadPage(t, 1, ".log", pageBytes)
	nd := c.nodes[0]
	nd.unreadable()
	c.advance(time.Minute)
	const batchBytes = 171 // at least
	got := nd.unreadable()
	if len(got) == 0 || len(got) > pageBytes/batchBytes+2 || got[0] < pageBytes/batchBytes-1 {
		t.Errorf("%v can't be read", got)
	}
}

// The seal lists the aborted transactions, so readers of committed records do not need the marker.
func TestADamagedMarkerCostsOnlyItsOffset(t *testing.T) {
	c := withAnAbort(t, 1, 15, false)
	nd := c.nodes[0]
	nd.damageAt(abortedAt)
	nd.crash(1, true)
	c.elect(0, false)
	for range 3 {
		c.advance(time.Minute)
		q := ask(0)
		q.Committed = true
		if res, err := nd.p.Fetch(q); err != nil || len(res.Aborted) != 1 {
			t.Fatalf("aborted: %+v, %v", res.Aborted, err)
		}
		c.advance(time.Second)
		if got := nd.unreadable(); !slices.Equal(got, []int64{abortedAt}) {
			t.Fatalf("%v can't be read", got)
		}
	}
}

// The only replica is damaged in two files. A lookup by time meets the second place, and can only
// name the file. The sound batch at the beginning of that file must become readable again.
func TestASoundBatchBetweenTwoLostOnesStaysReadable(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	nd, begin := c.nodes[0], c.clk.Now().UnixMilli()
	for i := range int64(100) {
		c.send(batchSpec{records: 1, ts: begin + i, value: fmt.Sprintf("%0100d", i)})
		c.flow()
	}
	c.flushAll()
	nd.damageAt(5)
	nd.damageAt(60)
	c.advance(2 * time.Minute)
	if _, _, _, err := nd.p.reader.FindTime(begin+60, false); !errors.Is(err, ErrDamaged) {
		t.Fatalf("the lookup returns %v", err)
	}
	c.advance(2 * time.Minute)
	if got := nd.unreadable(); len(got) != 2 {
		t.Errorf("%v can't be read; damage: %+v", got, nd.p.Damage())
	}
}

// The mark can't be written, but an inspection needs no space.
func TestAPassingReadErrorOnAFullDiskHidesNoRecords(t *testing.T) {
	nd, _ := withYoungRecords(t, 0, 25)
	nd.fs.SetCapacity(nd.fs.Used())
	fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: "*.log", Count: -1})
	if nd.readAll() == 0 {
		t.Fatal("no read has failed")
	}
	fault.Remove()
	nd.c.advance(time.Minute)
	if n := nd.readAll(); n > 0 || nd.unfit {
		t.Errorf("%d sound records are unreadable; unfit: %v", n, nd.unfit)
	}
}

// Each pass meets the same error. It must not hide the damage in later files for ever.
func TestTheScrubberReadsOnBehindAFileThatDoesNotOpen(t *testing.T) {
	const damaged = 12
	for _, ext := range []string{".log", ".seal"} {
		nd, _ := withYoungRecords(t, 0, 25)
		name, at := nd.position(damaged)
		nd.down(1, true)
		nd.open()
		nd.flip(name, at+90, 1)
		nd.fs.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: fmt.Sprintf("%020d%s", 0, ext), Count: -1, Err: syscall.EACCES})
		s := nd.p.Scrub()
		out, err := s.Step(64 << 10)
		for !out.Done && err == nil {
			out, err = s.Step(64 << 10)
		}
		if d := nd.p.Damage(); len(d) != 1 || d[0].File != name || !errors.Is(err, syscall.EACCES) {
			t.Errorf("%s: the pass finds %v, and ends with %v", ext, d, err)
		}
	}
}

// A replica whose disk can't open a file must not lead until a repair has replaced the file.
func TestALeaderWhoseFileDoesNotOpenIsUnfit(t *testing.T) {
	c := withSecondTerm(t)
	nd, want := c.leader, c.leader.values()
	c.advance(20 * time.Second)
	name, _ := nd.position(0)
	nd.down(1, true)
	nd.open()
	c.elect(0, false)
	c.flow()
	nd.fs.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: name, Count: -1})
	_, err := nd.p.Fetch(FetchRequest{MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
	if err == nil || !nd.unfit {
		t.Fatalf("the fetch ends with %v; unfit: %v", err, nd.unfit)
	}
	nd.wantRepaired(want)
}

// As TestALeaderWhoseFileDoesNotOpenIsUnfit, for the files of the active segment.
func TestAnActiveFileThatDoesNotOpenStopsNoNode(t *testing.T) {
	for _, kind := range []string{manifest.Log, manifest.Seal} {
		c := newCluster(t, 2, func(c *cluster) { c.cfg.Segment.SegmentBytes = 1 << 20 })
		c.elect(0, false)
		c.fillAll(20)
		c.flushAll()
		nd := c.nodes[1]
		name := nd.fileOf(nd.rows()[0], kind)
		c.fill(20)
		for start := range 3 {
			nd.down(1, true)
			nd.fs.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: name, Count: -1})
			nd.open()
			nd.apply()
			if c.advance(20 * time.Second); nd.fatal != nil {
				t.Errorf("start %d: the node stops: %v", start, nd.fatal)
			}
		}
	}
}

// The only replica's last block is damaged while the node is stopped. A record that is acknowledged
// afterwards has sound bytes, and must be readable.
func TestNewRecordsJoinNoDamagedBlock(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.limits.Seals = manifest.New(0, 0).Geometry; c.cfg.Segment.SegmentBytes = 1 << 20 })
	c.elect(0, false)
	c.fillAll(1)
	c.flushAll()
	nd := c.nodes[0]
	name, _ := nd.position(0)
	nd.down(1, true)
	nd.flip(name, 70, 1)
	nd.open()
	c.elect(0, false)
	c.fillAll(100)
	c.advance(10 * time.Second)
	if n := len(nd.unreadable()); n > 3 {
		t.Fatalf("3 records existed when the bit changed; %d are unreadable", n)
	}
}
