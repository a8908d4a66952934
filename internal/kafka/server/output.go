package server

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronik-go/chronik/internal/base/socket"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// output sends the answers of a connection. It is used by one goroutine at a time.
type output struct {
	s   *Server
	nc  net.Conn
	raw syscall.RawConn       // nil if nc is not a plain socket
	put func(fd uintptr) bool // o.putNow, stored because each evaluation of that expression allocates
	tls *secured              // nil on a listener without TLS

	// The argument and the results of put.
	rest []byte
	n    int
	err  error

	head  [8]byte
	parts []payload.Part // the unsent parts of the response; a subslice of all
	all   []payload.Part // reused, so that sending a response allocates nothing
	vec   net.Buffers    // the reused backing array of bufs
	bufs  net.Buffers    // parts in memory that are being written
}

func (o *output) init(s *Server, nc net.Conn, raw syscall.RawConn) {
	o.s, o.nc, o.raw = s, nc, raw
	o.put = o.putNow
}

// answer sends one response: its size, the correlation id and the parts. That is one system call if
// the client reads fast enough and no part is in a file. A client that reads slower than MinRate is
// disconnected when its time is over, or earlier if others need the memory of its answer.
func (o *output) answer(corr int32, parts []payload.Part) error {
	size, held := 4, int64(4) // held counts only the bytes that are in memory
	for i := range parts {
		size += parts[i].Len()
		held += int64(len(parts[i].Bytes))
	}
	s := o.s
	all := s.responses.Add(held)
	defer s.responses.Add(-held)
	if all > s.cfg.MaxResponseBytes && all > held {
		return &cutError{cutMemory, fmt.Errorf("clients have yet to read %d bytes of responses, and this response has %d more", all-held, held)}
	}
	binary.BigEndian.PutUint32(o.head[:], uint32(size))
	binary.BigEndian.PutUint32(o.head[4:], uint32(corr))
	o.all = append(append(o.all[:0], payload.Part{Bytes: o.head[:]}), parts...)
	defer o.forget()
	o.parts = o.all
	if o.tls != nil {
		return o.writeSecured(o.parts, size)
	}
	if size+4 > ioBuffer || o.raw == nil {
		return o.write(size)
	}
	buf := ioBuffers.Get().(*[ioBuffer]byte)
	defer ioBuffers.Put(buf)
	small := buf[:0]
	for i := range o.parts {
		var err error
		if small, err = o.parts[i].AppendTo(small); err != nil {
			return err
		}
	}
	n, err := o.try(small)
	s.metrics.bytesOut.Add(float64(n))
	if err != nil || n == len(small) {
		return err
	}
	o.parts = append(o.all[:0], payload.Part{Bytes: small[n:]}) // the socket's buffer is full, because the client has not read earlier answers
	return o.write(size)
}

// forget drops the references that a response has left in o.all and o.vec. It keeps the slices for reuse if they are
// small.
func (o *output) forget() {
	clear(o.all)
	o.parts, o.bufs = nil, nil // empty slices would hold the memory of all and vec
	if cap(o.all) > keptParts {
		o.all, o.vec = nil, nil
	}
}

// keptParts is the number of parts for which an idle connection keeps memory: enough for a fetch of five partitions.
const keptParts = 16

// write writes parts, the rest of an answer of size bytes, as fast as the client reads.
func (o *output) write(size int) error {
	s := o.s
	end := time.Now().Add(s.ioTime(size))
	for {
		now := time.Now()
		o.nc.SetWriteDeadline(minTime(end, now.Add(s.cfg.writeStep)))
		n, err := o.send()
		s.metrics.bytesOut.Add(float64(n))
		if err == nil {
			o.nc.SetWriteDeadline(time.Time{}) // an expired deadline would make try fail
			return nil
		}
		if err := o.stalled(n, end, err); err != nil {
			return err
		}
	}
}

// stalled decides whether to continue after a write attempt, which lasts Config.writeStep at most, has written n bytes
// and failed with err. It returns nil to allow another attempt. It returns an error if err is not a timeout, if the
// deadline end has passed, or if the client reads slowly while other connections need memory.
func (o *output) stalled(n int64, end time.Time, err error) error {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	s := o.s
	memoryShort := s.responses.Load() > s.cfg.MaxResponseBytes/2 || s.cfg.MemoryPressure != nil && s.cfg.MemoryPressure()
	slow := n < int64(s.cfg.writeStep.Seconds()*float64(s.cfg.MinRate)) // in this step
	if !time.Now().Before(end) || memoryShort && slow {
		return &cutError{cutSlowReader, err}
	}
	return nil
}

// send writes the rest of bufs and parts until the write deadline. It may be called again after a timeout.
func (o *output) send() (total int64, err error) {
	for {
		if len(o.bufs) > 0 {
			n, err := o.bufs.WriteTo(o.nc)
			total += n
			if err != nil {
				return total, err
			}
		}
		if len(o.parts) == 0 {
			return total, nil
		}
		if p := &o.parts[0]; p.File != nil {
			n, err := o.sendFile(p)
			total += n
			if err != nil {
				return total, err
			}
			o.parts = o.parts[1:]
			continue
		}
		o.vec = o.vec[:0]
		for len(o.parts) > 0 && o.parts[0].File == nil {
			o.vec = append(o.vec, o.parts[0].Bytes)
			o.parts = o.parts[1:]
		}
		o.bufs = o.vec // WriteTo changes bufs, and clears the written buffers
	}
}

// sendFile sends a part that is in a file, and moves the part's beginning past the bytes sent. Where possible, the
// kernel sends the bytes directly from the file.
func (o *output) sendFile(p *payload.Part) (total int64, err error) {
	for p.Size > 0 && err == nil {
		var n int64
		if n, err = o.fromFile(p); n > 0 {
			total += n
			p.Off += n
			p.Size -= n
		} else if err == nil {
			err = io.ErrUnexpectedEOF
		}
	}
	return total, err
}

// fromFile sends the first bytes of a part that is in a file.
func (o *output) fromFile(p *payload.Part) (n int64, err error) {
	if o.raw != nil {
		werr := o.raw.Write(func(fd uintptr) bool {
			n, err = vfs.Send(fd, p.File, p.Off, p.Size)
			return err != vfs.ErrWouldBlock
		})
		if werr != nil {
			return 0, werr
		}
		if !errors.Is(err, errors.ErrUnsupported) {
			return n, err
		}
	}
	buf := make([]byte, min(p.Size, copied))
	got, err := p.File.ReadAt(buf, p.Off)
	if got < len(buf) {
		return 0, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	sent, err := o.nc.Write(buf)
	return int64(sent), err
}

// copied is how much of a file is copied at a time where the kernel can't send it.
const copied = 256 << 10

// try writes as much as the socket takes at once. It needs no deadline.
func (o *output) try(b []byte) (int, error) {
	o.rest, o.n, o.err = b, 0, nil
	err := o.raw.Write(o.put)
	o.rest = nil
	if err == nil {
		err = o.err
	}
	return o.n, err
}

// putNow makes the system call of try.
func (o *output) putNow(fd uintptr) bool {
	n, err := socket.Write(fd, o.rest)
	o.n = n
	if err != nil && err != unix.EAGAIN {
		o.err = &net.OpError{Op: "write", Net: "tcp", Source: o.nc.LocalAddr(), Addr: o.nc.RemoteAddr(), Err: err}
	}
	return true
}

func minTime(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// ioTime returns how long it may take to read or write size bytes.
func (s *Server) ioTime(size int) time.Duration {
	return s.cfg.IOTimeout + time.Duration(int64(size)/s.cfg.MinRate)*time.Second
}
