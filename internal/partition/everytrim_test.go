package partition

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
)

// smallLogEnd is the end of the log that a trimCase writes. Its first two files have
// smallLogBatches batches before a compaction.
const smallLogEnd, smallLogBatches = 17, 8

// The bytes of a batch that are changed.
const (
	farLength  = 10 // the batch then ends behind the file
	nearLength = 11 // within it
	lastByte   = -1
)

// trimCase is a small log with damage around its start.
type trimCase struct {
	nodes, hit int // replicas, and how many of them have the damage
	compacted  bool
	start      int64
	batches    [2]int   // the damaged ones; both may be the same
	bytes      [2]int64 // the changed byte in each
	event      string
}

// placedBatch is a batch and its place on the disk.
type placedBatch struct {
	record.Header
	data []byte
	file string
	at   int64
}

func trimCases() (all []trimCase) {
	for _, replicas := range [][2]int{{1, 1}, {3, 3}, {3, 1}} {
		for _, compacted := range []bool{false, true} {
			for start := range int64(14) {
				for i := range smallLogBatches {
					for j := i; j < smallLogBatches; j++ {
						for _, at := range [][2]int64{{farLength, nearLength}, {nearLength, lastByte}, {lastByte, farLength}} {
							for _, event := range []string{"trim1", "trim4", "kill", "power cut", "report"} {
								all = append(all, trimCase{replicas[0], replicas[1], compacted, start, [2]int{i, j}, at, event})
							}
						}
					}
				}
			}
		}
	}
	return all
}

// Every log start meets every one or two damaged batches, and an event follows each step of the
// repair. Sound records become readable, and a lost one never passes for a gap. The test takes a
// sample. With CHRONIK_TRIM_CASES=A-B/N it takes every Nth case from A up to B.
func TestEveryLogStartBesideDamage(t *testing.T) {
	long.OneThread(t)
	all := trimCases()
	first, end, stride := 0, len(all), 4621
	if s := os.Getenv("CHRONIK_TRIM_CASES"); s != "" {
		if _, err := fmt.Sscanf(s, "%d-%d/%d", &first, &end, &stride); err != nil {
			t.Fatal(err)
		}
	}
	for i := first; i < min(end, len(all)); i += stride {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			for steps := 0; all[i].run(t, steps); steps++ {
			}
		})
	}
}

// A consumer of committed records fails at a header of an only replica's file, again and again. Its
// reports must not keep other consumers from the sound records at its offset.
func TestKnownDamageIsNotReportedAtSoundRecords(t *testing.T) {
	for name, x := range map[string]trimCase{
		"below the start, in front of more": {start: 6, batches: [2]int{1, 5}, bytes: [2]int64{farLength, lastByte}},
		"behind another damaged batch":      {batches: [2]int{2, 3}, bytes: [2]int64{lastByte, farLength}},
		"behind a wrong length":             {batches: [2]int{2, 2}, bytes: [2]int64{nearLength}},
	} {
		x.nodes, x.hit = 1, 1
		t.Run(name, func(t *testing.T) { x.run(t, 0) })
	}
}

// write returns a cluster with the undamaged log, and its batches.
func (x trimCase) write(t *testing.T) (c *cluster, batches []placedBatch) {
	co := &coordinator{number: 1}
	c = newCluster(t, x.nodes, func(c *cluster) {
		c.join, c.cfg.Compaction = co.join, Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
		c.cfg.Segment.SegmentBytes, c.limits.DeltaChunkBytes = 750, 250
	})
	c.elect(0, false)
	c.writeKeys("first")
	c.writeLasting(1)
	c.writeKeys("a", "b")
	c.writeKeys("a", "b")
	c.sendTxn(batchSpec{producer: 5, value: "aborted"})
	if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
		t.Fatal(err)
	}
	c.writeLasting(1)
	c.writeKeys("last")
	c.writeKeys(string(make([]byte, 500)), "y", "z")
	c.flow()
	c.leap(10 * time.Second)
	for _, nd := range c.nodes {
		if x.compacted {
			nd.clean()
		}
	}
	for next := int64(0); next < smallLogEnd; {
		b, after, err := c.leader.p.current().ReadNext(next, smallLogEnd, 1, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		h, _ := record.ParseHeader(b)
		file, at := c.leader.position(h.BaseOffset)
		batches, next = append(batches, placedBatch{h, b, file, at}), after
	}
	return c, batches
}

