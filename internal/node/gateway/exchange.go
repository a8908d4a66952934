package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
)

// exchange is one HTTP request with its answer.
type exchange struct {
	g    *Gateway
	w    http.ResponseWriter
	r    *http.Request
	ctx  context.Context // ends when the client leaves
	conn *Conn
	// admit authenticates the client.
	admit func() (Client, error)

	route     *route
	query     url.Values
	memory    reservation
	streaming bool // the stream's response headers have been sent
}

var errStopping = Refuse(http.StatusServiceUnavailable, "this node is shutting down or degraded: retry on another node")

// serve answers the request, unless it returns an error.
func (x *exchange) serve() error {
	if err := x.findRoute(); err != nil {
		return err
	}
	if x.g.running.Err() != nil {
		return errStopping
	}
	who, err := x.admit()
	if err != nil {
		return err
	}
	if x.query, err = x.route.parseQuery(x.r.URL.RawQuery); err != nil {
		return err
	}
	x.memory = x.g.budget.enter(cmp.Or(who.User, who.Certificate) + "@" + auth.HostOf(who.Remote).String())
	x.conn.open(&x.g.cfg, who)
	if err := x.awaitQuota(maxWait); err != nil {
		return err
	}
	return x.route.serve(x)
}

// waiting runs a stream or a long poll, during which x.ctx also ends when the node stops or becomes degraded.
func (x *exchange) waiting(run func() error) error {
	defer x.g.waiting.Add(-1)
	if x.g.waiting.Add(1) > maxWaiting {
		return Refuse(http.StatusServiceUnavailable,
			"%d requests are already waiting on this node: retry later, or on another node", maxWaiting)
	}
	ctx, cancel := context.WithCancel(x.ctx)
	defer cancel()
	defer context.AfterFunc(*x.g.stay.Load(), cancel)()
	x.ctx = ctx
	return run()
}

// polling runs a request that accepts the wait parameter, and passes the resulting deadline to run.
func (x *exchange) polling(run func(until time.Time) error) error {
	wait, err := parseWait(x.query.Get("wait"))
	if err != nil {
		return err
	}
	if wait == 0 {
		return run(time.Now())
	}
	return x.waiting(func() error { return run(time.Now().Add(wait)) })
}

// pause waits between two attempts. It returns false if the request has ended.
func (x *exchange) pause(d time.Duration) bool { return clock.Sleep(x.ctx, clock.System{}, d) == nil }

// retrying repeats an attempt while it fails with status 503, as during an election. The timeout begins with
// the first failure, which may come late in a long poll.
func (x *exchange) retrying(attempt func() error) error {
	err := attempt()
	late := time.Now().Add(retryTimeout)
	if x.streaming {
		late = time.Now().Add(streamRetryTimeout)
	}
	for pause := leastPause; statusOf(err) == http.StatusServiceUnavailable; pause = min(2*pause, mostPause) {
		if x.conn.broken || time.Until(late) < pause || !x.pause(pause) {
			break
		}
		err = attempt()
	}
	return err
}

// marshal returns a line of JSON. No type of this package fails to be encoded.
func marshal(v any) []byte {
	var b bytes.Buffer
	out := json.NewEncoder(&b)
	out.SetEscapeHTML(false)
	_ = out.Encode(v)
	return b.Bytes()
}

// answer sends a complete, non-streaming response.
func (x *exchange) answer(status int, body []byte) {
	x.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	x.begin(status, x.route.answers)
	_ = x.send(body) // The connection ends after an error.
}

func (x *exchange) begin(status int, contentType string) {
	x.g.requests.WithLabelValues(x.route.name, strconv.Itoa(status)).Inc()
	x.w.Header().Set("Content-Type", contentType)
	if retriable(status) {
		x.w.Header().Set("Retry-After", "1")
	}
	x.w.WriteHeader(status)
}

// A client must read each pieceBytes of a response within pieceTimeout, or it loses its connection.
const (
	pieceBytes   = 256 << 10
	pieceTimeout = 20 * time.Second
)

// send writes bytes to the client. During the write the request's memory reservation covers only b, and afterwards
// the reservation is released.
func (x *exchange) send(b []byte) error {
	x.memory.set(len(b))
	defer x.memory.set(0)
	control := http.NewResponseController(x.w)
	for piece := range slices.Chunk(b, pieceBytes) {
		_ = control.SetWriteDeadline(time.Now().Add(pieceTimeout))
		if _, err := x.w.Write(piece); err != nil {
			return err
		}
	}
	return control.Flush()
}

// refuse sends an error response. A client that asked for a stream gets a retriable error as an event instead.
func (x *exchange) refuse(why *refusal) {
	if x.wantsStream() && retriable(why.status) {
		_ = x.sendRefusal(why, x.r.Header.Get(lastEventID))
		return
	}
	x.memory.set(0)
	x.discardBody()
	x.answer(why.status, marshal(why))
}
