package index

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

// Page is a part of a segment index. It says where the earlier pages end, so it can be used without
// them. A finished page never changes.
type Page struct {
	Number     int64     // counts from 0
	From       Mark      // where its first block begins
	AbortsFrom int64     // the offset after the last abort marker of earlier pages, or 0
	Blocks     []Mark    // the ends of blocks, ascending
	Aborts     []Aborted // ascending by Last
}

func (p *Page) entries() int64 { return int64(len(p.Blocks) + len(p.Aborts)) }

// boundary returns the mark after the page's first n blocks.
func (p *Page) boundary(n int) Mark {
	if n == 0 {
		return p.From
	}
	return p.Blocks[n-1]
}

// last returns the mark after the page's last block.
func (p *Page) last() Mark { return p.boundary(len(p.Blocks)) }

// following returns the next page, without entries.
func (p *Page) following() Page {
	next := Page{Number: p.Number + 1, From: p.last(), AbortsFrom: p.AbortsFrom}
	if n := len(p.Aborts); n > 0 {
		next.AbortsFrom = p.Aborts[n-1].Last + 1
	}
	return next
}

// Within reports whether the page's entries ascend, and lie between two marks.
func (p *Page) Within(start, end Mark) bool {
	at := p.From
	if at.Pos < start.Pos || at.Offset < start.Offset {
		return false
	}
	for _, m := range p.Blocks {
		if m.Pos <= at.Pos || m.Offset <= at.Offset {
			return false
		}
		at = m
	}
	if at.Pos > end.Pos || at.Offset > end.Offset {
		return false
	}

	markersFrom := p.AbortsFrom
	if markersFrom < 0 || markersFrom > end.Offset {
		return false
	}
	for _, txn := range p.Aborts {
		if txn.Last < markersFrom || txn.Last >= end.Offset {
			return false
		}
		markersFrom = txn.Last + 1
	}
	return true
}

const (
	pageHeader = 48
	entryBytes = 32
)

var (
	be         = binary.BigEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// PageBytes returns the size of a page in the file. Page n begins at n times that size.
func (g Geometry) PageBytes() int64 { return pageHeader + g.PageEntries*entryBytes }

// AppendPage appends a page of the segment with this id to b. Integers are big-endian:
//
//	byte  size
//	   0     4  CRC-32C of the id (8 bytes), the page's number (8 bytes) and the rest of the page
//	   4     2  number of blocks
//	   6     2  number of aborted transactions
//	   8     8  AbortsFrom
//	  16    32  From: Pos, Offset, Time, Sum
//	  48    32  for each block: Pos, Offset, Time, Sum
//	        32  for each aborted transaction: ProducerID, First, Last, Stable
//	            zeros up to PageBytes
func (g Geometry) AppendPage(b []byte, id uint64, p *Page) []byte {
	start := len(b)
	b = be.AppendUint32(b, 0) // The CRC is filled in last.
	b = be.AppendUint16(b, uint16(len(p.Blocks)))
	b = be.AppendUint16(b, uint16(len(p.Aborts)))
	b = appendWords(b, p.AbortsFrom)
	b = appendMark(b, p.From)

	for _, m := range p.Blocks {
		b = appendMark(b, m)
	}
	for _, txn := range p.Aborts {
		b = appendWords(b, txn.ProducerID, txn.First, txn.Last, txn.Stable)
	}
	b = append(b, make([]byte, (g.PageEntries-p.entries())*entryBytes)...)

	be.PutUint32(b[start:], pageCRC(id, p.Number, b[start:]))
	return b
}

func appendMark(b []byte, m Mark) []byte {
	return appendWords(b, m.Pos, m.Offset, m.Time, int64(m.Sum))
}

func appendWords(b []byte, words ...int64) []byte {
	for _, w := range words {
		b = be.AppendUint64(b, uint64(w))
	}
	return b
}

// pageCRC returns the CRC of an encoded page. It covers the segment's id and the page's number, so that a page is valid
// only in its own file and at its own position.
func pageCRC(id uint64, number int64, page []byte) uint32 {
	seed := crc32.Checksum(appendWords(make([]byte, 0, 16), int64(id), number), castagnoli)
	return crc32.Update(seed, castagnoli, page[4:])
}

// decodePage decodes PageBytes bytes as a page of the segment index s.
func decodePage(b []byte, s *State, number int64) (*Page, error) {
	if be.Uint32(b) != pageCRC(s.ID, number, b) {
		return nil, errors.New("its CRC does not match")
	}

	blocks := int(be.Uint16(b[4:]))
	aborts := int(be.Uint16(b[6:]))
	if pageHeader+(blocks+aborts)*entryBytes > len(b) {
		return nil, errors.New("it has too many entries")
	}

	p := &Page{
		Number:     number,
		AbortsFrom: word(b, 1),
		From:       decodeMark(b[16:]),
		Blocks:     make([]Mark, blocks),
		Aborts:     make([]Aborted, aborts),
	}
	b = b[pageHeader:]
	for i := range p.Blocks {
		p.Blocks[i] = decodeMark(b)
		b = b[entryBytes:]
	}
	for i := range p.Aborts {
		p.Aborts[i] = Aborted{ProducerID: word(b, 0), First: word(b, 1), Last: word(b, 2), Stable: word(b, 3)}
		b = b[entryBytes:]
	}

	if !p.Within(s.Start(), s.End) {
		return nil, errors.New("its entries do not fit the segment")
	}
	return p, nil
}

func decodeMark(b []byte) Mark {
	return Mark{Pos: word(b, 0), Offset: word(b, 1), Time: word(b, 2), Sum: uint64(word(b, 3))}
}

// word returns the i-th 8-byte integer of b.
func word(b []byte, i int) int64 { return int64(be.Uint64(b[8*i:])) }