// leap is advance in one step.
func (c *cluster) leap(d time.Duration) {
	c.clk.Advance(d)
	c.settle()
}

// run lets the event happen after some steps, and says whether the repair was still working then.
func (x trimCase) run(t *testing.T, steps int) (more bool) {
	c, batches := x.write(t)
	leader := c.leader
	if x.batches[1] >= len(batches)-1 {
		return false
	}
	leader.startsAt(x.start)
	c.leap(10 * time.Second)
	for _, nd := range c.nodes[:x.hit] {
		for i, n := range slices.Compact(slices.Clone(x.batches[:])) {
			b := batches[n]
			if _, err := nd.fs.Stat(b.file); err != nil { // the trim has deleted it
				continue
			}
			if err := nd.fs.FlipBit(b.file, b.at+(x.bytes[i]+int64(b.Size()))%int64(b.Size()), 3); err != nil {
				t.Fatal(err)
			}
			_ = nd.fs.Remove(b.file[:len(b.file)-len("log")] + "txnindex")
		}
		nd.crash(1, true)
	}
	c.elect(0, false)
	consume := func() {
		for _, nd := range c.nodes {
			for offset := nd.p.LogStart(); offset < smallLogEnd; offset++ {
				_ = nd.fetchCommitted(offset)
			}
		}
	}
	for _, nd := range c.nodes {
		_ = nd.fetchCommitted(x.start)
	}
	for range steps {
		c.step()
	}
	more = c.anyReady()
	switch x.event {
	case "trim1", "trim4":
		leader.p.DeleteRecords(x.start+int64(x.event[4]-'0'), func(int64, error) {})
		c.flow()
	case "kill", "power cut":
		leader.crash(uint64(steps), x.event == "kill")
		c.elect(0, false)
	case "report":
		consume()
	}
	c.settle()
	for range 4 {
		if err := x.check(leader, batches, false); err != nil {
			t.Fatalf("%+v, %d steps: %v\ndamage: %+v", x, steps, err, leader.p.Damage())
		}
		consume()
		c.leap(61 * time.Second)
		c.leap(6 * time.Second)
	}
	consume()
	if err := x.check(leader, batches, true); err != nil {
		t.Fatalf("%+v, %d steps: %v\ndamage: %+v", x, steps, err, leader.p.Damage())
	}
	for _, nd := range c.nodes {
		nd.stop()
		nd.m, nd.p = nil, nil
	}
	return more
}

// check fetches at each offset. An answer must have the right batch. With final, only batches that
// no replica has, and the gaps beside them, may be refused.
func (x trimCase) check(nd *node, batches []placedBatch, final bool) error {
	lost := func(i int) bool { return x.hit == x.nodes && slices.Contains(x.batches[:], i) }
	whole := true
	for offset := int64(smallLogEnd - 1); offset >= nd.p.LogStart(); offset-- {
		i := slices.IndexFunc(batches, func(b placedBatch) bool { return b.LastOffset() >= offset })
		mayFail := lost(i) || offset < batches[i].BaseOffset && lost(i-1)
		whole = whole && !mayFail
		res, err := nd.p.Fetch(ask(offset))
		switch {
		case err == nil && !bytes.HasPrefix(res.Records, batches[i].data):
			return fmt.Errorf("offset %d: another batch than that at %d", offset, batches[i].BaseOffset)
		case err != nil && (!errors.Is(err, ErrDamaged) || final && !mayFail):
			return fmt.Errorf("offset %d: %w", offset, err)
		}
	}
	if !final || !whole { // a lost batch may be a marker
		return nil
	}
	for offset := nd.p.LogStart(); offset < smallLogEnd; offset++ {
		if err := nd.fetchCommitted(offset); err != nil {
			return fmt.Errorf("committed records at offset %d: %w", offset, err)
		}
	}
	if nd.unfit {
		return errors.New("the replica is unfit")
	}
	return nil
}
