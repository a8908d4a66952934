package salvage

import (
	"bytes"
	"slices"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// batches returns one batch for each offset in [from, to), and a row that covers them.
func batches(t *testing.T, from, to int64, value []byte) (all []byte, row *manifest.Row) {
	t.Helper()
	row = new(manifest.Row)
	for offset := from; offset < to; offset++ {
		b := record.NewBuilder()
		b.BaseOffset, b.LeaderEpoch = offset, 1
		out, err := b.Add(1, nil, value).Build()
		if err != nil {
			t.Fatal(err)
		}
		h, _ := record.ParseHeader(out)
		all, row.End = append(all, out...), row.End.After(h, 1)
	}
	return all, row
}

// disk has one file. It can't read the byte bad, unless that is 0.
type disk struct {
	vfs.FS
	vfs.File
	content []byte
	bad     int64
}

func (d disk) Open(string) (vfs.File, error) { return d, nil }
func (d disk) Close() error                  { return nil }
func (d disk) Size() (int64, error)          { return int64(len(d.content)), nil }

func (d disk) ReadAt(b []byte, pos int64) (int, error) {
	if d.bad > 0 && pos <= d.bad && d.bad < pos+int64(len(b)) {
		return 0, syscall.EIO
	}
	return bytes.NewReader(d.content).ReadAt(b, pos)
}

func (d disk) scan(t *testing.T, row *manifest.Row) (offsets []int64, damaged int) {
	t.Helper()
	f := File{End: Unknown, Row: row}
	if row != nil {
		f.End = row.End.Offset
	}
	err := f.Scan(d, func(x Found) error {
		if x.Damage != nil {
			damaged++
		} else {
			offsets = append(offsets, x.Header.BaseOffset)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return offsets, damaged
}

func TestAChangedBitCostsOnlyItsBatch(t *testing.T) {
	all, row := batches(t, 0, 4, []byte("value"))
	for bit := range 8 * len(all) {
		d := disk{content: bytes.Clone(all)}
		d.content[bit/8] ^= 1 << (bit % 8)
		for _, row := range []*manifest.Row{row, nil} {
			got, damaged := d.scan(t, row)
			for offset := range 4 {
				if offset != bit/8/(len(all)/4) && !slices.Contains(got, int64(offset)) || row != nil && damaged == 0 {
					t.Fatalf("bit %d, row %v: offsets %v, %d damaged places", bit, row, got, damaged)
				}
			}
		}
	}
}

func TestEveryCutIsNamed(t *testing.T) {
	all, row := batches(t, 0, 4, []byte("value"))
	for size := range all {
		if got, damaged := (disk{content: all[:size]}).scan(t, row); len(got) != size/(len(all)/4) || damaged == 0 {
			t.Fatalf("%d bytes: offsets %v, %d damaged places", size, got, damaged)
		}
	}
}

func TestABadSectorCostsOnlyItsBatch(t *testing.T) {
	all, _ := batches(t, 0, 4, bytes.Repeat([]byte("x"), 100_000))
	if got, damaged := (disk{content: all, bad: 150_000}).scan(t, nil); !slices.Equal(got, []int64{0, 2, 3}) || damaged != 1 {
		t.Errorf("offsets %v, %d damaged places", got, damaged)
	}
}

func TestForeignBatchesAreLeftOut(t *testing.T) {
	foreign, _ := batches(t, 7, 9, nil)
	flushed, row := batches(t, 0, 1, nil)
	later, _ := batches(t, 1, 2, nil)
	nested, _ := batches(t, 1, 3, foreign)
	nested[30]++
	closed, zeros := *row, make([]byte, record.BatchOverhead)
	closed.Closed = true
	for name, c := range map[string]struct {
		rest    []byte
		row     *manifest.Row
		want    []int64
		damaged int
	}{
		"behind a closed segment":       {later, &closed, []int64{0}, 0},
		"behind a torn write":           {slices.Concat(later, later[:30], foreign), row, []int64{0, 1}, 1},
		"behind an extent":              {slices.Concat(later, zeros, foreign), row, []int64{0, 1}, 0},
		"the same without a checkpoint": {slices.Concat(later, zeros, foreign), nil, []int64{0, 1}, 1},
		"few zeros fill the last page":  {slices.Concat(later, zeros[1:]), row, []int64{0, 1}, 0},
		"in a damaged batch's value":    {nested, nil, []int64{0, 2}, 1},
	} {
		if got, damaged := (disk{content: slices.Concat(flushed, c.rest)}).scan(t, c.row); !slices.Equal(got, c.want) || damaged != c.damaged {
			t.Errorf("%s: offsets %v, %d damaged places", name, got, damaged)
		}
	}
}
