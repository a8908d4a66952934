package partition

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
)

// These tests change a header before a scrubber has read it.

// A consumer that begins at a time must not skip a batch whose header names an earlier time, or no
// records, by damage.
func TestALookupByTimeSkipsNoDamagedBatch(t *testing.T) {
	for _, field := range []int64{37, 60} { // the time is 35 years earlier; the count is 0
		c := newCluster(t, 1, func(c *cluster) { c.cfg.TimestampType = LogAppendTime })
		c.elect(0, false)
		nd := c.nodes[0]
		for range 3 {
			c.advance(time.Second)
			c.send(batchSpec{})
			c.flow()
		}
		c.flushAll()
		name, at := nd.position(1)
		if err := nd.fs.FlipBit(name, at+field, 0); err != nil {
			t.Fatal(err)
		}
		since := c.clk.Now().Add(-1500 * time.Millisecond).UnixMilli()
		offset, _, _, err := nd.p.findTime(context.Background(), since, false)
		if offset != 1 && !errors.Is(err, ErrDamaged) {
			t.Errorf("byte %d: the lookup finds offset %d, %v", field, offset, err)
		}
	}
}

// A segment has no time index, as after a repair. The new index must not take the time of the only
// young batch from a damaged header.
func TestANewTimeIndexDeletesNoRecords(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.TimestampType = LogAppendTime })
	c.elect(0, false)
	c.send(batchSpec{})
	c.flow()
	c.clk.Advance(48 * time.Hour)
	c.settle()
	c.send(batchSpec{})
	c.flow()
	c.send(batchSpec{value: strings.Repeat("x", 4<<10)}) // begins the next segment
	c.flow()
	_, at := c.nodes[0].position(1)
	c.keepsRecords(func(fs *vfs.Mem, segment string) {
		if err := errors.Join(fs.Remove(segment+".timeindex"), fs.FlipBit(segment+".log", at+37, 0)); err != nil {
			t.Fatal(err)
		}
	})
}

// Two offsets have changed in a compacted segment, so its sum can't mend them.
func TestTwoChangedOffsetsAreNotCopiedToAnotherReplica(t *testing.T) {
	c := compactedCluster(t)
	l, f := c.nodes[0], c.nodes[1]
	for i := range 60 {
		c.write(fmt.Sprint("stays", i), fmt.Appendf(nil, "%0100d", i))
		c.write("k", fmt.Appendf(nil, "%0100d", i))
	}
	c.advance(10 * time.Second)
	l.clean()
	c.advance(10 * time.Second)
	want := l.values()
	l.flipOffset(l.flipOffset(40) + 1)
	snap, r := c.stage(1, 0)
	for i := 0; i < 20 && r.n == 0; i++ {
		c.settle()
		c.advance(100 * time.Millisecond)
	}
	if r.n == 0 || r.err != nil {
		if len(l.p.Damage()) == 0 {
			t.Error("the leader has not reported its damage")
		}
		return
	}
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	f.scrub()
	got := f.values()
	for off, v := range want {
		if off >= 15 && got[off] != v { // the follower has not compacted its own records
			t.Errorf("the follower has %.12q at offset %d, not %.12q", got[off], off, v)
		}
	}
}

// readOnlyBadPage is badPages for the tools, which open files only to read them.
type readOnlyBadPage struct{ badPages }

func (d readOnlyBadPage) Open(name string) (vfs.File, error) { return d.OpenReadWrite(name) }

// The tools name a page that can't be read as damage, and go on behind it.
func TestTheToolsReadOnBehindABadPage(t *testing.T) {
	nd := withBadPage(t, 1, ".log", pageBytes).nodes[0]
	disk, dir := readOnlyBadPage{badPages{nd.fs, nd}}, nd.p.current().Dir()
	rep, err := segment.VerifyDir(disk, dir, 0, -1)
	if err != nil || rep.Sound() || rep.End != nd.p.HighWatermark() {
		t.Errorf("verify: %v", err)
	}
	name, _ := nd.position(0)
	damaged, behind := 0, 0
	err = segment.ScanFile(disk, name, -1, math.MaxInt64, 0, nil, func(_ record.Header, _ []byte, pos int64, bad *segment.DamageError) error {
		if bad != nil {
			damaged++
		} else if pos > pageBytes {
			behind++
		}
		return nil
	})
	if err != nil || damaged != 1 || behind == 0 {
		t.Errorf("dump: %d damaged places, %d batches behind the page, %v", damaged, behind, err)
	}
}

// The header of a compacted batch names too low a last offset. A consumer whose place is in the
// batch must not take the rest for a gap.
func TestAShortenedBatchIsNoGap(t *testing.T) {
	c := compactedCluster(t)
	nd := c.nodes[0]
	base := nd.p.HighWatermark()
	c.send(batchSpec{records: 4})
	c.flow()
	for i := range 60 {
		c.write(fmt.Sprint("k", i%2), fmt.Appendf(nil, "%0100d", i))
		c.write(fmt.Sprint("stays", i), nil)
	}
	c.advance(10 * time.Second)
	nd.clean()
	name, at := nd.position(base)
	if err := nd.fs.FlipBit(name, at+26, 1); err != nil { // the last offset is base+1
		t.Fatal(err)
	}
	nd.crash(1, true)
	c.elect(0, false)
	res, err := nd.p.Fetch(FetchRequest{Offset: base + 2, MaxBytes: 1 << 10, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
	if !errors.Is(err, ErrDamaged) {
		h, _ := record.ParseHeader(res.Records)
		t.Errorf("a fetch at %d returns the batch at %d, %v", base+2, h.BaseOffset, err)
	}
}

// A client that is told too high a leader epoch takes all later metadata for outdated.
func TestTheEarliestOffsetHasNoChangedEpoch(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	nd := c.nodes[0]
	c.send(batchSpec{})
	c.flow()
	c.flushAll()
	name, at := nd.position(0)
	if err := nd.fs.FlipBit(name, at+12, 0); err != nil {
		t.Fatal(err)
	}
	if _, epoch := nd.p.earliest(); epoch > nd.p.LeaderEpoch() {
		t.Errorf("leader epoch %d", epoch)
	}
}
