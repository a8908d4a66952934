package server

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/chronik-go/chronik/internal/base/socket"
)

// ioBuffer is the size of a buffer for small requests and answers, each of which needs one system call. Larger requests
// are read into their own memory, and larger answers are written from the handler's buffers.
const ioBuffer = 4 << 10

var ioBuffers = sync.Pool{New: func() any { return new([ioBuffer]byte) }}

// input reads from a connection. It holds no buffer while it waits: it takes one when the poller
// says that the socket has data.
type input struct {
	nc   net.Conn
	raw  syscall.RawConn       // nil if nc is not a plain socket; then nc.Read is used
	take func(fd uintptr) bool // in.takeNow, stored because each evaluation of that expression allocates

	buf     *[ioBuffer]byte // nil if it has no unread bytes
	at, end int
	err     error // of the last take

	reads atomic.Uint32 // incremented before and after each socket read, so it is odd during a read
}

func (in *input) init(nc net.Conn, raw syscall.RawConn) {
	in.nc, in.raw = nc, raw
	in.take = in.takeNow
}

// rawConn returns the socket of a connection, nil if it has none.
func rawConn(nc net.Conn) syscall.RawConn {
	sc, ok := nc.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil // it is closed, and Read will return that error
	}
	return raw
}

// buffered returns the number of bytes that can be read without a system call.
func (in *input) buffered() int { return in.end - in.at }

// Read implements io.Reader.
func (in *input) Read(p []byte) (int, error) {
	if in.at == in.end {
		if len(p) >= ioBuffer {
			in.reads.Add(1)
			defer in.reads.Add(1)
			return in.nc.Read(p)
		}
		if err := in.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p, in.buf[in.at:in.end])
	if in.at += n; in.at == in.end {
		in.release()
	}
	return n, nil
}

// fill waits for data and reads it into a buffer.
func (in *input) fill() error {
	in.reads.Add(1)
	defer in.reads.Add(1)
	if in.raw == nil {
		in.buf = ioBuffers.Get().(*[ioBuffer]byte)
		in.at, in.end = 0, 0
		n, err := in.nc.Read(in.buf[:])
		if in.end = n; n > 0 {
			return nil // TLS may return the last bytes with an error, which the next read repeats
		}
		in.release()
		return err
	}
	if err := in.raw.Read(in.take); err != nil {
		return err
	}
	return in.err
}

// takeNow reads without waiting. It returns false if there is no data yet.
func (in *input) takeNow(fd uintptr) bool {
	buf := ioBuffers.Get().(*[ioBuffer]byte)
	n, err := socket.Read(fd, buf[:])
	if n > 0 {
		in.buf, in.at, in.end, in.err = buf, 0, n, nil
		return true
	}
	ioBuffers.Put(buf)
	switch {
	case err == unix.EAGAIN:
		return false
	case err == nil:
		in.err = io.EOF
	default:
		in.err = &net.OpError{Op: "read", Net: "tcp", Source: in.nc.LocalAddr(), Addr: in.nc.RemoteAddr(), Err: err}
	}
	return true
}

// release gives the buffer back.
func (in *input) release() {
	if in.buf != nil {
		ioBuffers.Put(in.buf)
		in.buf, in.at, in.end = nil, 0, 0
	}
}
