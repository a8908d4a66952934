package httpserver

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
)

// maxHeaderLines bounds the lines of a request's header on a listener with large headers. Each parsed field takes about
// 100 bytes, so a limit on bytes alone would let tiny fields take twenty times that limit. net/http reads up to 4 KiB of
// the body with the header, and these may all be line feeds.
const maxHeaderLines = 4096 + 256

var errHeaderLines = errors.New("the request's header has too many lines")

// limitHeaderLines makes a server reject requests beyond maxHeaderLines. The server must serve the returned listener,
// and have a ConnContext. Its hooks and its handler see the connections of ln.
func limitHeaderLines(s *http.Server, ln net.Listener) net.Listener {
	type counterKey struct{}
	handler, connContext, connState := s.Handler, s.ConnContext, s.ConnState
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return connContext(context.WithValue(ctx, counterKey{}, c), c.(*lineCounter).Conn)
	}
	// The handler marks the end of the header, because net/http does not report StateActive for every request.
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Context().Value(counterKey{}).(*lineCounter).inBody.Store(true)
		handler.ServeHTTP(w, r)
	})
	s.ConnState = func(c net.Conn, state http.ConnState) {
		counter := c.(*lineCounter)
		if state == http.StateIdle {
			counter.lines.Store(0)
			counter.inBody.Store(false)
		}
		if connState != nil {
			connState(counter.Conn, state)
		}
	}
	return lineCountingListener{ln}
}

type lineCountingListener struct{ net.Listener }

// Accept implements net.Listener.
func (l lineCountingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &lineCounter{Conn: c}, nil
}

// lineCounter counts the lines that are read for the header of the current request.
type lineCounter struct {
	net.Conn
	inBody atomic.Bool
	lines  atomic.Int64
}

// Read implements net.Conn.
func (c *lineCounter) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.inBody.Load() && c.lines.Add(int64(bytes.Count(p[:n], []byte("\n")))) > maxHeaderLines {
		return 0, errHeaderLines
	}
	return n, err
}
