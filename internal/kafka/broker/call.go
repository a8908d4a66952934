package broker

import (
	"context"
	"fmt"
	"math"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// call is one request, from its first stage to its response. The first stage owns it until conn.begin returns, and the
// second stage from then on.
type call struct {
	conn *conn
	rc   request.Context
	req  kmsg.Request

	// The second stage runs complete if the first has set it, and handle otherwise.
	complete completeFunc
	handle   Handler

	decodedBytes int64 // held of Broker.decodedMemory until the second stage ends
	quick        bool  // The second stage waits for nothing.
}

// begin decodes a request, and decides what its second stage does. It runs the API's Starter if there is one.
func (c *call) begin(ctx context.Context, a *api, r *walked) (err error) {
	if err := r.decode(); err != nil {
		c.conn.broker.metrics.malformed(c.rc.Key)
		return err
	}

	if socket := c.conn.socket; socket != nil {
		if expectsNoResponse(c.req) {
			socket.Linger()
		} else if socket.Closing() {
			// The client gets no response and will retry elsewhere, so the request must have no effect.
			c.complete = noResponse
			return nil
		}
	}

	c.shortenLargePoll()
	if req, ok := c.req.(*kmsg.ApiVersionsRequest); ok {
		c.conn.noteRelay(req)
	}
	if c.conn.relay.enabled && relayable(c.rc.Key) {
		c.handle = c.conn.relay.handle
		return nil
	}

	if a.start != nil {
		c.complete, err = a.start(c.conn, ctx, &c.rc, c.req)
	}
	return err
}

// expectsNoResponse reports whether req is a Produce request with acks=0.
func expectsNoResponse(req kmsg.Request) bool {
	write, ok := req.(*kmsg.ProduceRequest)
	return ok && write.Acks == 0
}

func noResponse(context.Context) (kmsg.Response, error) { return nil, nil }

// finish is the second stage of a request (server.Finish). It runs the handler, and encodes the response, if there is
// one. An error closes the connection.
func (c *call) finish(ctx context.Context) ([]payload.Part, func(), error) {
	b := c.conn.broker
	rc := &c.rc
	if c.decodedBytes > 0 {
		defer c.conn.releaseDecoded(c.req, c.decodedBytes)
	}
	if takesAdminTurn(c.req) {
		rc.Holder.Add(waits.AdminRequests, 1)
		defer rc.Holder.Add(waits.AdminRequests, -1)
	}

	began := rc.Quota.Begin()
	resp, err := c.run(ctx)
	if err == nil {
		err = c.admitResponse(resp)
	}

	now := b.env.Clock.Now()
	b.metrics.request(rc.Key, now.Sub(rc.Received))
	if err != nil {
		b.env.CountClosed(rc.Key)
	}

	if c.quick { // The time of other requests includes waits, which the request quota must not count.
		rc.Quota.Work(began)
	}
	rc.Quota.SpendTime()

	if err != nil || resp == nil {
		c.accountUnanswered(now, err)
		b.env.ReleaseAbove(rc, 0)
		return nil, nil, err
	}

	parts, release := c.encodeResponse(now, resp)
	return parts, release, nil
}

// takesAdminTurn reports whether a request may count against one of the limits that waits.AdminRequests stands for.
func takesAdminTurn(req kmsg.Request) bool {
	switch req.(type) {
	case *kmsg.ListGroupsRequest, *kmsg.ListTransactionsRequest, *kmsg.DescribeClusterRequest, *kmsg.ElectLeadersRequest:
		return true
	}
	return false
}

// run does the work of the second stage.
func (c *call) run(ctx context.Context) (kmsg.Response, error) {
	if c.complete != nil {
		return c.complete(ctx)
	}

	if err := c.renewPolicy(ctx); err != nil {
		return nil, err
	}
	if apis[c.rc.Key].administers() && c.rc.Abandoned() {
		return nil, errAbandoned // The change could undo a later one that the client has made through another node.
	}
	return c.handleOrEvict(ctx)
}

// renewPolicy gives a request the present policy before its handler runs. The request may have
// waited behind earlier ones for any time. An error closes the connection, as in stage one.
func (c *call) renewPolicy(ctx context.Context) error {
	b := c.conn.broker
	rc := &c.rc
	if err := b.guard.AwaitCurrentFor(ctx, rc.Who); err != nil {
		return err
	}

	rc.Policy = b.guard.Policy()
	return b.guard.CheckAccount(rc.Who)
}

// These errors close a connection without a response or a log message.
var (
	errAbandoned = fmt.Errorf("the client has given up its request: %w", net.ErrClosed)
	errStopping  = fmt.Errorf("this node stops, and the client finds another one at the same address: %w", net.ErrClosed)
)

// admitResponse returns an error if the connection is to be closed instead, so that the client asks another node.
func (c *call) admitResponse(resp kmsg.Response) error {
	if c.rc.Unanswered() {
		return errStopping
	}

	closes := c.conn.closesInstead(&c.rc, resp)
	if !closes {
		return nil
	}
	if held, ok := resp.(request.HeldResponse); ok {
		held.Release()
	}
	return errAskAnother
}

// encodeResponse encodes a response and counts it for its client. The function that it returns releases the response's
// memory, and must be called when the response has been sent.
func (c *call) encodeResponse(now time.Time, resp kmsg.Response) ([]payload.Part, func()) {
	env := c.conn.broker.env
	rc := &c.rc

	resp.SetVersion(rc.Version)
	if throttled, ok := resp.(kmsg.SetThrottleResponse); ok && rc.Quota.Throttle() > 0 {
		throttled.SetThrottle(ceilMillis(rc.Quota.Throttle()))
	}

	parts, release := encode(resp)
	size := bytesOf(parts)
	if size == 0 { // kmsg encodes nothing then, and the client reports a response that is too short.
		env.Logger.Error("a response has a string that is too long for Kafka's protocol", "api", kmsg.NameForKey(resp.Key()))
	}
	c.account(now, resp, size)
	holdsRecords := rc.Records.Holds()
	if rc.Reserved() == 0 && !holdsRecords && !readsFiles(parts) {
		return parts, release
	}

	// The reservation was an estimate for both the response struct and its encoding. Only the encoding is still needed.
	env.ReleaseAbove(rc, int64(size))
	releaseMemory := func() {
		release()
		env.ReleaseAbove(rc, 0)
	}

	parts, releaseParts := c.spoolIfCrowding(resp, parts, releaseMemory)
	return parts, func() {
		releaseParts()
		c.accountLateDiskReads()
		if holdsRecords {
			sent := env.Clock.Now()
			c.conn.reader.Note(sent, sent.Sub(now))
		}
	}
}

// ceilMillis rounds d up to whole milliseconds, as far as the protocol can express them.
func ceilMillis(d time.Duration) int32 {
	millis := (d + time.Millisecond - 1) / time.Millisecond
	return int32(min(millis, math.MaxInt32))
}
