// Package socket reads and writes non-blocking sockets without telling Go's scheduler.
//
// An ordinary system call wakes the runtime's monitor thread, which then polls every 20 µs, and hands the processor to
// another thread if the call takes longer. A small transfer never blocks, and costs less than that supervision.
package socket

import (
	"io"
	"net"
	"runtime"
	"syscall"
)

// conn is a connection whose Read and Write use those of this package. Deadlines apply as usual. One goroutine may read
// while another one writes.
type conn struct {
	net.Conn
	raw     syscall.RawConn
	in, out transfer
}

// transfer has the argument and the results of a system call. try is stored, because a closure would be allocated.
type transfer struct {
	buf []byte
	n   int
	err error
	try func(fd uintptr) (done bool)
}

func (t *transfer) init(call func(uintptr, []byte) (int, error)) {
	t.try = func(fd uintptr) bool {
		t.n, t.err = call(fd, t.buf)
		return t.err != syscall.EAGAIN
	}
}

// run repeats the system call until the socket is ready. await is the Read or Write of a syscall.RawConn.
func (t *transfer) run(await func(func(uintptr) bool) error, b []byte) (int, error) {
	t.buf = b
	err := await(t.try)
	t.buf = nil
	if err != nil {
		return 0, err
	}
	return t.n, t.err
}

// Wrap returns a connection that uses this package, or c itself if it is not a plain socket on Linux.
func Wrap(c net.Conn) net.Conn {
	plain, ok := c.(syscall.Conn)
	if !ok || runtime.GOOS != "linux" {
		return c
	}
	raw, err := plain.SyscallConn()
	if err != nil {
		return c
	}
	wrapped := &conn{Conn: c, raw: raw}
	wrapped.in.init(Read)
	wrapped.out.init(Write)
	return wrapped
}

// Read implements io.Reader.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.in.run(c.raw.Read, b)
	if n == 0 && err == nil && len(b) > 0 {
		return 0, io.EOF
	}
	return n, err
}

// Write implements io.Writer.
func (c *conn) Write(b []byte) (total int, err error) {
	for total < len(b) && err == nil {
		var n int
		n, err = c.out.run(c.raw.Write, b[total:])
		total += n
	}
	return total, err
}
