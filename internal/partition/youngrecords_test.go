package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing"
	"time"
)

// withYoungRecords returns an only replica with 25 flushed records, nine in a file. Those in
// [from, to) have the timestamp now, and the others are two hours older. The first two share a key.
func withYoungRecords(t *testing.T, from, to int64) (nd *node, now int64) {
	c := newCluster(t, 1, func(c *cluster) {
		c.cfg.Segment.SegmentBytes, c.cfg.Segment.IndexIntervalBytes = 1500, 200
		c.cfg.Compaction.Enabled = true
	})
	c.elect(0, false)
	now = c.clk.Now().UnixMilli()
	for i := range int64(25) {
		ts := now - 2*time.Hour.Milliseconds() + i
		if from <= i && i < to {
			ts = now
		}
		c.writeStamped(ts, fmt.Sprint(max(i, 1)), make([]byte, 80))
	}
	c.leap(10 * time.Second)
	c.leap(10 * time.Second)
	c.flushAll()
	return c.nodes[0], now
}

func TestACutKeepsTheLargestTimeOfAChangedHeader(t *testing.T) {
	const young, timesAt = 19, 27
	nd, now := withYoungRecords(t, young, young+1)
	nd.c.writeStamped(now, "behind the checkpoint", nil)
	name, at := nd.position(young)
	nd.down(1, true)
	nd.writeInto(name, at+timesAt, make([]byte, 16))
	nd.open()
	nd.wantKept(young, now)
}

func TestBatchesBehindARaisedOffsetKeepTheirTime(t *testing.T) {
	const raised, young, last = 2, 4, 8
	nd, now := withYoungRecords(t, young, 25)
	nd.clean()
	name, at := nd.position(raised)
	dir := nd.p.current().Dir()
	nd.down(1, true)
	nd.writeInto(name, at, binary.BigEndian.AppendUint64(nil, last))
	if err := errors.Join(nd.fs.Remove(dir+"/recovery-point"), nd.fs.Remove(dir+"/segment-summaries")); err != nil {
		t.Fatal(err)
	}
	nd.open()
	nd.wantKept(young, now)
}

// Without summaries the start does not notice the loss, and retention may come before the scrubber.
func TestRetentionStopsAtALostFileWithoutASummary(t *testing.T) {
	const young = 9
	nd, now := withYoungRecords(t, young, 25)
	name, _ := nd.position(young)
	dir := nd.p.current().Dir()
	nd.down(1, true)
	if err := errors.Join(nd.fs.Remove(name), nd.fs.Remove(dir+"/segment-summaries")); err != nil {
		t.Fatal(err)
	}
	nd.c.cfg.Segment.RetentionAge, nd.c.cfg.Segment.RetentionBytes = time.Hour, -1
	nd.open()
	nd.wantKept(young, now)
	nd.c.elect(0, false)
	for range 3 {
		nd.c.leap(time.Minute)
		nd.c.flow()
	}
	if start := nd.p.LogStart(); start > young {
		t.Errorf("the log starts at %d", start)
	}
}

// With write caching, a power cut may take the entry that has the recovery point's largest time.
func TestACutOfTheYoungestBatchKeepsTheTimeOfAChangedHeader(t *testing.T) {
	const young, timesAt = 19, 27
	nd, now := withYoungRecords(t, young, young+1)
	c, entries := nd.c, len(nd.c.log)
	c.writeStamped(now+1, "behind the checkpoint", nil)
	nd.holdCP = true
	nd.flush()
	nd.holdCP, nd.cps, c.log = false, nil, c.log[:entries]
	name, at := nd.position(young)
	nd.down(1, true)
	nd.writeInto(name, at+timesAt, make([]byte, 16))
	c.cfg.Segment.RetentionAge = time.Hour
	nd.open()
	c.elect(0, false)
	for range 3 {
		c.leap(time.Minute)
		c.flow()
	}
	if start := nd.p.LogStart(); start > young {
		t.Errorf("the log starts at %d", start)
	}
}

// The time of the file's last write counts only until the header is put right.
func TestAMendedFileExpiresByItsRecords(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Segment.SegmentBytes = 1500 })
	c.elect(0, false)
	nd, old := c.nodes[0], c.clk.Now().Add(-2*time.Hour).UnixMilli()
	for range 25 {
		c.writeStamped(old, "k", make([]byte, 80))
	}
	c.leap(10 * time.Second)
	c.leap(10 * time.Second)
	c.flushAll()
	name, at := nd.position(4)
	nd.down(1, true)
	nd.flip(name, at+6, 1) // in the offset
	c.cfg.Segment.RetentionAge = time.Hour
	nd.open()
	c.elect(0, false)
	for range 3 {
		c.leap(6 * time.Minute)
		c.flow()
		nd.scrub()
	}
	if start, damage := nd.p.LogStart(), nd.p.Damage(); start != 25 || len(damage) > 0 {
		t.Errorf("the log starts at %d, with damage %v", start, damage)
	}
}
