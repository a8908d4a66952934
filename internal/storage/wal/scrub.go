package wal

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Scrubber reads the durable part of the log again, and verifies all checksums. It needs no lock of
// the writer for that, because durable bytes are not written again, and a file is not reused while
// it is read. Only one goroutine may use a Scrubber.
type Scrubber struct {
	log      *Log
	lastFile uint32 // the last file of the pass

	// The next Step begins at the offset off of the file seq, or in the next file after it.
	seq uint32
	off int64
}

// Hit describes corruption that a Scrubber has found. Group is the group that needs the corrupt
// bytes, 0 if there is none.
type Hit struct {
	Group  uint64
	Damage Damage
	// Applied says that the corrupt bytes hold entries that the group has applied. Its next checkpoint covers them.
	Applied bool

	at badBytes
}

// badBytes are the bytes [off, end) of the file seq. A checkpoint among them has the position blockOff.
type badBytes struct {
	seq                uint32
	off, end, blockOff int64
}

// Recheck returns h without its group, if that needs the corrupt bytes no more.
func (l *Log) Recheck(h Hit) Hit {
	g := l.Group(h.Group)
	if g == nil {
		return Hit{Damage: h.Damage}
	}

	needed, _ := g.needsBytes(h.at)
	if !needed && g.Damage() == nil {
		return Hit{Damage: h.Damage}
	}
	return h
}

// Scrubbed is the result of one Scrubber.Step.
type Scrubbed struct {
	Bytes int64
	Hits  []Hit
	Done  bool // the pass has reached its end
}

// Scrub begins a pass over the log. Files that are begun later are left to the next pass, because
// the log may grow faster than it is read.
func (l *Log) Scrub() *Scrubber {
	durable := pos(l.durableHint.Load())
	return &Scrubber{log: l, lastFile: durable.seq()}
}

// Step reads about maxBytes more, at least one block. Errors are those of the file system.
func (c *Scrubber) Step(maxBytes int64) (out Scrubbed, err error) {
	f, limit := c.holdFile()
	if f == nil {
		return Scrubbed{Done: true}, nil
	}
	defer f.release()
	if f.seq != c.seq {
		c.seq = f.seq
		c.off = headerSize
	}

	// The bytes are dropped from the page cache first, so that they come from the disk.
	begin := c.off
	length := min(maxBytes, limit-begin)
	vfs.DropCache(f.f, begin, length)
	c.log.files.io.Load(iosched.Scrub, f.f, begin, begin+length)

	r := &reader{limits: &c.log.opt.Limits, f: f.f, name: f.name, seq: f.seq, size: limit, wantTag: &f.tag}
	for c.off < limit && out.Bytes < maxBytes {
		hits, next, err := c.checkBlock(f, r)
		if err != nil {
			return out, err
		}
		out.Hits = append(out.Hits, hits...)
		out.Bytes += next - c.off
		c.off = next
	}
	vfs.DropCache(f.f, begin, c.off-begin)

	if c.off >= limit {
		c.seq++
		c.off = headerSize
	}
	return out, nil
}

// checkBlock verifies the block at c.off of f, which r reads. It returns the corruption in the block, and where the next
// block begins.
func (c *Scrubber) checkBlock(f *file, r *reader) (hits []Hit, next int64, err error) {
	b, ok, err := r.blockAt(c.off, r.size, false)
	if err != nil {
		return nil, 0, err
	}
	if ok {
		return c.log.badRecords(f, b), b.end(), nil
	}

	// Without a directory, any group may have had records in the range.
	next, err = r.skipInvalid(c.off, r.size)
	if err != nil {
		return nil, 0, err
	}
	hits = c.log.hits(c.log.Groups(), f, c.off, next, c.off, reasonInvalidBlock)
	c.noteUnreadable(f.seq)
	return hits, next, nil
}

