package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/transport"
)

// An offset changes in the last file of a follower that has never compacted. Before the repair, the
// follower catches up from a compacted leader, whose gap has room for the moved batch.
func TestCatchingUpMakesNoRoomForAMovedBatch(t *testing.T) {
	long.OneThread(t)
	for _, file := range []string{"own", "lane"} {
		for _, before := range []string{"scrub", "stop", "crash", "nothing"} {
			for _, after := range []string{"nothing", "crash"} {
				for i := range long.Or(6, 18) {
					batch, bit := int64(i%3*3), []uint{3, 1, 0, 2, 4, 5}[i/3]
					t.Run(fmt.Sprint(file, ",", before, ",", after, ",", batch, " to ", batch^1<<bit), func(t *testing.T) {
						moveAndCatchUp(t, file, before, after, batch, bit)
					})
				}
			}
		}
	}
}

func moveAndCatchUp(t *testing.T, file, before, after string, batch int64, bit uint) {
	c := threeCompacted(t)
	nd := c.nodes[1]
	c.writeLasting(3)
	if file == "lane" {
		nd.placeAll()
	}
	nd.apply()
	nd.places = nil
	c.advance(10 * time.Second)
	for range 20 {
		c.writeKeys("a", "b", "c")
	}
	c.writeLasting(40)
	c.advance(10 * time.Second)
	c.leader.clean()
	want := c.leader.values()
	name, at := nd.position(batch)
	if err := nd.fs.FlipBit(name, at+7, bit); err != nil {
		t.Fatal(err)
	}
	c.drop = func(env transport.Envelope) int { // the repair gets no answers
		r, err := catchup.DecodeRequest(env.Body)
		if env.Kind == transport.KindDeltaRequest && err == nil && r.To < c.leader.p.EndOffset() {
			return 0
		}
		return 1
	}
	nd.undergo(before)
	nd.catchUpFirst()
	nd.undergo(after)
	nd.wantOnly(want)
	c.advance(time.Minute)
	nd.wantOnly(want)
	c.drop = nil
	nd.wantRepaired(want)
	nd.wantOnly(want)
}

// catchUpFirst is catchUp ahead of the node's other background work.
func (nd *node) catchUpFirst() {
	c := nd.c
	c.t.Helper()
	snap, r := c.stage(nd.id, c.leader.id)
	for i := 0; r.n == 0 && i < 1000; i++ {
		nd.p.stager.Step()
		for len(c.net) > 0 {
			c.deliver()
		}
		c.leader.m.Step()
	}
	if r.n != 1 || r.err != nil {
		c.t.Fatalf("staging: %d answers, %v", r.n, r.err)
	}
	if err := nd.install(snap); err != nil {
		c.t.Fatal(err)
	}
}

func (nd *node) undergo(what string) {
	switch what {
	case "scrub":
		nd.scrub()
	case "stop":
		nd.stop()
		nd.open()
	case "crash":
		nd.crash(1, false)
	}
}

// placeAll writes the unapplied entries to an extent, which the write-ahead log keeps open.
func (nd *node) placeAll() {
	t := nd.c.t
	t.Helper()
	f, err := extent.NewPool(extent.Config{FS: nd.fs, Dir: "/", Clock: nd.c.clk, Number: func() uint32 { return 1 }}).Take()
	if err != nil {
		t.Fatal(err)
	}
	nd.places = map[uint64]extent.Place{}
	for _, e := range nd.c.log[nd.applied-1:] {
		if len(e.Data) > 0 {
			nd.places[e.Index] = extent.Place{File: f, Off: f.Stage(e.Data)}
		}
	}
	if _, err := f.Write(false); err != nil {
		t.Fatal(err)
	}
	if err := f.Unsynced().Sync(); err != nil {
		t.Fatal(err)
	}
}

// wantOnly checks that a read at each offset fails, or returns the next records of want.
func (nd *node) wantOnly(want map[int64]string) {
	t, end := nd.c.t, nd.p.HighWatermark()
	t.Helper()
	for at := range end {
		b, _, err := nd.p.health.Read(at, end, 1, false, nil, nil)
		if err != nil {
			continue
		}
		h, _ := record.ParseHeader(b)
		err = record.Records(b, 1<<20, func(r record.Record) error {
			offset := h.BaseOffset + int64(r.OffsetDelta)
			if want[offset] != string(r.Key)+"="+string(r.Value) || want[at] != "" && h.BaseOffset > at {
				return fmt.Errorf("key %s at offset %d", r.Key, offset)
			}
			return nil
		})
		if err != nil {
			t.Fatalf("a read at %d: %v; damage: %+v", at, err, nd.p.Damage())
		}
	}
}
