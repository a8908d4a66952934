package broker

import (
	"errors"
	"slices"

	"github.com/chronik-go/chronik/internal/base/spool"
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// A large response holds its memory until the client has read it, which takes seconds on a slow link. So once such
// responses hold half of their budget, further ones are sent from the node's spool.

// spoolResponse returns a copy of an encoded response in the spool, or nil if it is sent from memory.
func (c *call) spoolResponse(parts []payload.Part) *spool.Region {
	b := c.conn.broker
	crowded := b.env.Answers.InUse() > b.env.Answers.Size()/2 || b.env.Answers.Waiting() > 0
	if !crowded || c.conn.mode.Private() || len(parts) != 1 { // The HTTP servers copy a response at once.
		return nil
	}

	region, _ := b.cfg.Spool.Store(parts[0].Bytes) // After an error the region is nil.
	return region
}

// spooledResponse implements payload.Source.
type spooledResponse struct{ *spool.Region }

// Send always fails. The kernel would refer to the file's pages until the client has them, and by then they may belong
// to another client's response.
func (spooledResponse) Send(uintptr) (int64, error) { return 0, errors.ErrUnsupported }

// AppendNext appends up to payload.PieceBytes to b.
func (r spooledResponse) AppendNext(b []byte) ([]byte, error) {
	size := min(r.Len(), payload.PieceBytes)
	b = slices.Grow(b, size)

	n, err := r.Read(b[len(b) : len(b)+size])
	return b[:len(b)+n], err
}
