package gateway

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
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
	decodes   bool // the client has asked for records that are decoded with their schemas
	streaming bool // the stream's response headers have been sent
	// transferMemory covers an upload or a page of records, and workMemory all other memory. See budget.
	transferMemory, workMemory reservation
	sending                    bool // the write deadline has been set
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
	if x.route.name == "getReadiness" { // Load balancers have no credentials.
		return x.route.serve(x)
	}
	who, err := x.admit()
	if err != nil {
		return err
	}
	if x.query, err = x.route.parseQuery(x.r.URL.RawQuery); err != nil {
		return err
	}
	if x.decodes, err = parseSwitch(x.query, "decode"); err != nil {
		return err
	}
	who.UserAgent = x.r.UserAgent()
	x.conn.open(&x.g.cfg, who)
	x.enterBudget(who)
	if err := x.awaitQuota(maxWait); err != nil {
		return err
	}
	if err := x.checkDecoding(); err != nil {
		return err
	}
	return x.route.serve(x)
}

// enterBudget gives the request its empty reservations.
func (x *exchange) enterBudget(who Client) {
	empty := reservation{client: who.Name() + "@" + auth.HostOf(who.Remote).String(), timeout: memoryTimeout}
	empty.monitor = x.g.cfg.Waits
	empty.holder = x.conn.who.Holder
	if x.wantsStream() {
		empty.timeout = idleEvents
	}
	x.transferMemory = empty
	x.workMemory = empty
	x.transferMemory.pool, x.workMemory.pool = x.g.budget.poolsFor(x.route, x.decodes)
}

func (x *exchange) releaseMemory() {
	x.transferMemory.set(0)
	x.workMemory.set(0)
}

// waiting runs a stream or a long poll, during which x.ctx also ends when the node stops or becomes degraded.
func (x *exchange) waiting(run func() error) error {
	if err := x.g.waiting.enter(x.workMemory.client, x.g.MaxConnections()); err != nil {
		x.g.cfg.Waits.Queue(waits.HTTPPolls).Reject()
		return err
	}
	defer x.g.waiting.leave(x.workMemory.client)
	x.workMemory.holder.Add(waits.HTTPPolls, 1)
	defer x.workMemory.holder.Add(waits.HTTPPolls, -1)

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
	for pause := retryBackoff.Min; statusOf(err) == http.StatusServiceUnavailable; pause = retryBackoff.Next(pause) {
		if x.conn.broken || err == errBudgetExhausted || time.Until(late) < pause || !x.pause(pause) {
			break
		}
		err = attempt()
	}
	return err
}

// answer sends a complete, non-streaming response.
func (x *exchange) answer(status int, body []byte) {
	x.workMemory.set(cap(body))
	x.beginSized(status, len(body))
	_ = x.send(body) // The connection ends after an error.
}

func (x *exchange) beginSized(status, length int) {
	x.w.Header().Set("Content-Length", strconv.Itoa(length))
	contentType := x.route.answers
	if contentType == plainText && status != http.StatusOK {
		contentType = plainJSON
	}
	x.begin(status, contentType)
}

func (x *exchange) begin(status int, contentType string) {
	x.g.requests.WithLabelValues(x.route.name, strconv.Itoa(status)).Inc()
	x.w.Header().Set("Content-Type", contentType)
	if retriable(status) {
		x.w.Header().Set("Retry-After", "1")
	}
	x.w.WriteHeader(status)
}

// A client must read each pieceBytes of a response within pieceTimeout, or it loses its connection. While its
// response exceeds the budget and others wait, it must read all the rest in that time.
const (
	pieceBytes   = 256 << 10
	pieceTimeout = 20 * time.Second
)

// send writes the last bytes of a response or of some events, and then releases the request's memory. The caller
// must keep no reference to b, whose memory may be released earlier.
func (x *exchange) send(b []byte) error {
	defer x.releaseMemory()

	var err error
	if region := x.spoolResponse(b); region != nil {
		err = x.sendSpooled(region)
	} else {
		err = x.sendPart(b)
	}
	if err != nil {
		return err
	}

	x.sending = false
	return http.NewResponseController(x.w).Flush()
}

func (x *exchange) sendPart(b []byte) error {
	for piece := range slices.Chunk(b, pieceBytes) {
		if !x.sending || !x.transferMemory.blocksOthers() && !x.workMemory.blocksOthers() {
			x.renewWriteDeadline()
		}
		x.sending = true
		if _, err := x.w.Write(piece); err != nil {
			return err
		}
	}
	return nil
}

func (x *exchange) renewWriteDeadline() {
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(pieceTimeout))
}

// refuse sends an error response. A client that asked for a stream gets a retriable error as an event instead.
func (x *exchange) refuse(why *refusal) {
	x.releaseMemory()
	if x.wantsStream() && retriable(why.status) {
		_ = x.sendRefusal(why, x.lastEventID())
		return
	}
	x.discardBody()
	x.answer(why.status, marshal(why))
}
