package server

import (
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// apiVersions is the key of ApiVersions. A client sends this request first, before it asks for anything else.
const apiVersions = 18

// finishInOrder decides which goroutine finishes a request. The reader does it at once if the request is quick and no
// other waits, because waking or starting another goroutine would cost more than most quick requests. Otherwise the
// writer does it, after the requests before this one.
func (c *conn) finishInOrder(req pending, quick bool) {
	step := c.inFlight.add(req, quick)
	switch step {
	case finishNow:
		c.finish(req)
	case startWriter:
		c.server.writers.start(c.server.ctx, c)
	case leaveToWriter:
	}
}

// finishQueued is the writer goroutine. It finishes requests in order until none is left.
func (c *conn) finishQueued() {
	for {
		req, ok := c.inFlight.next()
		if !ok {
			return
		}
		c.finish(req)
	}
}

// finish runs the second stage of a request, and sends its answer. The stage runs even if no answer can be sent any
// more, because the request must release what it holds.
func (c *conn) finish(req pending) {
	parts, release, err := req.finish(c.answerCtx)
	if err == nil && !c.answerFailed {
		err = c.sendAnswer(req, parts)
	}

	if release != nil {
		release()
	}
	req.budget.Release(req.frameBytes)
	c.holder.Add(c.server.limitOf(req.budget), -req.frameBytes)
	c.inFlight.done(req)

	if err != nil && !c.answerFailed {
		c.stopAnswering(err)
	}
}

// sendAnswer sends the answer of a request. parts is nil if it has none, as with acks=0.
func (c *conn) sendAnswer(req pending, parts []payload.Part) error {
	if parts != nil {
		if err := c.out.answer(req.correlationID, parts); err != nil {
			return err
		}
	}

	if req.key != apiVersions {
		c.noteServed()
	}
	return nil
}

// stopAnswering handles the first answer that fails. No later one may be sent, because clients expect them in order.
func (c *conn) stopAnswering(err error) {
	c.answerFailed = true

	clientLeft := c.answerCtx.Err() != nil || c.ClosedByClient()
	if clientLeft && c.ctx.Err() == nil {
		return // The reader still gets the bytes that the client had sent before.
	}

	c.ended(err)
	c.cancel()
	c.close(err) // This wakes the reader.
}
