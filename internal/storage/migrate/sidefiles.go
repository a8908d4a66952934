package migrate

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"math"
	"path/filepath"
	"slices"
	"sort"

	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// everything is above all offsets.
const everything = math.MaxInt64

var be = binary.BigEndian

// checkedText returns the text in b, which must be followed by a separator and the text's CRC-32C in hex. It returns
// nil if the CRC does not match.
func checkedText(b []byte) []byte {
	const crcDigits = 8
	b = bytes.TrimRight(b, " \n")
	separator := len(b) - crcDigits - 1
	if separator <= 0 {
		return nil
	}

	text := b[:separator]
	if string(b[separator+1:]) != fmt.Sprintf("%08x", crc32.Checksum(text, castagnoli)) {
		return nil
	}
	return text
}

// summary describes the file of the offsets [base, end).
type summary struct {
	base, end int64
	bytes     int64
	batches   int64 // -1 if there is no checksum; then the file had at least this many bytes
	sum       uint64
}

// point is the content of the file recovery-point. Each flush wrote it, mostly without a sync. So
// after a crash it may be older or newer than the checkpoint.
type point struct {
	known      bool
	summary          // of the flushed part of the active segment
	newest     int64 // the largest timestamp in that part
	epochSum   int64 // CRC-32C of epochFile, or -1
	doubtBelow int64 // headers below this offset may misstate their records' timestamps
	exactBelow int64 // segments that end at or below this offset have exact time indexes anyway
	abortsFrom int64 // no abort marker lies below this offset; -1 if there is none
}

// decodePoint decodes a line of decimal numbers. Release 0.1.0 ends it with epochSum, and 0.2.0
// with abortsFrom.
func decodePoint(b []byte) point {
	const requiredFields = 13 // those before epochSum
	unknown := point{summary: summary{batches: -1}, epochSum: -1, doubtBelow: everything, abortsFrom: -1}

	// The fields that the line lacks keep their values from unknown.
	p := unknown
	var version int64
	var skip int64 // receives the fields about the indexes, which are not needed
	fields, _ := fmt.Sscan(string(checkedText(b)),
		&version, &p.base, &p.bytes, &p.end, &p.newest,
		&skip, &skip, &skip, &skip, &skip, &skip, &skip, &skip,
		&p.epochSum, &p.doubtBelow, &p.exactBelow, &p.abortsFrom, &p.batches, &p.sum)
	if fields < requiredFields || version != 0 || min(p.base, p.bytes, p.doubtBelow) < 0 {
		return unknown
	}

	p.known = true
	return p
}

// summaries is the content of the file segment-summaries, in which release 0.3.0 describes its
// closed segments.
type summaries struct {
	list  []summary // ascending
	holes int64     // a copy of manifest.Cleaning.Holes
	whole bool      // there are entries, and all are intact
}

// decodeSummaries decodes entries with the five fields of a summary and a CRC-32C. An entry
// replaces the earlier ones that it overlaps.
func decodeSummaries(b []byte) (s summaries) {
	const (
		header     = "CSUM\x00\x01\x00\x2c"
		fieldBytes = 5 * 8
		entryBytes = fieldBytes + crc32.Size
	)
	b, ok := bytes.CutPrefix(b, []byte(header))
	if !ok {
		return s
	}

	s.whole = len(b) > 0 && len(b)%entryBytes == 0
	for ; len(b) >= entryBytes; b = b[entryBytes:] {
		field := func(i int) int64 { return int64(be.Uint64(b[8*i:])) }
		entry := summary{base: field(0), end: field(1), bytes: field(2), batches: field(3), sum: uint64(field(4))}
		crcMatches := be.Uint32(b[fieldBytes:]) == crc32.Checksum(b[:fieldBytes], castagnoli)

		switch {
		case !crcMatches || min(entry.base, entry.bytes) < 0:
			s.whole = false
		case entry.base == everything: // This entry describes no segment, and carries the field holes.
			s.holes = entry.bytes
		case entry.base < entry.end:
			from := s.above(entry.base)
			to := sort.Search(len(s.list), func(i int) bool { return s.list[i].base >= entry.end })
			s.list = slices.Replace(s.list, from, to, entry)
		}
	}
	return s
}

// above returns the index of the first summary that ends above an offset.
func (s *summaries) above(offset int64) int {
	return sort.Search(len(s.list), func(i int) bool { return s.list[i].end > offset })
}

// around returns the summary that holds an offset.
func (s *summaries) around(offset int64) (x summary, ok bool) {
	if i := s.above(offset); i < len(s.list) && s.list[i].base <= offset {
		return s.list[i], true
	}
	return x, false
}

// readCleaning reads cleaner-checkpoint, which only compacted logs have. If the file is lost, readCleaning assumes that
// tombstones may be missing wherever compaction may have removed batches.
func (d *directory) readCleaning() (c manifest.Cleaning) {
	text := string(checkedText(d.content(cleanFile)))
	_, err := fmt.Sscanf(text, "0 %d %d %d %d", &c.Holes, &c.Horizon, &c.Clean, &c.DeleteAt)
	if err == nil && min(c.Holes, c.Horizon, c.Clean) >= 0 {
		c.Clean = min(c.Clean, d.end) // The later records come back from the Raft log.
		return c
	}

	holes := d.summaries.holes
	compacted := holes > 0 || d.has(cleanFile)
	if compacted && !d.summaries.whole {
		holes = d.end
	}
	return manifest.Cleaning{Holes: holes, Horizon: holes, DeleteAt: -1}
}

// marked is a range of offsets in damage.mark.
type marked struct {
	From, To int64
	Diverged bool
	Rough    bool // the range has yet to be narrowed
	File     string
	Byte     int64
}

// applyMark flags the rows that the file damage.mark lists as corrupt, or all rows if that file can't be read. A survey
// finds the corruption again, except for batches whose loss looks like a gap of compaction.
func (d *directory) applyMark(m *manifest.Manifest) {
	if !d.has(markFile) {
		return
	}

	var mark struct{ Damage []marked }
	if err := json.Unmarshal(checkedText(d.content(markFile)), &mark); err != nil {
		mark.Damage = []marked{{To: everything, Rough: true}}
	}

	for _, damage := range mark.Damage {
		if damage.Diverged {
			m.Diverged = true
			continue
		}
		for i := range m.Rows {
			r := &m.Rows[i]
			overlaps := max(damage.From, r.Base, d.start) < min(damage.To, r.End.Offset)
			if overlaps {
				damage.flag(r)
			}
		}
	}
}

// flag marks a row as corrupt. Unless the row's checksum would reveal the loss, it also records the lost offsets.
func (m marked) flag(r *manifest.Row) {
	r.Damaged = true

	u := r.Unindexed
	summedAfterLoss := filepath.Base(m.File) == logName(r.Base) && m.Byte >= r.End.Pos
	sumRevealsLoss := u.Summed && !summedAfterLoss
	if m.Rough || sumRevealsLoss {
		return
	}

	// The ranges ascend, so the first one gives the start and the last one the end.
	if u.LostTo == 0 {
		u.LostFrom = m.From
	}
	u.LostTo = m.To
	u.Summed = false
}
