package gateway

import (
	"context"
	"encoding/binary"
	"errors"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/server"
)

// clientID is the name of all HTTP clients in quotas and logs.
const clientID = adminapi.HTTPClient

// Conn is the broker connection behind one HTTP connection. It enforces the client's quotas, and holds no state
// that the client needs after reconnecting. Its zero value is ready for use, by one request at a time.
type Conn struct {
	who auth.Connection
	// begin starts a Kafka request, hold waits while the client is throttled, and closed ends the connection.
	begin  server.Begin
	hold   func(context.Context)
	closed func() // nil before the first request
	broken bool   // the broker accepts no more requests on this connection
	topic  topic  // caches the topic that the client named last
}

// Close ends the connection to the broker.
func (c *Conn) Close() {
	if c.closed != nil {
		c.closed()
	}
	c.who.Holder.Close()
	*c = Conn{}
}

// open connects to the broker, or reuses the previous connection if the client is the same. A degraded node
// always reconnects, because its broker closes long-lived connections.
func (c *Conn) open(cfg *Config, who Client) {
	same := c.who.User == who.User && c.who.Account == who.Account && c.who.Certificate == who.Certificate && c.who.Token.Equal(who.Token)
	if c.closed != nil && same && !c.broken && !cfg.Cluster.Health().Unhealthy() {
		return
	}
	c.Close()
	c.who = who.Connection
	c.who.Listener = request.HTTPListener
	c.who.Holder = cfg.Waits.Open(auth.HostOf(who.Remote).String())
	c.who.Holder.Identify(who.Name(), clientID)
	_, c.begin, c.hold, c.closed = cfg.Broker.Connect(c.who)
	if who.Entered != nil {
		who.Entered()
	}
}

// awaitQuota waits while the client has used up a quota, for limit at most.
func (x *exchange) awaitQuota(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(x.ctx, limit)
	defer cancel()
	defer context.AfterFunc(x.g.running, cancel)()
	x.conn.hold(ctx)
	switch {
	case x.ctx.Err() != nil, x.g.running.Err() != nil:
		return errStopping // or the client has left, and reads no answer
	case ctx.Err() != nil:
		return Refuse(http.StatusTooManyRequests, "quota exceeded: try again later")
	}
	return nil
}

// ask sends a flexible-version Kafka request to the broker. Every error has a *refusal.
func ask[R kmsg.Response](ctx context.Context, x *exchange, req kmsg.Request) (answer R, err error) {
	// The frame is never reused, because partitions keep the batches in it.
	frame := make([]byte, 0, frameBytes(req))
	frame = binary.BigEndian.AppendUint16(frame, uint16(len(clientID)))
	frame = append(frame, clientID...)
	frame = append(frame, 0) // no tagged fields
	finish, _, err := x.conn.begin(ctx, req.Key(), req.GetVersion(), req.AppendTo(frame))
	if err != nil {
		x.conn.broken = true
		if x.conn.who.Token != nil || x.conn.who.User != "" {
			if _, refused := x.admit(); refused != nil { // The token or the password has ended during a wait.
				return answer, refused
			}
		}
		return answer, Refuse(http.StatusServiceUnavailable, "%v", err)
	}
	resp := req.ResponseKind()
	parts, release, err := finish(ctx)
	if err != nil {
		x.conn.broken = true
	} else {
		defer release()
		err = x.decode(parts, resp)
	}
	switch key := kmsg.Key(req.Key()); {
	case err == nil:
		return resp.(R), nil
	case errors.As(err, new(*refusal)):
		return answer, err
	case key == kmsg.Produce, key == kmsg.ShareAcknowledge:
		return answer, Refuse(http.StatusGatewayTimeout, "%v", err)
	}
	return answer, Refuse(http.StatusServiceUnavailable, "%v", err)
}

// uncovered is the error for a fetch response of size bytes that was dropped for lack of memory.
type uncovered struct {
	error
	size int
}

// Unwrap returns the refusal.
func (u *uncovered) Unwrap() error { return u.error }

// askFetch is ask for a Fetch request. The memory for decoding may be taken for as long as the schema registry hangs,
// and that for jobs as long as a worker stalls. So a request waits for it without the broker's response, whose memory
// all consumers share, and then asks again.
func (x *exchange) askFetch(req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	for {
		resp, err := ask[*kmsg.FetchResponse](x.ctx, x, req)
		dropped, ok := errors.AsType[*uncovered](err)
		if !ok {
			return resp, err
		}
		if err := x.workMemory.ensure(x.ctx, dropped.size); err != nil {
			return nil, err
		}
		req.MaxWaitMillis = min(req.MaxWaitMillis, 1) // With 0, only leaders would answer.
	}
}

// frameBytes estimates the size of a request, so that its batches are copied only once.
func frameBytes(req kmsg.Request) int {
	size := 128
	if produce, ok := req.(*kmsg.ProduceRequest); ok {
		for _, p := range produce.Topics[0].Partitions {
			size += len(p.Records) + 16
		}
	}
	return size
}

// decode copies a Kafka response out of the broker's buffers and files. If it has records or metadata, the request
// first reserves memory for them.
func (x *exchange) decode(parts []payload.Part, resp kmsg.Response) (err error) {
	size := 0
	for i := range parts {
		size += parts[i].Len()
	}
	switch key := kmsg.Key(resp.Key()); {
	case key == kmsg.Fetch && (x.decodes || x.route.name == "take") && !x.workMemory.tryCover(x.workMemory.used+size):
		err = &uncovered{errBudgetExhausted, size}
	case key == kmsg.ShareFetch:
		return x.decodeJobs(parts, size, resp.(*kmsg.ShareFetchResponse))
	case key == kmsg.Fetch:
		err = x.workMemory.add(x.ctx, size)
	case key == kmsg.Metadata:
		const growth = 16 // from the wire format to structs and JSON
		err = x.workMemory.ensure(x.ctx, growth*size)
	}
	if err != nil {
		return err
	}
	return parseResponse(parts, size, resp)
}

// headerTagsBytes is the size of what precedes the body in the broker's responses: the count of the header's tagged
// fields (KIP-482), which is always zero.
const headerTagsBytes = 1

// parseResponse parses a copy of a response of size bytes.
func parseResponse(parts []payload.Part, size int, resp kmsg.Response) (err error) {
	frame := make([]byte, 0, size)
	for i := range parts {
		if frame, err = parts[i].AppendTo(frame); err != nil {
			return err
		}
	}
	return resp.ReadFrom(frame[headerTagsBytes:])
}

// millisUntil returns the milliseconds from now until t, rounded up, or 0 if t has passed.
func millisUntil(t time.Time) int32 {
	return int32(max(time.Until(t)+time.Millisecond-1, 0) / time.Millisecond)
}
