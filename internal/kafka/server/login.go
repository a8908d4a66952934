package server

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// Login handles one frame from a client that has not authenticated yet, and returns the response frame, or nil if there
// is none. Neither frame includes its size prefix, and either may be shorter than a Kafka header. in is true once the
// client has authenticated, so that ordinary requests follow. An error closes the connection after the response has
// been sent. The handler logs the error.
type Login = func(ctx context.Context, frame []byte) (answer []byte, in bool, err error)

// maxLoginFrame bounds a frame of a client that has not authenticated: Kafka's
// sasl.server.max.receive.size.
const maxLoginFrame = 512 << 10

// logIn gives the client's frames to the handler, one after another, until the client has authenticated. The whole
// exchange must complete within FirstTimeout. It returns false and no error if the server stops.
func (c *conn) logIn(login Login) (in bool, err error) {
	end := time.Now().Add(c.server.cfg.FirstTimeout)
	for !in {
		c.setDeadline(end)
		frame, err := c.loginFrame(end)
		switch {
		case err == nil:
		case c.draining.Load() && errors.Is(err, os.ErrDeadlineExceeded):
			return false, nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			return false, &cutError{cutSilent, fmt.Errorf("authentication did not complete within %s: %w", c.server.cfg.FirstTimeout, err)}
		case errors.Is(err, io.ErrUnexpectedEOF):
			return false, io.EOF
		default:
			return false, err
		}
		answer, now, err := login(c.ctx, frame)
		c.releaseFrame(waits.AuthenticationMemory)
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

// loginFrame reads a frame, which must have arrived by the time end.
func (c *conn) loginFrame(end time.Time) ([]byte, error) {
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

	if size > smallFrame {
		ctx, cancel := context.WithDeadline(c.ctx, end)
		defer cancel()

		leave, admitted := c.server.logins.arriving.enter(ctx, c.addr, int64(size))
		if !admitted {
			return nil, cmp.Or(c.ctx.Err(), os.ErrDeadlineExceeded)
		}
		defer leave()
	}

	frame, err := readFrame(&c.in, int(size), loginBudget{c})
	c.account.Settle()
	if err != nil {
		c.releaseFrame(waits.AuthenticationMemory)
	}
	return frame, err
}

// loginMemory bounds the memory of the frames of all unauthenticated clients. These frames do not count against
// Config.MaxBytes, which is for authenticated clients. Ordinary authentication frames are smaller than smallFrame and
// have their own budget, so they do not wait behind large frames either.
//
// Kerberos tickets from Active Directory are large. So that stalled ones keep no others out, the large frames that are
// arriving from one address fill about half of their budget at most.
type loginMemory struct {
	small, large *semaphore.Semaphore
	arriving     *addressBudgets
}

const largeLoginBytes = 8 * maxLoginFrame

func newLoginMemory(queue *waits.Queue) loginMemory {
	return loginMemory{
		small:    semaphore.NewWatched(2<<20, queue),
		large:    semaphore.NewWatched(largeLoginBytes, queue),
		arriving: &addressBudgets{each: largeLoginBytes / 2, waits: queue, byAddress: map[string]*addressBudget{}},
	}
}

// loginBudget implements grower. Unlike conn.grow it does not extend the read deadline.
type loginBudget struct{ *conn }

func (b loginBudget) grow(n int64) error {
	if b.account.Held() == 0 {
		b.account.Source = b.server.logins.large
		if n <= smallFrame {
			b.account.Source = b.server.logins.small
		}
	}

	if err := b.account.Grow(b.ctx, n); err != nil {
		return err
	}
	b.holder.Add(waits.AuthenticationMemory, n)
	return nil
}

// frame sends b with a size prefix. Unlike answer, it adds no correlation id.
func (o *output) frame(b []byte) error {
	all := append(binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(b)), uint32(len(b))), b...)
	o.parts = []payload.Part{{Bytes: all}}
	return o.write(len(b))
}
