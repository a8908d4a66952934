package objformat

import (
	"cmp"
	"slices"

	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// Batches is the result of a read.
type Batches struct {
	// Bytes has whole, checked batches. The cache shares them, so the caller must not change them.
	Bytes []byte
	// Next is the offset at which to go on. It is the list's end if only a gap was left.
	Next    int64
	Aborted []index.Aborted
}

// A reader that needs more than lingeringReads reads for a chunk keeps it in the cache for long. Slow consumers do,
// because their responses shrink.
const lingeringReads = 4

// Read returns batches of one chunk from an offset on, of at most maxBytes. The first one may be
// larger, unless exact is set.
func (v View) Read(offset int64, maxBytes int, exact bool) (Batches, error) {
	for offset < v.List.End {
		o, err := v.At(offset)
		if err != nil {
			return Batches{}, err
		}
		x, err := v.index(o)
		if err != nil {
			return Batches{}, err
		}
		i := x.chunkAt(offset)
		if i == x.chunks() { // Compaction has left nothing.
			offset = o.To
			continue
		}
		r := v.chunk(o, x, i)
		r.lingers = int64(maxBytes) < r.size/lingeringReads
		b, err := as[[]byte](v.get(r))
		if err != nil {
			return Batches{}, err
		}
		got := cut(b, offset, maxBytes, exact)
		if got.Aborted = x.overlapping(offset, got.Next); got.Next == x.marks[i+1].Offset {
			v.Cache.passed(r)
			v.readAhead(got.Next)
		}
		return got, nil
	}
	return Batches{Next: offset}, nil
}

func (v View) chunk(o Object, x *objectIndex, i int) request {
	return request{
		partKey: partKey{v.Folder, o, x.marks[i].Pos}, size: x.marks[i+1].Pos - x.marks[i].Pos, claims: true,
		decode: func(b []byte) (any, error) { return b, x.check(i, b) },
	}
}

// cut returns the batches of the chunk b from offset on, within the limits that View.Read describes.
func cut(b []byte, offset int64, maxBytes int, exact bool) Batches {
	size := 0
	for size < len(b) {
		h, _ := record.ParseHeader(b[size:]) // The chunk was checked.
		if h.LastOffset() < offset {
			b = b[h.Size():]
			continue
		}
		if size+h.Size() > maxBytes && (exact || size > 0) {
			break
		}
		size, offset = size+h.Size(), h.LastOffset()+1
	}
	return Batches{Bytes: b[:size:size], Next: offset}
}

// chunksAhead is how many chunks are downloaded for a reader that has finished one.
const chunksAhead = 24

// readAhead begins downloads from an offset on. Their errors are left to the reader.
func (v View) readAhead(offset int64) {
	v.ctx, v.ahead = nil, true
	for left := chunksAhead; left > 0 && offset < v.List.End; left-- {
		o, err := v.At(offset)
		if err != nil {
			return
		}
		x, err := v.index(o)
		if err == nil {
			for i := x.chunkAt(offset); i < x.chunks() && left > 0; i, left = i+1, left-1 {
				if _, err := v.get(v.chunk(o, x, i)); err == errCacheFull {
					return
				}
			}
		} else if err == errCacheFull {
			return
		} else {
			left -= int(o.Bytes >> 20) // roughly its number of chunks
		}
		offset = o.To
	}
	if o, err := v.At(offset); err == nil {
		_, _ = v.index(o) // Prefetching the index saves a round trip before its chunks are read.
	}
}

// Found is the record that a lookup by time has found. All fields are -1 if there is none.
type Found struct {
	Offset    int64
	Timestamp int64 // ms since 1970
	Epoch     int32
}

var notFound = Found{-1, record.NoTimestamp, -1}

// FirstSince returns the first listed record from an offset on whose timestamp is ts or later.
func (v View) FirstSince(ts, from int64) (Found, error) {
	for {
		o, ok, err := v.find(v.List.Objects, func(o Object) bool { return o.To > from && o.Newest >= ts })
		if !ok {
			return notFound, err
		}
		if found, err := v.scan(o, ts, from, false); found != notFound || err != nil {
			return found, err
		}
		from = o.To
	}
}

// Newest returns the first listed record with the largest timestamp from an offset on.
func (v View) Newest(from int64) (Found, error) {
	return v.newest(v.List.Objects, from, notFound)
}

// newest returns the record with the largest timestamp among best and the records of entries from the offset from on.
// An entry's timestamp is only an upper bound, because the record with that timestamp may have been deleted. Entries
// are searched by descending timestamp, so that the remaining entries need not be read.
func (v View) newest(entries []Object, from int64, best Found) (Found, error) {
	beats := func(ts, offset int64) bool {
		return ts > best.Timestamp || ts == best.Timestamp && offset < best.Offset
	}
	for _, o := range slices.SortedStableFunc(slices.Values(entries), func(a, b Object) int { return cmp.Compare(b.Newest, a.Newest) }) {
		if o.To <= from || !beats(o.Newest, o.From) {
			continue
		}
		found, err := v.newestIn(o, from, best)
		if err != nil {
			return notFound, err
		}
		if found != notFound && beats(found.Timestamp, found.Offset) {
			best = found
		}
	}
	return best, nil
}

func (v View) newestIn(o Object, from int64, best Found) (Found, error) {
	if o.Level > 0 {
		below, err := v.page(o)
		if err != nil {
			return notFound, err
		}
		return v.newest(below, from, best)
	}
	if found, err := v.scan(o, o.Newest, from, false); found != notFound || err != nil {
		return found, err
	}
	return v.scan(o, 0, from, true)
}

// scan looks at an object's records from an offset on whose timestamp is ts or later. It returns the first of them or,
// if largest is true, the first with the largest timestamp.
func (v View) scan(o Object, ts, from int64, largest bool) (Found, error) {
	found := notFound
	x, err := v.index(o)
	if err != nil {
		return found, err
	}
	for i := x.chunkAt(from); i < x.chunks() && (largest || found == notFound); i++ {
		if x.marks[i+1].Time < ts {
			continue
		}
		r := v.chunk(o, x, i)
		b, err := as[[]byte](v.get(r))
		if err != nil {
			return notFound, err
		}
		v.Cache.passed(r)
		_ = record.Each(b, func(h record.Header, batch []byte) error { // The chunk was checked.
			if largest || found == notFound {
				_ = index.EachTime(h, batch, from, func(offset, t int64) {
					if t >= ts && (found == notFound || largest && t > found.Timestamp) {
						found = Found{offset, t, h.LeaderEpoch}
					}
				})
			}
			return nil
		})
	}
	return found, nil
}
