package server

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// Login takes a frame of a client that has not authenticated, without its size, and returns the frame
// to answer with, nil for none. in says that the client has authenticated, so that requests follow. An
// error closes the connection, once the answer has been sent; the handler logs it. Frames may be
// shorter than a request's header, and their answers too.
type Login = func(ctx context.Context, frame []byte) (answer []byte, in bool, err error)

// maxLoginFrame bounds a frame of a client that has not authenticated: Kafka's
// sasl.server.max.receive.size.
const maxLoginFrame = 512 << 10

// logIn gives the client's frames to the handler, one after another, until it has authenticated. All of
// it must be done within FirstTimeout. It returns false and no error if the server stops.
func (c *conn) logIn(login Login) (in bool, err error) {
	end := time.Now().Add(c.s.cfg.FirstTimeout)
	for !in {
		c.setDeadline(end)
		frame, err := c.loginFrame()
		switch {
		case err == nil:
		case c.draining.Load() && errors.Is(err, os.ErrDeadlineExceeded):
			return false, nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			return false, &cutError{cutSilent, fmt.Errorf("authentication did not complete within %s: %w", c.s.cfg.FirstTimeout, err)}
		case errors.Is(err, io.ErrUnexpectedEOF):
			return false, io.EOF
		default:
			return false, err
		}
		answer, now, err := login(c.ctx, frame)
		c.acct.release()
		if answer != nil {
			if sendErr := c.out.frame(answer); err == nil && sendErr != nil {
				return false, sendErr
			}
		}
		if err != nil {
			return false, &cutError{cutLogin, err}
		}
		in = now
	}
	c.deadline, c.received = time.Time{}, true
	c.noteServed()
	return true, nil
}

// loginFrame reads a frame.
func (c *conn) loginFrame() ([]byte, error) {
	var prefix [4]byte
	if _, err := io.ReadFull(&c.in, prefix[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(prefix[:])
	if size > maxLoginFrame {
		return nil, &cutError{
			cutBad,
			fmt.Errorf("%w: its size is given as %d bytes, and at most %d are allowed before authentication",
				ErrFrame, size, maxLoginFrame),
		}
	}
	frame, err := readFrame(&c.in, int(size), loginBudget{c})
	c.acct.settle()
	if err != nil {
		c.acct.release()
	}
	return frame, err
}

// loginMemory bounds the frames of all clients that have not authenticated. They take nothing from
// Config.MaxBytes, which is for those that have. Ordinary authentication frames are smaller than
// smallFrame, and so do not wait for larger ones either.
type loginMemory struct{ small, large *budget }

func newLoginMemory() loginMemory {
	return loginMemory{small: newBudget(2 << 20), large: newBudget(2 * maxLoginFrame)}
}

func (m loginMemory) close() {
	m.small.close()
	m.large.close()
}

// loginBudget implements grower. Unlike conn.grow it gives the client no further time.
type loginBudget struct{ *conn }

func (b loginBudget) grow(n int64) error {
	if b.acct.bytes == 0 {
		b.acct.b = b.s.logins.large
		if n <= smallFrame {
			b.acct.b = b.s.logins.small
		}
	}
	return b.acct.grow(b.ctx, n)
}

// frame sends a frame that is no answer to a request: its size and b.
func (o *output) frame(b []byte) error {
	all := append(binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(b)), uint32(len(b))), b...)
	o.parts = []payload.Part{{Bytes: all}}
	return o.write(len(b))
}
