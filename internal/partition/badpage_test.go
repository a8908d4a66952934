package partition

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/vfs"
)

// badPages is a disk on which reads of the pages in node.bad fail, until the file is replaced.
type badPages struct {
	*vfs.Mem
	nd *node
}

func (d badPages) OpenReadWrite(name string) (vfs.File, error) {
	f, err := d.Mem.OpenReadWrite(name)
	if at, bad := d.nd.bad[name]; bad && err == nil {
		f = badFile{f, at}
	}
	return f, err
}

func (d badPages) Rename(from, to string) error {
	delete(d.nd.bad, to)
	return d.Mem.Rename(from, to)
}

const pageBytes = 4 << 10

type badFile struct {
	vfs.File
	at int64
}

func (f badFile) ReadAt(b []byte, off int64) (int, error) {
	if off < f.at+pageBytes && off+int64(len(b)) > f.at {
		return 0, &fs.PathError{Op: "read", Path: f.Name(), Err: syscall.EIO}
	}
	return f.File.ReadAt(b, off)
}

// withBadPage returns a cluster whose leader can't read a page of a file of its first segment.
func withBadPage(t *testing.T, nodes int, ext string, at int64) *cluster {
	c := newCluster(t, nodes, func(c *cluster) {
		c.cfg.Segment.SegmentBytes, c.cfg.Segment.IndexIntervalBytes = 4*pageBytes, 500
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
	nd.bad = map[string]int64{strings.TrimSuffix(name, ".log") + ext: at}
	nd.open()
	c.elect(0, false)
	return c
}

// unreadable fetches each offset, and returns those that fail.
func (nd *node) unreadable() (offsets []int64) {
	for at := nd.p.LogStart(); at < nd.p.HighWatermark(); at++ {
		_, err := nd.p.Fetch(FetchRequest{Offset: at, MaxBytes: 1 << 20, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
		if errors.Is(err, ErrStorage) {
			offsets = append(offsets, at)
		} else if err != nil {
			nd.c.t.Fatal(err)
		}
	}
	return offsets
}

// A disk reports most damage itself: the read of a sector fails. The replica must be repaired as
// after a wrong checksum, whether a consumer or the scrubber meets the sector.
func TestAPageThatCannotBeReadIsRepaired(t *testing.T) {
	for ext, at := range map[string]int64{".log": pageBytes, ".index": 0, ".timeindex": 0} {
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

// A compacted file has a changed offset, and a bad page that holds no header. So its sum still
// gives the right offset.
func TestABadPageBetweenHeadersLetsNoChangedOffsetStay(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) {
		c.cfg.Compaction, c.cfg.Segment.SegmentBytes = Compaction{Enabled: true}, 4*pageBytes
	})
	c.elect(0, false)
	c.writeLasting(2)
	c.writeKeys("moved")
	for range 4 {
		c.writeKeys("k")
	}
	c.write("large", make([]byte, 3*pageBytes))
	c.writeLasting(40)
	c.applyAndCompact(c.nodes...)
	c.flushAll()
	nd, source := c.nodes[0], c.nodes[1]
	before := nd.values()
	name, at := source.position(6)
	source.down(1, true)
	source.bad = map[string]int64{name: pageBytes}
	if err := source.fs.FlipBit(name, at+7, 0); err != nil { // offset 6 becomes 7
		t.Fatal(err)
	}
	source.open()
	source.apply()
	nd.damageAt(6)
	source.scrub()
	source.wantRepaired(before)
	nd.wantRepaired(before)
}
