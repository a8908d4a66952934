package clients

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// Client is a user of the cluster, outside of the nodes.
type Client struct {
	*engine.Thread
	w *Load
	// balanced says that the client uses the address of a load balancer, which passes each
	// connection to a random node.
	balanced bool
}

// NewClient starts a client that does f.
func (w *Load) NewClient(f func(c *Client)) *Client {
	c := &Client{w: w}
	c.Thread = w.NewThread(func() { f(c) })
	return c
}

// Conn is a connection of a client to a node. Requests are encoded and go through the broker as
// those from a socket do, and are answered in order.
type Conn struct {
	c          *Client
	p          *engine.Process
	broken     bool // the client has closed it, or has noticed that it is dead
	answerLost bool // an answer was lost, and no other follows on this connection
	asked      []*answer
	// clientID is the client id of its requests; empty: null.
	clientID string
	user     string // the user name that quotas apply to

	// turnedAway, if it is not nil, is called when the server refuses a request for a reason that
	// has to do with the client.
	turnedAway func(sent time.Time, err error)

	// The following fields are the server's side of the connection.
	login   func(ctx context.Context, frame []byte) (answer []byte, in bool, err error)
	begin   func(ctx context.Context, key, version int16, rest []byte) (finishFunc, bool, error)
	hold    func(ctx context.Context)
	closed  func() // nil once it has been called
	muted   muting
	ctx     context.Context
	cancel  context.CancelFunc
	arrived []arrived // requests that have not begun
	reading bool
	begun   []begun
	serving bool
	last    time.Time // when the last request arrives
}

type finishFunc = func(ctx context.Context) ([]payload.Part, func(), error)

type arrived struct {
	a    *answer
	sent time.Time
	body []byte
}

type begun struct {
	a          *answer
	finish     finishFunc
	throttling throttling
}

// answer is a request with its response. resp and err are valid once done is true.
type answer struct {
	req  kmsg.Request
	done bool
	resp kmsg.Response
	err  error // the connection broke, and the outcome of the request is unknown
	// onAnswer, if it is not nil, is called when the server gives the answer, before the answer is
	// sent.
	onAnswer func(resp kmsg.Response)
}

var (
	errReset   = errors.New("connection reset")
	errRefused = errors.New("connection refused")
	errTimeout = errors.New("no answer in time")
)

type simAddr string

// Network implements net.Addr.
func (simAddr) Network() string { return "sim" }

// String implements net.Addr.
func (a simAddr) String() string { return string(a) }

// Dial connects to a node, or to any if there is a load balancer. It returns nil if nothing listens
// there.
func (c *Client) Dial(node int32) *Conn {
	if c.balanced {
		return c.dialAs(c.w.Members[c.Rand.IntN(len(c.w.Members))].ID, auth.Connection{Listener: Tunnel})
	}
	return c.dialAs(node, auth.Connection{Listener: "PLAINTEXT"})
}

// dialAs connects to a listener of a node, with a certificate if as names one. On a SASL listener
// the client has to authenticate.
func (c *Client) dialAs(node int32, as auth.Connection) *Conn {
	n := c.w.Nodes[node-1]
	if !n.Up() || !n.Process.Registered {
		return nil
	}
	k := &Conn{c: c, p: n.Process, user: cmp.Or(as.Certificate, anonymous)}
	k.ctx, k.cancel = context.WithCancel(context.Background())
	as.Local, as.Remote = simAddr(engine.Host(node)), simAddr("client")
	k.login, k.begin, k.hold, k.closed = n.Process.Core.Broker().Connect(as)
	return k
}

// Close closes the connection. Requests that are under way fail.
func (k *Conn) Close() { k.fail(errReset) }

// fail closes the connection. Requests that are under way get the error.
func (k *Conn) fail(why error) {
	if k.broken {
		return
	}
	k.broken = true
	if k.p.Dead {
		k.cancel()
	} else {
		k.p.Callback(func() { k.cancel(); k.end() })
	}
	for _, a := range k.asked {
		a.done, a.err = true, why
	}
	k.asked = nil
	k.c.Wake()
}

// end notifies the broker that the connection is closed. It does nothing while read is running, which calls it again.
func (k *Conn) end() {
	if closed := k.closed; closed != nil && k.ctx.Err() != nil && !k.reading && !k.p.Dead {
		k.closed = nil
		closed()
	}
}

// send sends a request. Its answer is filled in later, or has an error when the connection breaks.
func (k *Conn) send(req kmsg.Request, heard func(kmsg.Response)) *answer {
	w := k.c.w
	a := &answer{req: req, onAnswer: heard}
	w.Operations++
	if k.broken {
		a.done, a.err = true, errReset
		return a
	}
	k.asked = append(k.asked, a)
	body, now := encodeRequest(req, k.clientID), w.Clock.Now()
	at := now.Add(time.Duration(w.NetworkRand.Int64N(int64(w.Config.NetDelay))))
	if at.Before(k.last) {
		at = k.last
	}
	k.last = at
	w.After(at.Sub(now), func() {
		if k.p.Dead {
			k.reset()
			return
		}
		k.p.Callback(func() { k.arrive(arrived{a, now, body}) })
	})
	return a
}

