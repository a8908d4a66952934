// Package payload represents the responses that internal/kafka/broker builds and internal/kafka/server
// sends. The parts of a response are in memory, or are read from files as the client takes them.
package payload

import (
	"slices"

	"github.com/chronik-go/chronik/internal/storage/segment"
)

// PieceBytes is the most memory that Source.AppendNext needs.
const PieceBytes = segment.PieceBytes

// Source has records that stay in a file until they are sent. It can be read once, and is valid until its response is
// released. *segment.Span is a Source, and describes the methods.
type Source interface {
	Len() int
	Send(socket uintptr) (int64, error)
	AppendNext(b []byte) ([]byte, error)
}

// Part is a piece of a response: Bytes, or Source if that is not nil.
type Part struct {
	Bytes  []byte
	Source Source
}

// Len returns the number of bytes that are left of the part.
func (p *Part) Len() int {
	if p.Source != nil {
		return p.Source.Len()
	}
	return len(p.Bytes)
}

// AppendTo appends the part's bytes to b. Errors are those of the Source.
func (p *Part) AppendTo(b []byte) (_ []byte, err error) {
	if p.Source == nil {
		return append(b, p.Bytes...), nil
	}

	b = slices.Grow(b, p.Source.Len())
	for err == nil && p.Source.Len() > 0 {
		b, err = p.Source.AppendNext(b)
	}
	return b, err
}
