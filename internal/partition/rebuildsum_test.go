package partition

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/transport"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The follower's file has lost its end. Its summary still says which batches it had.
func TestTheRepairOfACutFileDoesNotSpreadWrongRecords(t *testing.T) {
	c := withSecondTerm(t)
	want, nd := c.leader.values(), c.nodes[2]
	c.leader.recut(8, 12, 4, 4)
	c.advance(10 * time.Second)
	name, at := nd.position(8)
	nd.down(1, false)
	f, err := nd.fs.OpenReadWrite(name)
	if err == nil {
		err = errors.Join(f.Truncate(at), f.Sync(), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	nd.open()
	nd.apply()
	c.wantOutvoted(want)
}

// Release e197422 wrote no summaries, so a file may get its sum after later batches were lost. That
// sum does not contradict the only source that is up.
func TestASumOfTheRemainingBatchesDoesNotHoldUpARepair(t *testing.T) {
	for name, keep := range map[string]int64{"lost": -1, "emptied": 0, "cut": 8} {
		t.Run(name, func(t *testing.T) {
			c := withReplicas(t, 3, 3)
			want, nd := c.leader.values(), c.nodes[2]
			file, at := nd.position(nd.p.current().Bases(1, 200)[0] + max(keep, 0))
			rest := nd.backUp(file)[:at]
			c.nodes[1].down(1, false)
			nd.olderRelease()
			nd.lose("segment-summaries")
			nd.down(1, true)
			err := nd.fs.Remove(file)
			if err == nil && keep >= 0 {
				err = vfs.WriteFileAtomic(nd.fs, file, rest)
			}
			if err != nil {
				t.Fatal(err)
			}
			nd.open()
			nd.apply()
			nd.scrub()
			nd.wantRepaired(want)
		})
	}
}

// The follower's file has stray bytes at its end. Its summary still says which batches it had.
func TestTheRepairOfAGrownFileDoesNotSpreadWrongRecords(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want, nd := c.leader.values(), c.nodes[2]
	c.leader.recut(8, 12, 4, 4)
	file, at := nd.position(8)
	nd.flip(file, at+16, 2) // the magic
	nd.writeInto(file, int64(len(nd.backUp(file))), make([]byte, 100))
	nd.crash(1, false)
	nd.apply()
	nd.scrub()
	c.wantOutvoted(want)
}

// A file gets the sum of its remaining batches, and the next file is lost before the repair. The
// batches that no sum covers then lie in the middle of the rebuild.
func TestBatchesBetweenTwoSumsDoNotHoldUpARepair(t *testing.T) {
	for name, cut := range map[string]bool{"lost": false, "cut": true} {
		t.Run(name, func(t *testing.T) {
			c := withReplicas(t, 3, 3)
			want, nd := c.leader.values(), c.nodes[2]
			bases := nd.p.current().Bases(1, 200)
			file, at := nd.position(bases[0] + 8)
			next, _ := nd.position(bases[1])
			rest := nd.backUp(file)[:at]
			c.nodes[1].down(1, false)
			nd.olderRelease()
			nd.lose("segment-summaries")
			nd.down(1, true)
			c.drop = func(transport.Envelope) int { return 0 }
			err := nd.fs.Remove(file)
			if err == nil && cut {
				err = vfs.WriteFileAtomic(nd.fs, file, rest)
			}
			if err != nil {
				t.Fatal(err)
			}
			nd.open()
			nd.apply()
			nd.scrub()
			nd.stop()
			if err := nd.fs.Remove(next); err != nil {
				t.Fatal(err)
			}
			c.drop = nil
			nd.open()
			nd.apply()
			nd.scrub()
			nd.wantRepaired(want)
		})
	}
}

// A damaged file is rebuilt together with the next one, which is lost. The damaged file's summary
// still says which batches it had, also if the lost file was active and had none.
func TestALostFileDoesNotLetWrongRecordsSpreadIntoThePreviousOne(t *testing.T) {
	for name, x := range map[string]struct{ fromEnd, strayBytes int }{
		"the active file":     {1, 0},
		"behind a grown file": {2, 100},
	} {
		t.Run(name, func(t *testing.T) {
			c := withReplicas(t, 3, 3)
			c.flushAll()
			want, nd := c.leader.values(), c.nodes[2]
			bases := nd.p.current().Bases(0, 200)
			i := len(bases) - x.fromEnd
			offset := bases[i-1] + 8
			c.leader.recut(offset, offset+4, 4, 4)
			file, at := nd.position(offset)
			lost, _ := nd.position(bases[i])
			nd.stop()
			nd.flip(file, at+70, 2) // in the records
			nd.writeInto(file, int64(len(nd.backUp(file))), make([]byte, x.strayBytes))
			if err := nd.fs.Remove(lost); err != nil {
				t.Fatal(err)
			}
			nd.open()
			nd.apply()
			nd.scrub()
			c.wantOutvoted(want)
		})
	}
}

// The active file is lost, so a start finds the damaged file last, and seals it again.
func TestAFileThatIsSealedAgainDoesNotTakeWrongRecords(t *testing.T) {
	for name, strayBytes := range map[string]int{"before an empty file": 0, "grown": 100} {
		t.Run(name, func(t *testing.T) {
			c := withReplicas(t, 3, 3)
			want, nd := c.leader.values(), c.nodes[2]
			if strayBytes == 0 {
				nd.p.current().RollOld(c.clk.Now().Add(time.Hour), segment.Config{SegmentAge: 1})
			}
			if _, err := nd.p.current().Flush(); err != nil {
				t.Fatal(err)
			}
			active := slices.Max(nd.p.current().Bases(0, 200))
			c.leader.recut(active-4, active, 4, 4)
			file, at := nd.position(active - 4)
			nd.stop()
			nd.flip(file, at+70, 2) // in the records
			nd.writeInto(file, int64(len(nd.backUp(file))), make([]byte, strayBytes))
			if err := nd.fs.Remove(fmt.Sprintf("%s/%020d.log", path.Dir(file), active)); err != nil {
				t.Fatal(err)
			}
			nd.open()
			nd.apply()
			nd.scrub()
			c.wantOutvoted(want)
		})
	}
}

// Zeros begin behind the CRC of a file's last batch, and reach beyond the file. The batch seems to
// have fewer offsets, but the file is no restored one that has outgrown its summary.
func TestAFileWithAnOverwrittenEndDoesNotTakeWrongRecords(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want, nd := c.leader.values(), c.nodes[2]
	end := nd.p.current().Bases(1, 200)[0]
	c.leader.recut(end-4, end, 4, 4)
	file, at := nd.position(end - 4)
	nd.stop()
	nd.writeInto(file, at+21, make([]byte, 512))
	nd.open()
	nd.apply()
	nd.scrub()
	c.wantOutvoted(want)
}
