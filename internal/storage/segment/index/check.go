package index

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// ErrDamaged is matched by the errors for batches that differ from those that were indexed.
var ErrDamaged = errors.New("the batches do not match the segment index")

var errSum = fmt.Errorf("%w: their checksum differs", ErrDamaged)

// Check returns nil if b has exactly the bytes that were indexed between two marks: batches fill
// it, their CRCs match, their offsets ascend, and their checksums add up. That covers every byte
// and its position. The error matches ErrDamaged, and then no batch of b may be used. Check
// allocates nothing unless it fails.
func Check(b []byte, from, to Mark) error {
	if int64(len(b)) != to.Pos-from.Pos {
		return fmt.Errorf("%w: %d bytes of %d", ErrDamaged, len(b), to.Pos-from.Pos)
	}

	c := Checker{At: from, To: to}
	for len(b) > 0 {
		h, err := record.Check(b)
		if err != nil {
			return c.corrupt(err)
		}
		if err := c.advance(h); err != nil {
			return err
		}
		b = b[h.Size():]
	}
	return c.Finish()
}

// Checker is Check for bytes that arrive in pieces.
type Checker struct {
	// At is the mark after the last whole batch, and To the mark at which the bytes end.
	At, To Mark
	// Visit, if it is not nil, is called with each batch and the mark after it. Neither may be trusted until Finish has
	// returned nil.
	Visit func(h record.Header, after Mark)

	scanner record.Scanner
}

// Add checks the next bytes. The error matches ErrDamaged.
func (c *Checker) Add(b []byte) error {
	for len(b) > 0 {
		rest, h, complete, err := c.scanner.Scan(b)
		if err != nil {
			return c.corrupt(err)
		}
		b = rest

		if complete {
			if err := c.advance(h); err != nil {
				return err
			}
		}
	}
	return nil
}

// Finish returns nil if the added bytes were exactly those that were indexed up to c.To. The error matches ErrDamaged.
func (c *Checker) Finish() error {
	if c.At.Pos != c.To.Pos {
		return fmt.Errorf("%w: whole batches end at byte %d instead of %d", ErrDamaged, c.At.Pos, c.To.Pos)
	}
	if c.At.Sum != c.To.Sum {
		return errSum
	}
	return nil
}

// advance moves past a batch whose CRC matches.
func (c *Checker) advance(h record.Header) error {
	if h.BaseOffset < c.At.Offset || h.LastOffset() >= c.To.Offset {
		return fmt.Errorf("%w: the batch at byte %d has offset %d, outside [%d, %d)", ErrDamaged, c.At.Pos, h.BaseOffset, c.At.Offset, c.To.Offset)
	}

	c.At = c.At.After(h, c.To.Time)
	if c.Visit != nil {
		c.Visit(h, c.At)
	}
	return nil
}

func (c *Checker) corrupt(err error) error {
	return fmt.Errorf("%w: at byte %d: %w", ErrDamaged, c.At.Pos, err)
}
