package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Two offsets have moved into gaps, behind a batch with damaged records. The other replica has
// damage in one of the moved batches. It must not take that batch's offsets for a gap.
func TestADamagedBatchDoesNotHideMovedOffsets(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	c.writeLasting(2)
	for range 2 { // batches at 9 and 15, each behind a gap
		c.writeKeys("a", "b", "c")
		c.writeLasting(1)
	}
	c.writeKeys("a", "b", "c")
	c.writeLasting(60)
	other, moved := c.nodes[0], c.nodes[1]
	c.applyAndCompact(moved)
	want := other.values()[15]
	name, first := moved.position(9)
	_, second := moved.position(15)
	for _, flip := range [][2]int64{{first + 7, 0}, {second + 7, 0}, {second + 7, 1}, {record.BatchOverhead + 3, 0}} {
		if err := moved.fs.FlipBit(name, flip[0], uint(flip[1])); err != nil {
			t.Fatal(err)
		}
	}
	moved.scrub()
	other.damageAt(15)
	c.advance(2 * time.Minute)
	c.wantKeptOrReported(15, want)
}

// The batch at 15 has moved into the gap before it, and other headers of its file have changed too.
func TestOtherDamageDoesNotHideAMovedOffset(t *testing.T) {
	const offset, length, magic, count, records = 7, 11, 16, 60, record.BatchOverhead + 3
	type change struct {
		batch, at int64
		to        byte
	}
	for name, changes := range map[string][]change{
		"count":                {{3, count, 7}, {9, offset, 6}},
		"magic":                {{3, magic, 3}},
		"short length":         {{3, length, 60}},
		"negative length":      {{3, length - 3, 0x80}},
		"last length":          {{78, length, 60}},
		"overlap, then length": {{3, offset, 2}, {51, length, 60}},
		"raised to the end":    {{75, offset, 78}, {78, records, 0xff}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
			c.elect(0, false)
			c.writeLasting(2)
			for range 3 { // batches at 9, 15 and 21, each behind a gap
				c.writeKeys("a", "b", "c")
				c.writeLasting(1)
			}
			c.writeLasting(30)
			c.writeKeys("a", "b", "c")
			c.writeLasting(30)
			other, moved := c.nodes[0], c.nodes[1]
			c.applyAndCompact(moved)
			want := other.values()[15]
			file, pos := moved.position(15)
			writes := map[int64]byte{pos + offset: 12}
			for _, x := range changes {
				_, pos := moved.position(x.batch)
				writes[pos+x.at] = x.to
			}
			for at, b := range writes {
				moved.writeInto(file, at, []byte{b})
			}
			moved.scrub()
			other.damageAt(15)
			c.advance(2 * time.Minute)
			c.wantKeptOrReported(15, want)
		})
	}
}

// Two offsets have moved in the last compacted file, and the next file is lost.
func TestALostFileDoesNotHideMovedOffsets(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	c.writeLasting(2)
	for range 3 { // batches at 9 and 15, each behind a gap
		c.writeKeys("a", "b", "c")
		c.writeLasting(1)
	}
	c.writeLasting(30)
	other, moved := c.nodes[0], c.nodes[1]
	c.applyAndCompact(moved)
	c.writeLasting(60)
	c.applyAndCompact()
	want := other.values()[15]
	name, first := moved.position(9)
	_, second := moved.position(15)
	next, _ := moved.position(moved.p.current().CleanPoint().Holes)
	moved.stop()
	moved.writeInto(name, first+7, []byte{6})
	moved.writeInto(name, second+7, []byte{12})
	if err := moved.fs.Remove(next); err != nil {
		t.Fatal(err)
	}
	moved.open()
	moved.scrub()
	other.damageAt(15)
	c.advance(2 * time.Minute)
	c.wantKeptOrReported(15, want)
}

func (c *cluster) wantKeptOrReported(offset int64, want string) {
	c.t.Helper()
	for _, nd := range c.nodes {
		if len(nd.p.Damage()) == 0 && nd.values()[offset] != want {
			c.t.Errorf("node %d has lost offset %d, and reports no damage", nd.id, offset)
		}
	}
}

// A compacted file is cut behind the batch at 9, whose offset rises. If the batch then ends with
// the segment, only the summary shows that batches are missing.
func TestARaisedOffsetDoesNotHideACut(t *testing.T) {
	for _, gap := range []int64{-1, 0, 1} { // between the batch and the segment's end
		t.Run(fmt.Sprint(gap), func(t *testing.T) {
			c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
			c.elect(0, false)
			c.writeLasting(2)
			for range 3 {
				c.writeKeys("a", "b", "c")
				c.writeLasting(1)
			}
			c.writeLasting(60)
			nd := c.nodes[1]
			c.applyAndCompact(c.nodes...)
			want, end := nd.values(), nd.p.current().Bases(1, 255)[0]
			name, last := nd.position(9)
			_, size := nd.position(15)
			nd.down(1, true)
			b := nd.backUp(name)[:size]
			b[last+7] = byte(end - gap - 3)
			if err := vfs.WriteFileAtomic(nd.fs, name, b); err != nil {
				t.Fatal(err)
			}
			nd.open()
			nd.apply()
			nd.scrub()
			nd.wantRepaired(want)
		})
	}
}
