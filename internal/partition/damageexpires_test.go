package partition

import (
	"fmt"
	"testing"
	"time"
)

// wantExpiry checks that the records of withYoungRecords stay for their time, and that they and
// their damage are gone afterwards.
func (nd *node) wantExpiry() {
	c := nd.c
	c.t.Helper()
	c.cfg.Segment.RetentionAge = time.Hour
	c.elect(0, false)
	pass := func(d time.Duration) (int64, []Damage) {
		for range 8 {
			c.leap(d)
			c.flow()
			nd.scrub()
		}
		return nd.p.LogStart(), nd.p.Damage()
	}
	if start, damage := pass(6 * time.Minute); start != 0 || len(damage) == 0 {
		c.t.Errorf("within the retention time the log starts at %d, with damage %v", start, damage)
	}
	if start, damage := pass(24 * time.Hour); start != 25 || len(damage) > 0 {
		c.t.Errorf("after a week the log starts at %d, with damage %v", start, damage)
	}
}

// The node has not opened the files since its start, so it knows nothing of their times.
func TestASegmentLostWhileTheNodeRunsExpires(t *testing.T) {
	for _, bases := range [][]int{{0}, {9}, {0, 9}} {
		nd, _ := withYoungRecords(t, 0, 25)
		nd.down(1, true)
		nd.open()
		for _, base := range bases {
			for _, ext := range []string{".log", ".index", ".timeindex"} {
				nd.lose(fmt.Sprintf("%020d%s", base, ext))
			}
		}
		nd.wantExpiry()
	}
}

// Without a recovery point all times are in doubt. Their check ends at the changed headers.
func TestASegmentWhoseTimesCannotBeCheckedExpires(t *testing.T) {
	const epochAt = 14
	nd, _ := withYoungRecords(t, 0, 25)
	nd.clean()
	nd.c.flushAll()
	name, first := nd.position(3)
	_, second := nd.position(6)
	dir := nd.p.current().Dir()
	nd.down(1, true)
	nd.flip(dir+"/recovery-point", 5, 1)
	nd.flip(name, first+epochAt, 1)
	nd.flip(name, second+epochAt, 1)
	nd.open()
	nd.wantExpiry()
}

// The leader's wrong records are older than the right ones, and no other replica takes over.
func TestADivergedLeaderDoesNotExpireYoungRecords(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	for range 2 {
		c.send(batchSpec{records: 4, ts: c.clk.Now().UnixMilli()})
		c.flow()
		c.leap(50 * time.Minute)
	}
	c.flushAll()
	c.leader.recut(4, 8, 4, 4)
	c.leader.scrub()
	if c.settle(); !c.leader.p.health.Diverged() {
		t.Fatal("the leader has not diverged")
	}
	c.cfg.Segment.RetentionAge = 90 * time.Minute
	startAfter := func(d time.Duration) int64 {
		c.leap(d)
		c.flow()
		return c.nodes[1].p.LogStart()
	}
	if start := startAfter(10 * time.Minute); start > 4 {
		t.Errorf("within the retention time a sound replica's log starts at %d", start)
	}
	if start := startAfter(2 * time.Hour); start != 8 {
		t.Errorf("after the retention time the log starts at %d", start)
	}
}