// encodeRequest returns the bytes after the correlation id of a request: the client id, no tags if
// the header is flexible, and the body.
func encodeRequest(req kmsg.Request, clientID string) []byte {
	b := make([]byte, 0, 256)
	if clientID == "" {
		b = binary.BigEndian.AppendUint16(b, 0xffff)
	} else {
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(clientID))), clientID...)
	}
	if req.IsFlexible() {
		b = append(b, 0)
	}
	return req.AppendTo(b)
}

// reset lets the client notice a little later that the server has closed the connection.
func (k *Conn) reset() {
	k.c.w.After(time.Duration(k.c.w.NetworkRand.Int64N(int64(20*ms))), func() { k.Close() })
}

// arrive gives a request to the server.
func (k *Conn) arrive(r arrived) {
	if k.broken {
		return
	}
	k.arrived = append(k.arrived, r)
	if !k.reading {
		k.reading = true
		k.c.w.Spawn(k.p, k.read)
	}
}

// read begins the requests in order, as the reader of a connection does. A busy server makes it
// wait.
func (k *Conn) read() {
	defer func() { k.reading = false; k.end() }()
	for len(k.arrived) > 0 && !k.broken {
		if !k.awaitQuota() {
			return
		}
		r := k.arrived[0]
		k.arrived = k.arrived[1:]
		finish, _, err := k.begin(k.ctx, r.a.req.Key(), r.a.req.GetVersion(), r.body)
		var busy interface{ Overloaded() bool }
		switch {
		case k.p.Dead:
			return
		case errors.As(err, &busy) && busy.Overloaded():
			k.c.w.Counts["connections closed by a busy or outdated node"]++
			k.reset()
			return
		case err != nil && k.turnedAway != nil:
			k.turnedAway(r.sent, err)
			k.reset()
			return
		case err != nil:
			k.c.w.Fail("node %d does not understand %T: %v", k.p.Node.ID, r.a.req, err)
			return
		}
		k.begun = append(k.begun, begun{r.a, finish, k.quotaBegun(r.a.req)})
		if !k.serving {
			k.serving = true
			k.c.w.Spawn(k.p, k.serve)
		}
	}
}

// serve finishes the requests in order, as the writer of a connection does.
func (k *Conn) serve() {
	defer func() { k.serving = false }()
	for len(k.begun) > 0 {
		b := k.begun[0]
		k.begun = k.begun[1:]
		k.quotaFinishing(&b)
		parts, release, err := b.finish(k.ctx)
		if k.p.Dead {
			return
		}
		if err != nil {
			k.muted.unsure(k)
			k.reset()
			return
		}
		var body []byte
		for i := range parts {
			if body, err = parts[i].AppendTo(body); err != nil {
				break
			}
		}
		if release != nil {
			release()
		}
		if err != nil { // a server closes the connection in the middle of the answer
			k.muted.unsure(k)
			k.reset()
			return
		}
		k.answer(b.a, &b.throttling, body)
	}
}

func (k *Conn) answer(a *answer, due *throttling, payload []byte) {
	w := k.c.w
	resp := a.req.ResponseKind()
	resp.SetVersion(a.req.GetVersion())
	if resp.IsFlexible() && resp.Key() != int16(kmsg.ApiVersions) {
		payload = payload[1:]
	}
	if err := resp.ReadFrom(payload); err != nil {
		w.Fail("node %d's answer to %T can't be read: %v", k.p.Node.ID, a.req, err)
		return
	}
	k.checkThrottle(a.req, resp, due)
	if a.onAnswer != nil {
		a.onAnswer(resp)
	}
	if k.answerLost || k.broken {
		return
	}
	if !w.Healed && w.Noise.Answers > 0 && w.NetworkRand.Float64() < w.Noise.Answers {
		w.Counts["answers lost"]++
		k.answerLost = true
		return
	}
	w.After(time.Duration(w.NetworkRand.Int64N(int64(w.Config.NetDelay))), func() {
		if k.broken || k.answerLost && !a.done {
			return
		}
		a.done, a.resp = true, resp
		for len(k.asked) > 0 && k.asked[0].done {
			k.asked = k.asked[1:]
		}
		k.c.Wake()
	})
}

// RequestTimeout is how long clients wait for an answer by default.
const RequestTimeout = 2500 * time.Millisecond

// Ask sends a request and waits for its answer.
func (k *Conn) Ask(req kmsg.Request, heard func(kmsg.Response)) (kmsg.Response, error) {
	return k.askWithin(k.c.w.Workload.Patience, req, heard)
}

// askWithin is Ask with its own timeout, for requests whose answers wait for other clients.
func (k *Conn) askWithin(d time.Duration, req kmsg.Request, heard func(kmsg.Response)) (kmsg.Response, error) {
	a := k.send(req, heard)
	k.await(a, d)
	return a.resp, a.err
}

// await waits for an answer. If there is none in time it closes the connection.
func (k *Conn) await(a *answer, d time.Duration) {
	w := k.c.w
	until := w.Clock.Now().Add(d)
	for !a.done {
		left := until.Sub(w.Clock.Now())
		if left <= 0 {
			w.Counts["timeouts"]++
			k.fail(errTimeout)
			break
		}
		k.c.Wait(left)
	}
}

// AnyNode connects to a random member of the cluster. It returns nil if nothing listens there.
func (c *Client) AnyNode() *Conn { return c.Dial(c.w.Members[c.Rand.IntN(len(c.w.Members))].ID) }
