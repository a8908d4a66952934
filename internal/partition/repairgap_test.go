package partition

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
)

// A file of release e197422 has no sum. If its index is rebuilt after a length has changed, the
// headers lead past sound batches. A sum of these headers would prove a gap there.
func TestARepairSkipsNoBatchThatAChangedLengthHides(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	for range 6 {
		c.writeKeys("k")
	}
	for i := range 12 {
		c.write(fmt.Sprintf("b%02d", i), make([]byte, 56))
	}
	c.writeLasting(40)
	c.applyAndCompact(c.nodes...)
	c.advance(time.Minute)
	other, nd := c.nodes[0], c.nodes[1]
	live := nd.values()
	name, at := nd.position(8)
	if _, next := nd.position(9); next-at != 128 {
		t.Fatalf("a batch has %d bytes, want 128", next-at)
	}
	otherName, otherAt := other.position(9)
	c.drop = nothing // until all damage is there
	other.damageAt(9)
	nd.down(1, false)
	err := nd.fs.FlipBit(name, at+10, 0) // the length grows by two batches
	for _, lost := range []string{path.Join(path.Dir(name), "segment-summaries"), strings.TrimSuffix(name, "log") + "index"} {
		err = errors.Join(err, nd.fs.Remove(lost))
	}
	if err != nil {
		t.Fatal(err)
	}
	nd.open()
	nd.apply()
	nd.scrub()
	c.drop = nil
	for range 20 {
		c.advance(5 * time.Second)
	}
	if len(other.p.Damage()) > 0 { // the operator restores the file
		if err := other.fs.FlipBit(otherName, otherAt+record.BatchOverhead+3, 3); err != nil {
			t.Fatal(err)
		}
	}
	other.wantRepaired(live)
	nd.wantRepaired(live)
}

// committedByKey returns the last committed value of each key. Only producer 5 may abort.
func (nd *node) committedByKey() map[string]string {
	l := nd.p.current()
	aborted, err := l.Aborted(nd.p.LogStart(), nd.p.HighWatermark())
	if err != nil {
		nd.c.t.Fatal(err)
	}
	out := map[string]string{}
	for at := nd.p.LogStart(); at < nd.p.HighWatermark(); {
		b, next, err := l.ReadNext(at, nd.p.HighWatermark(), 1, false, nil)
		if err != nil {
			nd.c.t.Fatal(err)
		}
		at = next
		err = record.Each(b, func(h record.Header, b []byte) error {
			if h.Attributes&0x20 != 0 { // a marker
				return nil
			}
			for _, a := range aborted {
				if h.ProducerID == 5 && a.First <= h.BaseOffset && h.BaseOffset < a.Last {
					return nil
				}
			}
			return record.Records(b, 1<<20, func(r record.Record) error {
				if h.BaseOffset+int64(r.OffsetDelta) < nd.p.LogStart() {
					return nil
				}
				if r.Value == nil {
					delete(out, string(r.Key))
				} else {
					out[string(r.Key)] = string(r.Value)
				}
				return nil
			})
		})
		if err != nil {
			nd.c.t.Fatal(err)
		}
	}
	return out
}

// Both replicas have damage in different batches, among gaps, tombstones and markers. A repair may
// wait, but one that ends must leave the same values.
func TestRepairsWithDamageOnBothReplicasChangeNoValue(t *testing.T) {
	long.OneThread(t)
	repaired := 0
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := newRand(seed)
			x := &coordinator{number: 1}
			c := newCluster(t, 2, func(c *cluster) { c.join = x.join; c.cfg.Compaction = Compaction{Enabled: true} })
			c.elect(0, false)
			c.writeKeys("a", "b", "c")
			for seq := range int32(8) {
				b := record.NewBuilder()
				b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = 5, 0, seq, true
				batch, _ := b.Add(1_700_000_000_000, fmt.Append(nil, "k", rng.IntN(5)), fmt.Append(nil, "x", seq)).Build()
				c.leader.p.ProduceTransactional(0, Transaction{ID: "id"}, batch, nil)
				c.flow()
				for i := range 5 {
					switch k := fmt.Sprint("k", rng.IntN(5)); rng.IntN(4) {
					case 0:
						c.write(k, nil)
					case 1, 2:
						c.write(k, fmt.Append(nil, seq, i))
					default:
						c.writeLasting(1)
					}
				}
				if _, err := c.end(Ending{ProducerID: 5, Number: x.number, Commit: rng.IntN(2) == 0, CoordinatorEpoch: 1}); err != nil {
					t.Fatal(err)
				}
				x.number++
			}
			c.writeLasting(40)
			if rng.IntN(3) == 0 {
				c.leader.p.DeleteRecords(int64(1+rng.IntN(25)), func(int64, error) {})
			}
			c.applyAndCompact()
			want := c.nodes[0].committedByKey()
			c.nodes[1].clean()
			for range rng.IntN(5) {
				c.nodes[rng.IntN(2)].clean()
				c.advance(2 * time.Minute)
			}
			c.advance(time.Minute)
			c.drop = nothing // until all damage is there
			near, hit := c.nodes[0].p.LogStart()+rng.Int64N(40), map[int64]bool{}
			for _, nd := range c.nodes {
				var offsets []int64
				for range 1 + rng.IntN(2) {
					b, _, _ := nd.p.current().ReadNext(near+rng.Int64N(10), nd.p.HighWatermark(), 1, false, nil)
					if h, _ := record.ParseHeader(b); !hit[h.BaseOffset] {
						hit[h.BaseOffset], offsets = true, append(offsets, h.BaseOffset)
					}
				}
				slices.Sort(offsets)
				for _, offset := range slices.Backward(offsets) { // damageAt reads the batches in front
					if seed%2 == 0 {
						nd.damageAt(offset)
					} else {
						nd.zeroAt(offset, 20+rng.IntN(50))
					}
				}
			}
			c.drop = nil
			for range 20 {
				c.advance(5 * time.Second)
			}
			for _, nd := range c.nodes {
				if nd.scrub(); len(nd.p.Damage()) > 0 {
					continue
				}
				repaired++
				if got := nd.committedByKey(); !maps.Equal(got, want) {
					t.Fatalf("node %d has %v, want %v", nd.id, got, want)
				}
			}
		})
	}
	if t.Logf("%d repairs", repaired); repaired == 0 {
		t.Fatal("no repair has ended")
	}
}
