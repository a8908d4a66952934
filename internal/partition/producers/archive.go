package producers

import (
	"encoding/binary"
	"slices"
	"sort"
)

// An archive holds producers that have sent nothing for a while. Producers are encoded in pages, by
// ascending id. A page's bytes are replaced and never changed, so that the list of pages can be
// copied with the partition locked, and read after that.
//
// Every start of a client is a new producer, which is remembered for a day by default. A producer
// with a single batch takes about 15 bytes here, with its copy in the latest checkpoint, and over
// 220 as an active one. So 10,000 starts a minute need about 220 MB instead of 3.2 GB.
type archive struct {
	pages []page
	n     int // producers, with those that have expired and that sweep has yet to remove
	size  int // bytes of all pages
}

type page struct {
	data           []byte
	first          int64  // the lowest id
	oldest, newest uint64 // the lowest and the highest raft index of a producer's last batch
	n              int32
}

const (
	// pageProducers is the largest number of producers in a page.
	pageProducers = 32
	// pageOverhead is about how many bytes of memory a page takes beside its data.
	pageOverhead = 64
)

// A producer is encoded as the difference from the one before it in the page, which is small for
// most values. The first one in a page is the difference from zeros. Numbers are varints of package
// encoding/binary, signed ones (*) in zigzag form:
//
//	flags     uint8    bits 0 to 2: number of batches known; the others say which fields follow
//	id        uvarint  minus that of the one before
//	index*             raft index of the last batch, minus that of the one before
//	time*              largest timestamp in the last batch, minus that of the one before
//	epoch     uvarint  with flagEpoch; else 0
//	base*              offset of the last batch, minus that of the one before; only if a batch is known
//	for each batch, oldest first:
//	  first*           first sequence, minus the expected one; with flagFirst, else it is the expected one: 0, or the next after the batch before
//	  count   uvarint  last sequence minus the first
//	  base    uvarint  offset of the last batch minus that of this one; not for the last
//	  append*          append time minus the time above; with flagAppendTime, else there is none
//	ended*             number of the last transaction that ended, minus the time above; only with flagEnded, like the next fields
//	marker*            offset of its marker, minus that of the last batch, or 0
//	term      uvarint  of its coordinator
//
// A producer whose transaction is open is not archived.
const (
	flagCount      = 7
	flagEpoch      = 1 << 3
	flagFirst      = 1 << 4
	flagAppendTime = 1 << 5
	flagEnded      = 1 << 6
	flagsKnown     = 1<<7 - 1
)

func (p *Producer) lastBase() int64 {
	if p.n == 0 {
		return 0
	}
	return p.batches[p.n-1].BaseOffset
}

// expected returns the first sequence of batch i if there is no gap before it.
func (p *Producer) expected(i int) int32 {
	if i == 0 {
		return 0
	}
	return sequenceAfter(p.batches[i-1].last, 1)
}

// appendProducer encodes q, which follows prev in the page.
func appendProducer(b []byte, prev, q *Producer) []byte {
	flags := q.n
	if q.epoch != 0 {
		flags |= flagEpoch
	}
	for i := range int(q.n) {
		if q.batches[i].first != q.expected(i) {
			flags |= flagFirst
		}
		if q.batches[i].AppendTime != -1 {
			flags |= flagAppendTime
		}
	}
	if q.txn.known() {
		flags |= flagEnded
	}
	b = append(b, flags)
	b = binary.AppendUvarint(b, uint64(q.id-prev.id))
	b = binary.AppendVarint(b, int64(q.lastIndex-prev.lastIndex))
	b = binary.AppendVarint(b, q.lastTime-prev.lastTime)
	if flags&flagEpoch != 0 {
		b = binary.AppendUvarint(b, uint64(uint16(q.epoch)))
	}
	if q.n > 0 {
		b = q.appendBatches(b, prev, flags)
	}
	if flags&flagEnded != 0 {
		b = binary.AppendVarint(b, q.txn.ended-q.lastTime)
		b = binary.AppendVarint(b, q.txn.endedAt-q.lastBase())
		b = binary.AppendUvarint(b, uint64(uint32(q.txn.coordinator)))
	}
	return b
}

