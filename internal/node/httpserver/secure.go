package httpserver

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync/atomic"
)

// either is a connection that detects whether its client uses TLS or plain HTTP. Health probes therefore need
// no certificates, and keep working when TLS is enabled.
type either struct {
	net.Conn
	*secureConfig
	secure atomic.Pointer[tls.Conn] // nil unless the client speaks TLS
	first  []byte                   // the byte that was read to detect TLS, until a Read returns it
	begun  bool
}

// secureConfig is the configuration that the connections of a listener share.
type secureConfig struct {
	tls *tls.Config
	// failed is told why a handshake has failed.
	failed func(client net.Addr, why error)
}

// recordHandshake is the first byte of a client that speaks TLS.
const recordHandshake = 0x16

// Read implements net.Conn. http.Server reads a connection on one goroutine at a time, and writes
// nothing before the first read.
func (e *either) Read(p []byte) (int, error) {
	if !e.begun {
		one := make([]byte, 1)
		if _, err := e.Conn.Read(one); err != nil {
			return 0, err
		}
		e.begun, e.first = true, one
		if one[0] == recordHandshake {
			t := tls.Server(&raw{e.Conn, e}, e.tls)
			e.secure.Store(t)
			if err := t.Handshake(); err != nil {
				e.failed(e.RemoteAddr(), err)
				return 0, err
			}
		}
	}
	if t := e.secure.Load(); t != nil {
		return t.Read(p)
	}
	return (&raw{e.Conn, e}).Read(p)
}

// raw is the underlying socket. Its Read first returns the byte that was consumed to detect TLS.
type raw struct {
	net.Conn
	e *either
}

// Read implements net.Conn.
func (r *raw) Read(p []byte) (int, error) {
	if len(r.e.first) > 0 {
		n := copy(p, r.e.first)
		r.e.first = r.e.first[n:]
		return n, nil
	}
	return r.Conn.Read(p)
}

// Write implements net.Conn.
func (e *either) Write(p []byte) (int, error) {
	if t := e.secure.Load(); t != nil {
		return t.Write(p)
	}
	return e.Conn.Write(p)
}

// Close implements net.Conn.
func (e *either) Close() error {
	if t := e.secure.Load(); t != nil {
		return t.Close()
	}
	return e.Conn.Close()
}

// eitherListener accepts TLS and plain HTTP connections on the same port.
type eitherListener struct {
	net.Listener
	cfg *secureConfig
}

// Accept implements net.Listener.
func (l eitherListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &either{Conn: c, secureConfig: l.cfg}, nil
}

type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// connOf returns the connection of a request.
func connOf(r *http.Request) net.Conn {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	return c
}

// secureOf returns the TLS connection of a request, nil if there is none.
func secureOf(r *http.Request) *tls.Conn {
	if e, ok := connOf(r).(*either); ok {
		return e.secure.Load()
	}
	return nil
}
