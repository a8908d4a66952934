package partition

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
)

// An abort marker's offset rises into a gap, and a fetch makes the list of aborted transactions
// from it. The list must be right once the offset is mended. Otherwise a consumer that begins in
// the gap waits for a marker that it has passed, and skips the producer's committed records.
func TestAMendedMarkerHidesNoCommittedRecords(t *testing.T) {
	for _, name := range []string{"active", "sealed", "sealed and mended for a copy"} {
		t.Run(name, func(t *testing.T) {
			c, nd, marker := withMarkerBeforeGap(t, name == "active")
			file, at := nd.position(marker)
			nd.down(1, true)
			if name != "active" {
				if err := nd.fs.Remove(strings.TrimSuffix(file, "log") + "txnindex"); err != nil {
					t.Fatal(err)
				}
			}
			nd.open()
			c.elect(nd.id, true)
			if err := nd.fs.FlipBit(file, at+7, 2); err != nil {
				t.Fatal(err)
			}
			_ = nd.fetchCommitted(0)
			if !strings.HasSuffix(name, "copy") {
				nd.scrub()
			} else if _, err := segment.ConfirmOffsets(nd.p.current().Log, 0, nil); err != nil {
				t.Fatal(err)
			}
			c.advance(5 * time.Second)
			if got := nd.backUp(file)[at+7]; int64(got) != marker {
				t.Fatalf("the marker still has offset %d", got)
			}
			first := func(x segment.AbortedTxn) bool { return x.First == 0 }
			req := ask(marker + 1)
			req.Committed = true
			if res, err := nd.p.Fetch(req); err != nil || slices.ContainsFunc(res.Aborted, first) {
				t.Errorf("behind the marker at %d: %+v, %v", marker, res.Aborted, err)
			}
			req.Offset = marker
			if res, err := nd.p.Fetch(req); err != nil || !slices.ContainsFunc(res.Aborted, first) {
				t.Errorf("at the marker: %+v, %v", res.Aborted, err)
			}
		})
	}
}

// withMarkerBeforeGap returns a replica with an abort marker, a gap, and a committed transaction of
// the same producer. If copied is set, they are in the active file of a replica that has caught up.
func withMarkerBeforeGap(t *testing.T, copied bool) (c *cluster, nd *node, marker int64) {
	x := &coordinator{number: 1}
	c = newCluster(t, 2, func(c *cluster) {
		c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true, DeleteRetention: time.Hour}
	})
	c.elect(0, false)
	h := &compactedRun{t: t, c: c, x: x, rng: newRand(1), sequences: map[int64]int32{}, open: map[int64][]int{}}
	for i, commit := range []bool{false, true, false} {
		producer := int64(5 + i/2)
		x.number, h.open[producer] = int64(i+1), nil
		h.produce(producer, true, fmt.Sprint(i))
		h.end(producer, commit)
		for range 10 {
			c.write("k", make([]byte, 100))
		}
	}
	c.advance(10 * time.Second)
	c.leader.clean()
	if nd = c.leader; copied {
		nd = c.nodes[1]
		snap, staged := c.stage(1, 0)
		c.fetched(staged)
		if err := nd.install(snap); err != nil {
			t.Fatal(err)
		}
	}
	nd.flush()
	return c, nd, 1
}
