package producers

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

// The functions in this file write and read the producers' parts of a partition's encoded state.
// The type state of package partition describes the bytes, and the versions that have each part.

// These are sizes in an encoded state, in bytes.
const (
	// MinEncodedSize is the size of an active producer without batches in versions 1 and 2.
	MinEncodedSize  = 8 + 2 + 1 + 8
	producerSize    = MinEncodedSize + 8
	batchSize       = 4 + 4 + 8 + 8
	transactionSize = 8 + 1 + 8 + 8 + 8 + 4
)

// MaxEncodedSize returns an upper bound for the encoded producers, their transactions and the pages
// of the archive, in bytes.
func (t *Table) MaxEncodedSize() int {
	active := len(t.byID) * (producerSize + keptBatches*batchSize + transactionSize)
	return active + t.quiet.size + 4*len(t.quiet.pages)
}

// AppendActive encodes the number of active producers, and then each of them, the least recent
// first.
func (t *Table) AppendActive(b []byte) []byte {
	size := 4
	for n := t.root.next; n != &t.root; n = n.next {
		size += producerSize + int(n.n)*batchSize
	}
	b = slices.Grow(b, size)
	b = binary.BigEndian.AppendUint32(b, uint32(len(t.byID)))
	for n := t.root.next; n != &t.root; n = n.next {
		b = n.appendActive(b)
	}
	return b
}

// AppendNewest is AppendActive for up to n producers with the most recent last batches, whether
// they are active or in the archive.
func (t *Table) AppendNewest(b []byte, n int) []byte {
	newest := t.newest(n)
	b = binary.BigEndian.AppendUint32(b, uint32(len(newest)))
	for i := range newest {
		b = newest[i].appendActive(b)
	}
	return b
}

func (p *Producer) appendActive(b []byte) []byte {
	be := binary.BigEndian
	b = be.AppendUint64(b, uint64(p.id))
	b = be.AppendUint16(b, uint16(p.epoch))
	b = append(b, p.n)
	b = be.AppendUint64(b, p.lastIndex)
	b = be.AppendUint64(b, uint64(p.lastTime))
	for _, batch := range p.batches[:p.n] {
		b = be.AppendUint32(b, uint32(batch.first))
		b = be.AppendUint32(b, uint32(batch.last))
		b = be.AppendUint64(b, uint64(batch.BaseOffset))
		b = be.AppendUint64(b, uint64(batch.AppendTime))
	}
	return b
}

// DecodeActive reads count producers of a state with the given version into an empty table. The
// caller has read their number. After an error of any Decode method, the table must not be used.
func (t *Table) DecodeActive(b []byte, count int, version byte) (rest []byte, err error) {
	for range count {
		if b, err = t.decodeProducer(b, version); err != nil {
			return nil, err
		}
	}
	return b, nil
}

func (t *Table) decodeProducer(b []byte, version byte) (rest []byte, err error) {
	be := binary.BigEndian
	size := producerSize
	if version < 3 {
		size = MinEncodedSize
	}
	if len(b) < size {
		return nil, fmt.Errorf("%w: cut short", ErrMalformed)
	}
	n := &node{Producer: Producer{
		id: int64(be.Uint64(b)), epoch: int16(be.Uint16(b[8:])), n: b[10], lastIndex: be.Uint64(b[11:]), lastTime: -1,
	}}
	if version >= 3 {
		n.lastTime = int64(be.Uint64(b[19:]))
	}
	b = b[size:]
	if n.n > keptBatches || n.id < 0 || t.byID[n.id] != nil || n.lastIndex < t.root.prev.lastIndex ||
		len(b) < int(n.n)*batchSize {
		return nil, fmt.Errorf("%w: producer %d", ErrMalformed, n.id)
	}
	for i := range n.batches[:n.n] {
		n.batches[i] = Batch{
			first: int32(be.Uint32(b)), last: int32(be.Uint32(b[4:])),
			BaseOffset: int64(be.Uint64(b[8:])), AppendTime: int64(be.Uint64(b[16:])),
		}
		b = b[batchSize:]
	}
	t.byID[n.id] = n
	t.mapCapacity = len(t.byID)
	t.pushBack(n)
	return b, nil
}

