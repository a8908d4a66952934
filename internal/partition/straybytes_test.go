package partition

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/transport"
)

// writeInto writes bytes into a file, or behind its end, as a faulty disk might.
func (nd *node) writeInto(name string, at int64, b []byte) {
	nd.c.t.Helper()
	f, err := nd.fs.OpenReadWrite(name)
	if err == nil {
		_, err = f.WriteAt(b, at)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		nd.c.t.Fatal(err)
	}
}

func TestAGrownRecoveryPointIsReplaced(t *testing.T) {
	c := withGapsAndAnAbort(t)
	nd := c.nodes[0]
	name := nd.p.current().Dir() + "/recovery-point"
	nd.down(1, true)
	nd.writeInto(name, 256, []byte("\n"))
	nd.open()
	c.elect(0, false)
	c.write("key", []byte("value"))
	c.flow()
	c.flushAll()
	if info, err := nd.fs.Stat(name); err != nil || info.Size != 256 {
		t.Fatalf("no start can read the recovery point: %d bytes, %v", info.Size, err)
	}
}

func TestAGrownMarkDoesNotFailTheStart(t *testing.T) {
	c := withGapsAndAnAbort(t)
	nd := c.nodes[0]
	name := nd.p.current().Dir() + "/damage.mark"
	c.drop = func(transport.Envelope) int { return 0 }
	nd.damageAt(1)
	c.leap(time.Minute)
	c.drop = nil
	nd.down(1, true)
	nd.writeInto(name, 16<<20, []byte{0})
	nd.open()
	c.elect(0, false)
	for range 5 {
		c.leap(time.Minute)
	}
	if d := nd.p.Damage(); len(d) > 0 {
		t.Fatalf("still damaged: %+v", d)
	}
}

// With an older recovery point, the start indexes a sealed file without its damaged batches.
func TestDamageThatAStartStepsOverKeepsItsTime(t *testing.T) {
	for seed := range uint64(8) {
		c := withGapsAndAnAbort(t)
		nd := c.nodes[0]
		name, at := nd.position(27) // the file's last batch
		_, ts, err := nd.p.current().MaxTimestamp(28)
		if err != nil {
			t.Fatal(err)
		}
		nd.down(seed, false)
		nd.writeInto(name, at, make([]byte, 100))
		nd.open()
		nd.wantYoung(27, ts)
	}
}

func TestDamageInTheActiveFileKeepsItsTime(t *testing.T) {
	const young = 11
	for seed := range uint64(8) {
		c := newCluster(t, 2, func(c *cluster) { c.cfg.Segment.SegmentBytes, c.cfg.Segment.IndexIntervalBytes = 1500, 300 })
		c.elect(0, false)
		nd, now := c.nodes[0], c.clk.Now()
		for i := range 14 {
			at := now.Add(-2 * time.Hour)
			if i == young {
				at = now
			}
			c.writeStamped(at.UnixMilli(), "k", make([]byte, 80))
			c.flow()
		}
		c.leap(10 * time.Second)
		c.leap(10 * time.Second)
		c.flushAll()
		name, at := nd.position(young)
		nd.down(seed, false)
		nd.writeInto(name, at, make([]byte, 100))
		for range 2 { // the second start trusts the first one's index
			nd.open()
			nd.wantYoung(young, now.UnixMilli())
			nd.down(seed, true)
		}
	}
}

// wantYoung checks that neither a lookup nor retention passes the damaged record at an offset,
// which has the timestamp ts.
func (nd *node) wantYoung(offset, ts int64) {
	t := nd.c.t
	t.Helper()
	if found, _, _, err := nd.p.findTime(t.Context(), ts, false); err == nil && found != offset {
		t.Errorf("the lookup skips to offset %d", found)
	}
	nd.wantKept(offset, ts)
}

// wantKept is wantYoung for retention alone.
func (nd *node) wantKept(offset, ts int64) {
	t := nd.c.t
	t.Helper()
	keep := segment.Config{RetentionAge: time.Hour, RetentionBytes: -1}
	if start, _ := nd.p.health.RetentionStart(nd.p.current().Log, time.UnixMilli(ts).Add(time.Hour), keep); start > offset {
		t.Errorf("retention deletes the records below %d", start)
	}
}

func TestAGrownFileWithoutASummaryIsCompacted(t *testing.T) {
	c := withGapsAndAnAbort(t)
	nd := c.nodes[0]
	name, _ := nd.position(2)
	dir, before := nd.p.current().Dir(), nd.p.current().CleanPoint().Clean
	nd.down(1, true)
	info, err := nd.fs.Stat(name)
	if err = errors.Join(err, nd.fs.Remove(dir+"/segment-summaries")); err != nil {
		t.Fatal(err)
	}
	nd.writeInto(name, info.Size, make([]byte, 12))
	nd.open()
	c.elect(0, false)
	nd.tryToClean()
	if p, d := nd.p.current().CleanPoint(), nd.p.Damage(); p.Clean <= before || len(d) > 0 {
		t.Fatalf("compacted up to %d, and %d before; damage: %+v", p.Clean, before, d)
	}
}

func TestCompactionRemovesStrayBytesFromAFileThatLosesNoRecord(t *testing.T) {
	c := withGapsAndAnAbort(t)
	nd := c.nodes[0]
	for _, key := range "ABCDEFGHIJKL" {
		c.write(string(key), make([]byte, 80))
		c.flow()
	}
	c.leap(10 * time.Second)
	c.leap(10 * time.Second)
	c.flushAll()
	name, _ := nd.position(nd.p.current().SealedEnd() - 1)
	dir, sound := nd.p.current().Dir(), nd.backUp(name)
	nd.down(1, true)
	if err := nd.fs.Remove(dir + "/segment-summaries"); err != nil {
		t.Fatal(err)
	}
	nd.writeInto(name, int64(len(sound)), make([]byte, 12))
	nd.open()
	c.elect(0, false)
	nd.scrub() // confirms the list of aborted transactions
	nd.clean()
	if _, _, _, err := nd.p.findTime(t.Context(), c.clk.Now().UnixMilli(), false); err != nil {
		t.Error(err)
	}
	if got := nd.backUp(name); !bytes.Equal(got, sound) {
		t.Errorf("the file has %d bytes, want its original %d", len(got), len(sound))
	}
}
