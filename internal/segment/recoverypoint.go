package segment

import (
	"bytes"
	"fmt"
	"hash/crc32"
)

// pointFile holds the recoveryPoint. Kafka has no such file; it keeps one
// recovery-point-offset-checkpoint for all logs. Each flush writes it in place. It is synced only
// if an older version would do more harm than to make recovery read more. Its 256 bytes lie within
// one disk sector, so that a power cut leaves the old version or the new one.
const (
	pointFile  = "recovery-point"
	pointBytes = 256
)

// recoveryPoint says up to where a log is on disk, and records the state of its active segment's
// indexes at that time.
type recoveryPoint struct {
	base, pos, offset int64       // segment, byte in it, and offset up to which everything is on disk
	maxTs, maxOff     int64       // as in indexer, at pos
	since             int64       // as in indexer, at pos; -1: entries waited that were not in the files
	index, times      indexExtent // the part of the index files that belongs to [0, pos)
	epochSum          int64       // CRC-32C of leader-epoch-checkpoint; -1 if it is not known
	uncheckedBelow    int64       // as in batchTimes; -1 if an older release wrote the file, which did not know of it
	exactBelow        int64       // segments that end at or below this offset have exact time indexes: see segment.exactTimes
	abortsFrom        int64       // as in Log. Older releases do not write it, and have no transactions.
	tally                         // of the batches in [0, pos). Older releases do not write it.
}

// encode returns the file's content. docs/internals/segment-format.md describes it.
func (p recoveryPoint) encode() []byte {
	b := fmt.Appendf(nil, "0 %d %d %d %d %d %d %d %d %d %d %d %d %d %d %d %d", p.base, p.pos, p.offset, p.maxTs, p.maxOff, p.since,
		p.index.size, p.times.size, p.index.synced, p.times.synced, p.index.crc, p.times.crc, p.epochSum, p.uncheckedBelow, p.exactBelow, p.abortsFrom)
	if counted := fmt.Appendf(nil, " %d %d", p.batches, p.sum); len(b)+len(counted)+len(" 12345678\n") <= pointBytes {
		b = append(b, counted...)
	}
	out := bytes.Repeat([]byte{' '}, pointBytes)
	n := copy(out, b)
	copy(out[n:], fmt.Sprintf(" %08x", crc32.Checksum(b, castagnoli)))
	out[pointBytes-1] = '\n'
	return out
}

// decodePoint returns false if b is not a complete, sound recovery point.
func decodePoint(b []byte) (recoveryPoint, bool) {
	var p recoveryPoint
	var version int
	var sum uint32
	text := bytes.TrimRight(b, " \n")
	cut := bytes.LastIndexByte(text, ' ')
	if len(b) != pointBytes || cut < 0 {
		return p, false
	}
	if n, err := fmt.Sscanf(string(text[cut+1:]), "%x", &sum); n != 1 || err != nil || sum != crc32.Checksum(text[:cut], castagnoli) {
		return p, false
	}
	p.epochSum, p.uncheckedBelow, p.abortsFrom, p.tally = -1, -1, -1, untallied
	fields := []any{&version, &p.base, &p.pos, &p.offset, &p.maxTs, &p.maxOff, &p.since,
		&p.index.size, &p.times.size, &p.index.synced, &p.times.synced, &p.index.crc, &p.times.crc, &p.epochSum, &p.uncheckedBelow, &p.exactBelow, &p.abortsFrom, &p.batches, &p.sum}
	has := len(bytes.Fields(text[:cut]))
	// Older releases do not write the last fields, and skip them.
	n, err := fmt.Sscan(string(text[:cut]), fields[:min(max(has, 13), len(fields))]...)
	ok := n >= 13 && err == nil && version == 0 && p.base >= 0 && p.pos >= 0 && p.offset >= p.base &&
		p.index.valid(indexEntrySize) && p.times.valid(timeEntrySize)
	return p, ok
}

// valid reports whether an extent can be that of a file with entries of the given size.
func (e indexExtent) valid(entry int64) bool {
	return e.synced >= 0 && e.size >= e.synced && e.size%entry == 0 && e.synced%entry == 0
}
