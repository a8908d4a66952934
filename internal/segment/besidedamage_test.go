package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// spoiledBatch describes a batch, and what happens to it on the disk.
type spoiledBatch struct {
	base, moved      int64 // moved is added to base
	records, removed int   // compaction has removed the last ones
	damaged          bool
}

// openSpoiled opens a log whose first file has these batches. sound has the original batches by
// offset. state is "active", "sealed" or "without a sum".
func openSpoiled(t *testing.T, holes int64, state string, batches []spoiledBatch) (l *Log, sound map[int64][]byte) {
	const crcAt, coveredAt, deltaAt = 17, 21, 23
	o, mem := inMemory(t)
	l, sound = o.open(), map[int64][]byte{}
	err := l.AllowHoles(holes, 0)
	var file []byte
	for _, x := range batches {
		b := batchAt(t, x.base, 1, x.records, 20, record.None)
		binary.BigEndian.PutUint32(b[deltaAt:], uint32(x.records+x.removed-1))
		binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[coveredAt:], castagnoli))
		err = errors.Join(err, l.Append(b))
		for at := x.base; at < l.EndOffset(); at++ {
			sound[at] = bytes.Clone(b)
		}
		binary.BigEndian.PutUint64(b, uint64(x.base+x.moved))
		if x.damaged {
			b[record.BatchOverhead] ^= 1
		}
		file = append(file, b...)
	}
	end := l.EndOffset()
	if state != "active" {
		sealActive(t, l)
	}
	err = errors.Join(err, l.Close(), vfs.WriteFileAtomic(mem, l.segs[0].log.Path(), file))
	if state == "without a sum" {
		err = errors.Join(err, mem.Remove(l.file(summaryFile)))
	}
	l = o.reopen(mem, end)
	if err = errors.Join(err, l.CutTail(end)); err != nil {
		t.Fatal(err)
	}
	return l, sound
}

// No read returns another batch, and after a scrub each batch is either readable or reported.
func TestAChangedOffsetBesideDamageIsRefusedAndReported(t *testing.T) {
	for name, c := range map[string]struct {
		holes   int64
		batches []spoiledBatch
	}{
		"raised between damaged batches": {0, []spoiledBatch{
			{records: 1, damaged: true}, {base: 1, records: 1, moved: 1}, {base: 2, records: 2, damaged: true}, {base: 4, records: 1},
		}},
		"raised to the end": {0, []spoiledBatch{
			{records: 1, damaged: true}, {base: 1, records: 1, moved: 2}, {base: 2, records: 1}, {base: 3, records: 1},
		}},
		"raised to the end among gaps": {9, []spoiledBatch{
			{records: 1, damaged: true}, {base: 1, records: 1}, {base: 2, records: 1, moved: 1}, {base: 3, records: 1},
		}},
		"raised over a damaged last batch": {9, []spoiledBatch{{records: 1}, {base: 1, records: 1, moved: 1}, {base: 2, records: 1, damaged: true}}},
		"lowered behind damage":            {0, []spoiledBatch{{records: 3, damaged: true}, {base: 3, records: 1, moved: -1}}},
		"lowered behind a gap":             {9, []spoiledBatch{{base: 2, records: 2, damaged: true}, {base: 4, records: 1, moved: -1}}},
		"lowered behind a thinned batch":   {9, []spoiledBatch{{records: 2, removed: 1, damaged: true}, {base: 3, records: 1, moved: -2}}},
		"lowered behind a sound batch": {9, []spoiledBatch{
			{base: 1, records: 3}, {base: 4, records: 1, moved: -2}, {base: 5, records: 1},
		}},
	} {
		for _, state := range []string{"active", "sealed", "without a sum"} {
			t.Run(name+", "+state, func(t *testing.T) {
				l, sound := openSpoiled(t, c.holes, state, c.batches)
				defer closeLog(t, l)
				end := l.EndOffset()
				for at := end - 1; sound[at] != nil; at-- {
					if got, err := l.ReadChecked(at, end, 1, nil); err == nil && !bytes.Equal(got, sound[at]) {
						t.Errorf("offset %d is skipped, or has another batch", at)
					}
				}
				lost := append(scrub(t, l).Lost, l.Lost()...)
				for at := end - 1; sound[at] != nil; at-- {
					got, err := l.ReadChecked(at, end, 1, nil)
					if !bytes.Equal(got, sound[at]) && !slices.ContainsFunc(lost, func(x Lost) bool { return x.From <= at && at < x.To }) {
						t.Errorf("offset %d is not reported: %v", at, err)
					}
				}
			})
		}
	}
}
