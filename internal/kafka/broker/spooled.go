package broker

import (
	"errors"
	"io"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/spool"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/kafka/request"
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

// spoolIfCrowding returns the parts to send for an encoded response, and the function to call afterwards in place of
// release. Records in files stay there.
func (c *call) spoolIfCrowding(resp kmsg.Response, parts []payload.Part, release func()) ([]payload.Part, func()) {
	if !c.crowding() {
		return parts, release
	}
	spooled, region, err := spoolParts(c.conn.broker.cfg.Spool, parts)
	if err != nil {
		return parts, release
	}

	inFiles, ok := resp.(request.FileResponse)
	if !ok || !readsFiles(parts) {
		release()
		return spooled, region.Close
	}

	inFiles.ReleaseMemory()
	return spooled, func() {
		region.Close()
		release()
	}
}

// spoolParts copies the parts that are in memory to a region, which the caller must close. The returned parts read them
// from there.
func spoolParts(to *spool.Spool, parts []payload.Part) (spooled []payload.Part, region *spool.Region, err error) {
	size := 0
	for i := range parts {
		size += len(parts[i].Bytes)
	}
	region, err = to.Reserve(size)
	if err != nil {
		return nil, nil, err
	}

	var run *spooledBytes // of the adjacent parts in memory
	for _, part := range parts {
		if part.Source != nil {
			spooled = append(spooled, part)
			run = nil
			continue
		}

		if _, err := region.Write(part.Bytes); err != nil {
			region.Close()
			return nil, nil, err
		}
		if run == nil {
			run = &spooledBytes{region: region}
			spooled = append(spooled, payload.Part{Source: run})
		}
		run.left += len(part.Bytes)
	}
	return spooled, region, nil
}

// spooledBytes is a payload.Source of the next bytes in a region.
type spooledBytes struct {
	region *spool.Region
	left   int
}

// Len implements payload.Source.
func (s *spooledBytes) Len() int { return s.left }

// Send always fails. The kernel would refer to the file's pages until the client has them, and by then they may belong
// to another client's response.
func (*spooledBytes) Send(uintptr) (int64, error) { return 0, errors.ErrUnsupported }

// AppendNext appends up to payload.PieceBytes to b.
func (s *spooledBytes) AppendNext(b []byte) ([]byte, error) {
	size := min(s.left, payload.PieceBytes)
	b = slices.Grow(b, size)

	n, err := io.ReadFull(s.region, b[len(b):len(b)+size])
	s.left -= n
	return b[:len(b)+n], err
}
