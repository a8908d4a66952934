package server

import (
	"context"
	"sync"
	"sync/atomic"
)

// mostIdleWriters bounds the goroutines that wait for a connection to serve.
const mostIdleWriters = 64

// writers runs the writers of all connections. A connection needs one only while it has unfinished requests, which is
// often for a single one. A new goroutine would grow its stack each time, and that takes a twentieth of the CPU time of a
// node with small requests. So goroutines are used again.
type writers struct {
	work chan *conn // unbuffered: a send succeeds only if a goroutine is idle
	idle atomic.Int32
	all  sync.WaitGroup
}

// start runs a connection's writer, for which conn.writer waits. Idle goroutines end with ctx.
func (w *writers) start(ctx context.Context, c *conn) {
	c.writer.Add(1)

	select {
	case w.work <- c:
	default:
		w.all.Go(func() { w.run(ctx, c) })
	}
}

func (w *writers) run(ctx context.Context, c *conn) {
	for c != nil {
		c.finishQueued()
		c.writer.Done()
		c = w.next(ctx)
	}
}

// next waits for another connection. It returns nil if enough goroutines wait already, or at the end of ctx.
func (w *writers) next(ctx context.Context) *conn {
	defer w.idle.Add(-1)
	if w.idle.Add(1) > mostIdleWriters {
		return nil
	}

	select {
	case c := <-w.work:
		return c
	case <-ctx.Done():
		return nil
	}
}