// noteUnreadable has the log free its files up to seq, which has an unreadable block. A restart
// can't tell whether a group needed that block: it would quarantine the block's groups, or fail. On
// a nearly full disk, where the copies could stop the log, this waits for the scrubber's next pass.
func (c *Scrubber) noteUnreadable(seq uint32) {
	l := c.log
	if !l.hasAmpleSpace() {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.discardUpTo = max(l.discardUpTo, seq)
	l.wake.Signal()
}

// holdFile returns the file to read next, which the caller must release, and up to where it is durable.
// It returns nil at the end of the pass.
func (c *Scrubber) holdFile() (*file, int64) {
	s := &c.log.files
	durable := pos(c.log.durableHint.Load())
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, f := range s.list {
		if f.seq < c.seq || f.seq > c.lastFile {
			continue
		}

		limit := f.end.Load()
		if f.seq == durable.seq() {
			limit = durable.off()
		}
		off := int64(headerSize)
		if f.seq == c.seq {
			off = max(off, c.off)
		}

		if off < limit {
			f.readers.Add(1)
			return f, limit
		}
	}
	return nil, 0
}

// badRecords returns a Hit for each record of b whose body is corrupt.
func (l *Log) badRecords(f *file, b *block) (hits []Hit) {
	end := b.bodiesOff()
	for i := range b.recs {
		rec := &b.recs[i]
		off := end
		end += int64(rec.bodyLen)
		if !b.bad[i] {
			continue
		}

		// A group knows its checkpoint by the position of the block. No block begins at the offset of an entry's body.
		blockOff := b.off
		if rec.kind.hasEntryBody() {
			blockOff = off
		}

		// Only the record's own group is affected. Other groups may have an intact checkpoint
		// in the same block.
		reason := fmt.Sprintf("the %s record at index %d does not have the checksum it was written with", rec.kind, rec.index)
		hits = append(hits, l.hits([]uint64{rec.group}, f, off, end, blockOff, reason)...)
	}
	return hits
}

// hits returns a Hit for each of the given groups that needs bytes of [off, end) of a file, or
// whose checkpoint or hard state is in the block at blockOff. If there is none, it returns one
// without a group, unless corruption in this file has caused one of the groups to be quarantined:
// that group has forgotten its records, and may have needed these bytes.
func (l *Log) hits(groups []uint64, f *file, off, end, blockOff int64, reason string) (hits []Hit) {
	damage := Damage{File: f.name, Offset: off, Reason: reason}
	at := badBytes{seq: f.seq, off: off, end: end, blockOff: blockOff}
	quarantined := false
	for _, id := range groups {
		g := l.Group(id)
		if g == nil {
			continue
		}

		if needed, applied := g.needsBytes(at); needed {
			hits = append(hits, Hit{Group: id, Damage: damage, Applied: applied, at: at})
		} else if earlier := g.Damage(); earlier != nil && earlier.File == f.name {
			quarantined = true
		}
	}

	if len(hits) == 0 && !quarantined {
		hits = append(hits, Hit{Damage: damage})
	}
	return hits
}

// needsBytes says whether a restart would need some of the bytes, and whether they hold live entries that are applied.
func (g *Group) needsBytes(b badBytes) (needed, applied bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	for i, where := range g.locs {
		index := g.locFirst + uint64(i)
		if index <= g.written.cpIndex || where.placed() || where.seq != b.seq {
			continue
		}

		entryOff := int64(where.off)
		entryEnd := entryOff + max(where.bytes(), 1) // An entry without data needs its record, too.
		if entryOff < b.end && entryEnd > b.off {
			return true, index <= g.applied
		}
	}

	affected := func(block pos) bool {
		inRange := block.off() >= b.off && block.off() < b.end
		return block.seq() == b.seq && (block.off() == b.blockOff || inRange)
	}

	// The hard state is in its block's directory, so a corrupt body does not affect it.
	wholeBlock := b.off == b.blockOff
	return affected(g.written.cpPos) || wholeBlock && affected(g.written.hsPos), false
}
