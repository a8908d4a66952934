package broker

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/base/spool"
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// A large response holds its memory until the client has read it, which takes seconds on a slow link. So once such
// responses hold much of their budget, further ones are sent from the node's spool.

// crowding reports whether other responses may soon need the memory of the call's response.
func (c *call) crowding() bool {
	if c.conn.mode.Private() {
		return false // The HTTP servers copy a response at once.
	}

	answers := c.conn.broker.env.Answers
	answersCrowded := c.rc.Reserved() > 0 && (answers.InUse() > answers.Size()/2 || answers.Waiting() > 0)
	return answersCrowded || c.rc.Records.Crowding()
}

// spoolIfCrowding returns the parts to send for an encoded response, and the function that releases them. If it has moved
// the response to the spool, or fails, it has called release.
func (c *call) spoolIfCrowding(parts []payload.Part, release func()) ([]payload.Part, func(), error) {
	if !c.crowding() {
		return parts, release, nil
	}
	region, err := c.conn.broker.cfg.Spool.Reserve(bytesOf(parts))
	if err != nil {
		return parts, release, nil
	}

	// Records in files can be read only once, so a response that has any can't fall back on its memory.
	mayFallBack := !readsFiles(parts)
	err = payload.Copy(region, parts)
	if err != nil {
		region.Close()
	}
	if err != nil && mayFallBack {
		return parts, release, nil
	}

	release()
	if err != nil {
		return nil, nil, fmt.Errorf("buffering a response for a slow client: %w", err)
	}
	return []payload.Part{{Source: spooledResponse{region}}}, region.Close, nil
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
