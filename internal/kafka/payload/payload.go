// Package payload represents the responses that internal/kafka/broker builds and internal/kafka/server
// sends. The parts of a response are in memory or in files.
package payload

import (
	"io"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Part is a piece of an answer: Bytes or, if File is not nil, Size bytes of that file from Off on.
// The file stays open until the answer is released.
type Part struct {
	Bytes     []byte
	File      vfs.File
	Off, Size int64
}

// Len returns the number of bytes of the part.
func (p *Part) Len() int {
	if p.File != nil {
		return int(p.Size)
	}
	return len(p.Bytes)
}

// AppendTo appends the part's bytes to b. Errors are those of the file, and io.ErrUnexpectedEOF if
// it is too short.
func (p *Part) AppendTo(b []byte) ([]byte, error) {
	if p.File == nil {
		return append(b, p.Bytes...), nil
	}
	at := len(b)
	b = append(b, make([]byte, p.Size)...)
	n, err := p.File.ReadAt(b[at:], p.Off)
	switch {
	case n == int(p.Size):
		return b, nil
	case err == io.EOF:
		err = io.ErrUnexpectedEOF
	}
	return b[:at], err
}
