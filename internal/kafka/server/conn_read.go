package server

import (
	"errors"
	"io"
	"os"
	"time"
)

// readRequests reads and begins requests until the connection ends. It returns nil if the server stops.
func (c *conn) readRequests() error {
	cfg := &c.server.cfg
	for {
		if err := c.inFlight.awaitCapacity(c.ctx, cfg.MaxInFlight, cfg.MaxInFlightBytes); err != nil {
			return err
		}

		var prefix [prefixBytes]byte
		firstFrame := !c.received
		if err := c.readPrefix(prefix[:]); err != nil {
			if c.draining.Load() {
				return nil
			}
			return err
		}
		size, err := c.checkPrefix(prefix, firstFrame)
		if err != nil {
			c.server.metrics.badRequests.Inc()
			return &cutError{cutBad, err}
		}

		c.awaitQuota()
		if err := c.readRequest(size); err != nil {
			if c.draining.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
				return nil
			}
			return err
		}
	}
}

// readPrefix waits for the first bytes of a frame, which give its size. The connection is not idle while a request
// waits for its answer.
//
// The deadline is not reset for every request, because that has a cost. So it may expire too early, if a request
// arrived after it was set. readPrefix then sets a later deadline and waits again.
func (c *conn) readPrefix(prefix []byte) error {
	timeout, cutReason := c.idleTimeout()

	for have := 0; have < len(prefix); {
		if have == 0 && c.in.buffered() == 0 {
			c.tightenDeadline(c.inFlight.idleSince().Add(timeout))
		}

		n, err := c.Read(prefix[have:])
		have += n
		if n > 0 {
			if have < len(prefix) {
				c.setDeadline(time.Now().Add(c.server.cfg.IOTimeout)) // The rest must follow soon.
			}
			continue
		}

		connectionEnded := !errors.Is(err, os.ErrDeadlineExceeded)
		if connectionEnded || c.draining.Load() {
			return err
		}
		if have > 0 {
			return &cutError{cutSlowFrame, err}
		}
		expiredEarly := time.Now().Before(c.inFlight.idleSince().Add(timeout))
		if !expiredEarly {
			return &cutError{cutReason, err}
		}
		c.deadline = time.Time{} // The next round sets it again.
	}

	c.received = true
	return nil
}

// idleTimeout returns how long the connection may be idle, and why it is cut after that. A client that has never sent
// anything has less time.
func (c *conn) idleTimeout() (timeout time.Duration, cutReason string) {
	cfg := &c.server.cfg
	if !c.received {
		return min(cfg.IdleTimeout, cfg.FirstTimeout), cutSilent
	}
	return cfg.IdleTimeout, cutIdle
}

// tightenDeadline sets the read deadline, unless an earlier one is set.
func (c *conn) tightenDeadline(due time.Time) {
	if c.deadline.IsZero() || c.deadline.After(due) {
		c.setDeadline(due)
	}
}

// checkPrefix returns the size of a frame, or why it is refused. It reads the header of an oversized frame for the log.
func (c *conn) checkPrefix(prefix [prefixBytes]byte, firstFrame bool) (int, error) {
	looksLikeTLS := prefix[0] == recordHandshake && prefix[1] == recordVersion
	if firstFrame && looksLikeTLS {
		return 0, errTLS
	}

	size, err := frameSize(prefix, c.server.cfg.MaxFrameBytes)
	if oversized, ok := errors.AsType[*oversizedError](err); ok {
		c.setDeadline(time.Now().Add(headerWait))
		oversized.sender = sender(&c.in)
	}
	return size, err
}

// readRequest reads a frame of the given size and begins its request. The request is finished here or by the writer.
func (c *conn) readRequest(size int) error {
	c.receiving.Store(true)
	defer c.receiving.Store(false)

	frame, err := c.receive(size)
	c.account.Settle()
	if err != nil {
		c.releaseRequestFrame()
		return c.classifyReadError(err)
	}
	c.server.metrics.bytesIn.Add(float64(prefixBytes + size))

	head, rest, err := parseHeader(frame)
	if err != nil {
		c.releaseRequestFrame()
		return &cutError{cutBad, err}
	}
	c.server.metrics.requests.Inc()

	c.delay = delayState{}
	finish, quick, err := c.begin(c.ctx, head.key, head.version, rest)
	if err != nil {
		c.releaseRequestFrame()
		return c.beginFailed(err)
	}

	// The request takes the frame's bytes over, and conn.finish releases them.
	frameBytes := c.account.Detach()
	req := pending{
		finish:        finish,
		key:           head.key,
		correlationID: head.correlationID,
		frameBytes:    frameBytes,
		budget:        c.account.Source,
	}
	c.countIfDelayed(&req)
	c.finishInOrder(req, quick)
	return nil
}

// classifyReadError returns why the connection ends after an error in the middle of a frame.
func (c *conn) classifyReadError(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return io.EOF
	case errors.Is(err, os.ErrDeadlineExceeded) && !c.draining.Load():
		return &cutError{cutSlowFrame, err}
	}
	return err
}

// beginFailed returns why the connection ends after the handler has refused a request, and counts a bad request.
func (c *conn) beginFailed(err error) error {
	switch {
	case c.ctx.Err() != nil:
		return err
	case isOverloaded(err):
		return &cutError{cutMemory, err}
	case isLoggedOut(err):
		return &cutError{cutLogin, err}
	}

	c.server.metrics.badRequests.Inc()
	return &cutError{cutBad, err}
}

// isLoggedOut reports whether an error of the handler says that the client's authentication has ended.
func isLoggedOut(err error) bool {
	var cause interface{ LoggedOut() bool }
	return errors.As(err, &cause) && cause.LoggedOut()
}