// appendBatches encodes the batches of a producer, of which there is at least one.
func (p *Producer) appendBatches(b []byte, prev *Producer, flags uint8) []byte {
	last := p.lastBase()
	b = binary.AppendVarint(b, last-prev.lastBase())
	for i := range int(p.n) {
		s := &p.batches[i]
		if flags&flagFirst != 0 {
			b = binary.AppendVarint(b, int64(s.first-p.expected(i)))
		}
		b = binary.AppendUvarint(b, uint64(uint32(s.last-s.first)))
		if i < int(p.n)-1 {
			b = binary.AppendUvarint(b, uint64(last-s.BaseOffset))
		}
		if flags&flagAppendTime != 0 {
			b = binary.AppendVarint(b, s.AppendTime-p.lastTime)
		}
	}
	return b
}

// varints reads numbers one after the other. Once one can't be read, bad is set, and all others
// are 0.
type varints struct {
	b   []byte
	bad bool
}

func (r *varints) take(n int) {
	if n <= 0 {
		r.b, r.bad = nil, true
		return
	}
	r.b = r.b[n:]
}

func (r *varints) unsigned() uint64 {
	if len(r.b) > 0 && r.b[0] < 0x80 { // most are short
		v := r.b[0]
		r.b = r.b[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(r.b)
	r.take(n)
	return v
}

func (r *varints) signed() int64 {
	v := r.unsigned()
	return int64(v>>1) ^ -int64(v&1)
}

// next decodes the producer that follows prev into q, which must not be prev.
func (r *varints) next(prev, q *Producer) {
	if len(r.b) == 0 {
		r.bad = true
		return
	}
	flags := r.b[0]
	r.b = r.b[1:]
	*q = Producer{n: flags & flagCount}
	if q.n > keptBatches || flags&^flagsKnown != 0 {
		r.bad, q.n = true, 0
		return
	}
	q.id = prev.id + int64(r.unsigned())
	q.lastIndex = prev.lastIndex + uint64(r.signed())
	q.lastTime = prev.lastTime + r.signed()
	if flags&flagEpoch != 0 {
		q.epoch = int16(uint16(r.unsigned()))
	}
	if q.n > 0 {
		r.batches(prev, q, flags)
	}
	if flags&flagEnded != 0 {
		q.txn.ended = q.lastTime + r.signed()
		q.txn.endedAt = q.lastBase() + r.signed()
		q.txn.coordinator = int32(uint32(r.unsigned()))
	}
}

// batches decodes the batches of a producer, of which there is at least one.
func (r *varints) batches(prev, q *Producer, flags uint8) {
	last := prev.lastBase() + r.signed()
	for i := range int(q.n) {
		s := &q.batches[i]
		s.first, s.BaseOffset, s.AppendTime = q.expected(i), last, -1
		if flags&flagFirst != 0 {
			s.first += int32(r.signed())
		}
		s.last = s.first + int32(uint32(r.unsigned()))
		if i < int(q.n)-1 {
			s.BaseOffset = last - int64(r.unsigned())
		}
		if flags&flagAppendTime != 0 {
			s.AppendTime = q.lastTime + r.signed()
		}
	}
}

// producers calls fn for each producer of a page, by id, until it returns false. The pointer is
// valid until fn returns.
func (g *page) producers(fn func(q *Producer) bool) {
	r := varints{b: g.data}
	var two [2]Producer
	for i := range int(g.n) {
		q := &two[i&1]
		if r.next(&two[1-i&1], q); !fn(q) {
			return
		}
	}
}

// newPage encodes producers, which must be sorted by id. There must be at least one.
func newPage(qs []Producer) page {
	g := page{first: qs[0].id, oldest: qs[0].lastIndex, n: int32(len(qs))}
	var scratch [4 << 10]byte
	b := scratch[:0]
	prev := &Producer{}
	for i := range qs {
		q := &qs[i]
		b = appendProducer(b, prev, q)
		g.oldest, g.newest = min(g.oldest, q.lastIndex), max(g.newest, q.lastIndex)
		prev = q
	}
	g.data = slices.Clone(b)
	return g
}

// parsePage reads and checks a stored page. All of its ids must be above after.
func parsePage(b []byte, after int64) (g page, last int64, ok bool) {
	g.data = b
	r := varints{b: b}
	var two [2]Producer
	last = after
	for i := 0; len(r.b) > 0; i++ {
		q := &two[i&1]
		r.next(&two[1-i&1], q)
		if r.bad || q.id <= last || i == pageProducers {
			return g, last, false
		}
		if last = q.id; i == 0 {
			g.first, g.oldest = q.id, q.lastIndex
		}
		g.oldest, g.newest = min(g.oldest, q.lastIndex), max(g.newest, q.lastIndex)
		g.n++
	}
	return g, last, g.n > 0
}

// at returns the number of the page that holds a producer if the archive does, -1 if its id is
// below all pages.
func (a *archive) at(id int64) int {
	return sort.Search(len(a.pages), func(i int) bool { return a.pages[i].first > id }) - 1
}

// find reads a producer into q, and says whether the archive holds it.
func (a *archive) find(id int64, q *Producer) bool {
	i := a.at(id)
	if i < 0 {
		return false
	}
	r := varints{b: a.pages[i].data}
	var prev Producer
	for range a.pages[i].n {
		if r.next(&prev, q); q.id >= id {
			return q.id == id
		}
		prev = *q
	}
	return false
}

// put adds producers, which must be sorted by id, or replaces them.
func (a *archive) put(qs []Producer) {
	all := make([]Producer, 0, 2*pageProducers)
	for len(qs) > 0 {
		i := max(0, a.at(qs[0].id))
		n := len(qs)
		if i+1 < len(a.pages) {
			next := a.pages[i+1].first
			n = sort.Search(len(qs), func(j int) bool { return qs[j].id >= next })
		}
		all = all[:0]
		if i < len(a.pages) {
			from := qs[:n]
			a.pages[i].producers(func(p *Producer) bool {
				for len(from) > 0 && from[0].id < p.id {
					all, from = append(all, from[0]), from[1:]
				}
				if len(from) == 0 || from[0].id != p.id {
					all = append(all, *p)
				}
				return true
			})
			all = append(all, from...)
		} else {
			all = append(all, qs[:n]...)
		}
		a.replace(i, min(i+1, len(a.pages)), all)
		qs = qs[n:]
	}
}

// replace replaces pages [i, j) by pages with the producers qs. At the end, where most new ids are
// added, pages are filled up. Elsewhere the producers are divided equally, so that there is space
// for new ones in each.
func (a *archive) replace(i, j int, qs []Producer) {
	for k := range a.pages[i:j] {
		a.n -= int(a.pages[i+k].n)
		a.size -= len(a.pages[i+k].data)
	}
	parts := (len(qs) + pageProducers - 1) / pageProducers
	each := pageProducers
	if j < len(a.pages) && parts > 0 {
		each = (len(qs) + parts - 1) / parts
	}
	made := make([]page, 0, parts)
	for len(qs) > 0 {
		n := min(each, len(qs))
		g := newPage(qs[:n])
		made, qs = append(made, g), qs[n:]
		a.n += n
		a.size += len(g.data)
	}
	a.pages = slices.Replace(a.pages, i, j, made...)
}

// sweep looks at up to most pages from number i on. In those for which due returns true, it removes
// the producers for which drop does. It returns the page with which to continue, and whether it has
// looked at all of them.
func (a *archive) sweep(i, most int, due func(*page) bool, drop func(*Producer) bool) (next int, done bool) {
	j := min(i+most, len(a.pages))
	if i >= j {
		return 0, true
	}
	var kept []page
	var left []Producer
	changed := false
	for k := i; k < j; k++ {
		g := &a.pages[k]
		if !due(g) {
			kept = append(kept, *g)
			continue
		}
		left = left[:0]
		g.producers(func(q *Producer) bool {
			if !drop(q) {
				left = append(left, *q)
			}
			return true
		})
		if len(left) == int(g.n) {
			kept = append(kept, *g)
			continue
		}
		changed = true
		a.n -= int(g.n) - len(left)
		a.size -= len(g.data)
		if len(left) > 0 {
			kept = append(kept, newPage(left))
			a.size += len(kept[len(kept)-1].data)
		}
	}
	if changed {
		a.pages = slices.Replace(a.pages, i, j, kept...)
		if len(a.pages) < cap(a.pages)/4 {
			a.pages = slices.Clone(a.pages) // gives the memory back
		}
	}
	next = i + len(kept)
	return next, next >= len(a.pages)
}