// AppendTransactions encodes the state of the transactions of the active producers.
func (t *Table) AppendTransactions(b []byte) []byte {
	be := binary.BigEndian
	b = be.AppendUint64(b, uint64(t.lastAbort))
	at, count := len(b), uint32(0)
	b = be.AppendUint32(b, 0)
	for n := t.root.next; n != &t.root; n = n.next {
		x := &n.txn
		if !x.known() {
			continue
		}
		open := byte(0)
		if x.open {
			open = 1
		}
		b = append(be.AppendUint64(b, uint64(n.id)), open)
		b = be.AppendUint64(b, uint64(x.first))
		b = be.AppendUint64(b, uint64(x.ended))
		b = be.AppendUint64(b, uint64(x.endedAt))
		b = be.AppendUint32(b, uint32(x.coordinator))
		count++
	}
	be.PutUint32(b[at:], count)
	return b
}

// DecodeTransactions reads the output of AppendTransactions. The active producers must be there
// already.
func (t *Table) DecodeTransactions(b []byte) (rest []byte, err error) {
	be := binary.BigEndian
	if len(b) < 12 {
		return nil, fmt.Errorf("%w: cut short", ErrMalformed)
	}
	t.used = true
	t.lastAbort = int64(be.Uint64(b))
	count := int(be.Uint32(b[8:]))
	b = b[12:]
	if t.lastAbort < 0 || count > len(b)/transactionSize {
		return nil, fmt.Errorf("%w: %d producers with transactions, last abort below %d", ErrMalformed, count, t.lastAbort)
	}
	for range count {
		n := t.byID[int64(be.Uint64(b))]
		x := transactions{
			open: b[8] == 1, first: int64(be.Uint64(b[9:])), ended: int64(be.Uint64(b[17:])), endedAt: int64(be.Uint64(b[25:])),
			coordinator: int32(be.Uint32(b[33:])),
		}
		if n == nil || n.txn.known() || !x.known() || b[8] > 1 || x.first < 0 || x.ended < 0 || x.endedAt < 0 {
			return nil, fmt.Errorf("%w: transactions of producer %d", ErrMalformed, int64(be.Uint64(b)))
		}
		n.txn = x
		if x.open {
			t.open = append(t.open, openTransaction{n.id, x.first})
		}
		b = b[transactionSize:]
	}
	slices.SortFunc(t.open, func(a, b openTransaction) int { return cmp.Compare(a.first, b.first) })
	return b, nil
}

// Pages are the archive as it was at one moment. They stay valid when the table changes, so that
// they can be encoded without its lock.
type Pages struct {
	pages []page
	size  int // of their data
}

// Pages returns the archive's present pages. It copies their list, but not their bytes.
func (t *Table) Pages() Pages { return Pages{pages: slices.Clone(t.quiet.pages), size: t.quiet.size} }

// EncodedSize returns the number of bytes that Append adds.
func (p Pages) EncodedSize() int { return 4 + p.size + 4*len(p.pages) }

// Append encodes the number of pages, and then each of them.
func (p Pages) Append(b []byte) []byte {
	be := binary.BigEndian
	b = be.AppendUint32(b, uint32(len(p.pages)))
	for i := range p.pages {
		data := p.pages[i].data
		b = be.AppendUint32(b, uint32(len(data)))
		b = append(b, data...)
	}
	return b
}

// DecodeArchive reads count pages, whose number the caller has read and checked. expired is the
// ExpiredIndex of the encoded table. The active producers must be there already. The table refers
// to b until Detach is called.
func (t *Table) DecodeArchive(b []byte, count int, expired uint64) (rest []byte, err error) {
	be := binary.BigEndian
	t.expired = expired
	t.quiet.pages = make([]page, 0, count)
	last := int64(-1)
	for range count {
		if len(b) < 4 || len(b)-4 < int(be.Uint32(b)) {
			return nil, fmt.Errorf("%w: cut short", ErrMalformed)
		}
		size := int(be.Uint32(b))
		g, end, ok := parsePage(b[4:4+size:4+size], last)
		if !ok {
			return nil, fmt.Errorf("%w: a page of producers after id %d", ErrMalformed, last)
		}
		last = end
		t.quiet.pages = append(t.quiet.pages, g)
		t.quiet.n += int(g.n)
		t.quiet.size += size
		b = b[4+size:]
	}
	for n := t.root.next; n != &t.root; n = n.next {
		n.archived = t.quiet.find(n.id, &t.found)
		if n.archived {
			t.outdated++
		}
	}
	return b, nil
}

// Detach copies the archive, so that it no longer refers to the bytes that it was decoded from.
func (t *Table) Detach() {
	for i := range t.quiet.pages {
		t.quiet.pages[i].data = slices.Clone(t.quiet.pages[i].data)
	}
}
