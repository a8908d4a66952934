package broker

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/activity"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/kafka/produce"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// conn is the broker's state of one connection. The package comment describes the two stages of its requests.
type conn struct {
	// Connect sets these fields, and they do not change.
	broker  *Broker
	mode    request.ListenerConfig
	remote  net.Addr
	socket  auth.Socket   // may be nil
	holder  *waits.Holder // may be nil
	session *access.Session
	produce *produce.Conn

	clientID atomic.Pointer[string] // of the last request; nil before the first
	eviction evictionState
	relay    relayTarget     // Only the first stage uses it.
	reader   capacity.Reader // Only the second stage uses it.
	activity *activity.Conn  // Only the login and the second stage use it.
}

// The function types that server.Login, server.Begin and server.Finish describe.
type (
	loginFunc  = func(ctx context.Context, frame []byte) (answer []byte, in bool, err error)
	beginFunc  = func(ctx context.Context, key, version int16, rest []byte) (finish finishFunc, quick bool, err error)
	finishFunc = func(ctx context.Context) (parts []payload.Part, release func(), err error)
)

// Connect starts a connection; it implements server.Handler. begin is called on one goroutine. The
// functions that it returns are called in the same order, on that goroutine or on another.
//
// login is not nil on a SASL listener: it handles the client's frames until the client has authenticated. hold is
// called before each frame is read, and waits while the client has used up a quota.
func (b *Broker) Connect(client auth.Connection) (login loginFunc, begin beginFunc, hold func(context.Context), closed func()) {
	c := &conn{
		broker:  b,
		mode:    b.listenerMode(client.Listener),
		remote:  client.Remote,
		socket:  client.Socket,
		holder:  client.Holder,
		produce: b.produce.Connect(),
	}

	// A single endpoint without an advertised port names the one that the client has reached.
	lacksPort := c.mode.ProxyMode && c.mode.Port == 0
	if local, ok := client.Local.(*net.TCPAddr); ok && lacksPort {
		c.mode.Port = int32(local.Port)
	}

	c.reader.Holder = client.Holder
	if c.mode.Private() {
		c.reader.Pace = capacity.Quick // The HTTP servers copy a response into memory of their own.
	}

	c.eviction.opened = b.env.Clock.Now()
	c.session = b.guard.Connect(client)
	c.openAccount(client)
	c.register()

	// The HTTP servers log authentications for the private listeners.
	if client.Certificate != "" && !c.mode.Private() {
		c.session.LogCertificate()
	}
	if client.Protocol.SASL() {
		login = (&loginState{c: c, login: c.session.NewLogin()}).take
	}
	return login, c.begin, c.session.Hold, c.closed
}

func (c *conn) closed() {
	c.unregister()
	c.broker.shares.Disconnected(c.session, c.mode)
	c.session.Close()
	c.activity.Close(c.broker.env.Clock.Now())
}

// begin is the first stage of a request (server.Begin). It checks the client's session, validates the request, reserves
// its memory and decodes it. rest follows the header's correlation id. An error closes the connection.
func (c *conn) begin(ctx context.Context, key, version int16, rest []byte) (finish finishFunc, quick bool, err error) {
	a := lookupAPI(key, version)
	if a == nil {
		if key == int16(kmsg.ApiVersions) {
			// The rest of the header is of an unknown version, and is not read (KIP-511).
			return finishUnsupportedApiVersions, true, nil
		}
		return nil, false, notServed(key, version, rest)
	}

	if err := c.checkSession(ctx, key); err != nil {
		return nil, false, err
	}
	policy := c.broker.guard.Policy()
	if err := a.checkAccess(policy); err != nil {
		return nil, false, err
	}

	r, err := walkRequest(key, version, rest)
	if err != nil {
		c.broker.metrics.malformed(key)
		return nil, false, err
	}
	if err := c.reserveDecoded(ctx, &r); err != nil {
		return nil, false, err
	}

	call := &call{
		conn:         c,
		req:          r.req,
		handle:       a.handle,
		decodedBytes: r.decodedBytes,
		rc: request.Context{
			Key:      key,
			Version:  version,
			ClientID: r.clientID,
			Mode:     c.mode,
			Remote:   c.remote,
			Received: c.broker.env.Clock.Now(),
			Subject:  access.Subject{Who: c.session.Caller(), Policy: policy},
			Session:  c.session,
			Holder:   c.holder,
			Socket:   c.socket,
			Reader:   &c.reader,
			Quota:    c.session.Meter(r.clientID),
			Memory:   int64(len(rest)) + r.decodedBytes,
		},
	}
	c.noteClientID(r.clientID)
	c.holder.Identify(call.rc.Who.Principal.Name(), call.rc.Client())
	if err := call.begin(ctx, a, &r); err != nil {
		c.releaseDecoded(r.req, r.decodedBytes)
		return nil, false, err
	}

	if call.rc.Delayed && call.decodedBytes > 0 { // The server counts these bytes now.
		c.releaseDecoded(r.req, call.decodedBytes)
		call.decodedBytes = 0
	}

	call.rc.Quota.Work(call.rc.Received)
	call.quick = !c.relay.enabled && a.quick != nil && a.quick(&call.rc, r.req)
	return call.finish, call.quick, nil
}

// finishUnsupportedApiVersions tells a client which versions of ApiVersions it may use.
func finishUnsupportedApiVersions(context.Context) ([]payload.Part, func(), error) {
	parts, release := encode(unsupportedApiVersions())
	return parts, release, nil
}

// checkSession returns an error if the client's session does not allow another request. If users or ACLs matter, it
// first waits until this node's metadata is recent enough to show that they have been revoked.
func (c *conn) checkSession(ctx context.Context, key int16) error {
	if err := c.broker.guard.AwaitCurrentFor(ctx, c.session.Caller()); err != nil {
		return err
	}
	return c.session.Check(ctx, key)
}

// reserveDecoded reserves the memory of a request that is large once decoded. While there is none left, it waits, so
// that the connection is not read.
func (c *conn) reserveDecoded(ctx context.Context, r *walked) error {
	if r.decodedBytes == 0 {
		return nil
	}

	acquired := c.broker.decodedMemory(r.req).Acquire(ctx, r.decodedBytes, request.MemoryTimeout, nil)
	if !acquired {
		c.broker.env.CountStarved(r.req.Key())
		return fmt.Errorf("%s: %w", r.name(), request.ErrBusy)
	}
	c.holder.Add(waits.DecodedMemory, r.decodedBytes)
	return nil
}

// releaseDecoded undoes reserveDecoded.
func (c *conn) releaseDecoded(req kmsg.Request, bytes int64) {
	c.broker.decodedMemory(req).Release(bytes)
	c.holder.Add(waits.DecodedMemory, -bytes)
}
