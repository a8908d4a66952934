package server

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronik-go/chronik/internal/base/socket"
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

const (
	// keptParts is the number of parts for which an idle connection keeps memory: enough for a fetch of five partitions.
	keptParts = 16
	// uncountedBytes is how much memory a response may hold without counting against Config.MaxResponseBytes. It covers
	// the buffers of a fetch whose other records are in files. The limit on connections bounds such responses.
	uncountedBytes = 128 << 10
	// holdingBytes is the size above which a response may hold memory that the handler's requests wait for.
	holdingBytes = 64 << 10
)

// output sends the answers of a connection. It is used by one goroutine at a time.
type output struct {
	server *Server
	stream net.Conn
	raw    syscall.RawConn // nil if stream is not a plain socket
	tls    *secured        // nil on a listener without TLS

	// writeOnceFunc is o.writeOnce, stored because each evaluation of that expression allocates. For the same reason
	// its argument and results are in attempt.
	writeOnceFunc func(fd uintptr) bool
	attempt       writeAttempt

	// rate spans all writes and responses, because one may be too small to show it. With TLS, ciphertext.mu guards it.
	rate readRate

	// The unsent bytes of the current response are buffers, followed by parts.
	buffers net.Buffers
	parts   []payload.Part
	piece   *[payload.PieceBytes]byte // has the bytes of files that buffers refer to; nil if there are none

	deadline      time.Time   // of the current response; the time in which files are read does not count
	holding       atomic.Bool // the current response holds memory that others may need
	unsentLimited bool        // see limitUnsent
	keptUp        bool        // the client has read the last large response within Config.writeStep

	// Memory that is reused, so that sending a response allocates nothing.
	header       [prefixBytes + correlationIDBytes]byte
	partsArray   []payload.Part // backs parts
	buffersArray net.Buffers    // backs buffers
}

// writeAttempt is one write that does not wait.
type writeAttempt struct {
	data    []byte
	written int
	err     error
}

func (o *output) init(s *Server, stream net.Conn, raw syscall.RawConn, tls *secured) {
	o.server = s
	o.stream = stream
	o.raw = raw
	o.tls = tls
	o.writeOnceFunc = o.writeOnce
}

// answer sends one response: its size, the correlation id and the parts. That is one system call if the client reads
// fast enough and no part is in a file. A client that reads slower than MinRate is disconnected when its time is over,
// or earlier if others need the memory of its answer.
func (o *output) answer(correlationID int32, parts []payload.Part) error {
	size, inMemory := responseSize(parts)
	if inMemory > uncountedBytes {
		// A response may exceed the node's limit only if it is the only one.
		total := o.server.responses.Add(inMemory)
		defer o.server.responses.Add(-inMemory)
		others := total - inMemory
		if total > o.server.cfg.MaxResponseBytes && others > 0 {
			err := fmt.Errorf("clients have yet to read %d bytes of responses, and this response has %d more", others, inMemory)
			return &cutError{cutMemory, err}
		}
	}
	o.holding.Store(inMemory > holdingBytes)
	if size > unsentBytes {
		inFiles := int64(size)-inMemory > unsentBytes
		o.limitUnsent(inFiles && !o.keptUp)
		defer o.notePace(time.Now())
	}

	binary.BigEndian.PutUint32(o.header[:], uint32(size))
	binary.BigEndian.PutUint32(o.header[prefixBytes:], uint32(correlationID))
	o.partsArray = append(o.partsArray[:0], payload.Part{Bytes: o.header[:]})
	o.partsArray = append(o.partsArray, parts...)
	o.parts = o.partsArray
	defer o.reset()

	small := prefixBytes+size <= ioBufferBytes
	switch {
	case o.tls != nil:
		return o.writeSecured(size)
	case small && o.raw != nil:
		return o.writeSmall(size)
	default:
		return o.write(size)
	}
}

// responseSize returns the size of a response without its prefix, and how many of these bytes are not in files.
func responseSize(parts []payload.Part) (size int, inMemory int64) {
	size = correlationIDBytes
	inMemory = correlationIDBytes
	for i := range parts {
		size += parts[i].Len()
		inMemory += int64(len(parts[i].Bytes))
	}
	return size, inMemory
}

// reset drops the references to a response. It keeps the arrays for reuse if they are small.
func (o *output) reset() {
	clear(o.partsArray)
	o.parts = nil // Even an empty slice would keep its array alive.
	o.buffers = nil
	o.releasePiece()

	if cap(o.partsArray) > keptParts {
		o.partsArray = nil
		o.buffersArray = nil
	}
}

// writeSmall copies parts into one buffer, and tries to write it without the cost of setting a deadline.
func (o *output) writeSmall(size int) error {
	buf := ioBuffers.Get().(*[ioBufferBytes]byte)
	defer ioBuffers.Put(buf)

	response := buf[:0]
	for i := range o.parts {
		var err error
		response, err = o.parts[i].AppendTo(response)
		if err != nil {
			return &cutError{cutUnreadable, err}
		}
	}

	written, err := o.tryWrite(response)
	o.rate.note(&o.server.cfg, int64(written), 0)
	o.server.metrics.bytesOut.Add(float64(written))
	if err != nil || written == len(response) {
		return err
	}

	// The socket's buffer is full, because the client has not read earlier answers.
	o.parts = append(o.partsArray[:0], payload.Part{Bytes: response[written:]})
	return o.write(size)
}

// tryWrite writes as much as the socket takes at once.
func (o *output) tryWrite(data []byte) (int, error) {
	o.attempt = writeAttempt{data: data}
	err := o.raw.Write(o.writeOnceFunc)
	o.attempt.data = nil

	if err != nil {
		return o.attempt.written, err
	}
	return o.attempt.written, o.attempt.err
}

// writeOnce makes the system call of tryWrite. It always returns true, so that the poller does not wait.
func (o *output) writeOnce(fd uintptr) (done bool) {
	written, err := socket.Write(fd, o.attempt.data)
	o.attempt.written = written
	if err != nil && err != unix.EAGAIN {
		o.attempt.err = socketError("write", o.stream, err)
	}
	return true
}

// write writes parts, the rest of an answer of size bytes, as fast as the client reads. It checks the client's progress
// after each Config.writeStep.
func (o *output) write(size int) error {
	o.deadline = time.Now().Add(o.server.ioTime(size))
	for {
		began := time.Now()
		o.stream.SetWriteDeadline(minTime(o.deadline, began.Add(o.server.cfg.writeStep)))

		written, err := o.send()
		o.rate.note(&o.server.cfg, written, time.Since(began))
		o.server.metrics.bytesOut.Add(float64(written))
		if err == nil {
			o.stream.SetWriteDeadline(time.Time{}) // An expired deadline would make tryWrite fail.
			return nil
		}

		if err := o.checkStalled(o.deadline, err); err != nil {
			return err
		}
	}
}

// checkStalled decides whether to continue after a step of a write has failed with err. It returns nil to allow another
// step. It returns an error if err is not a timeout, if the deadline of the whole response has passed, or if the client
// reads too slowly while other connections need the memory of its response.
func (o *output) checkStalled(deadline time.Time, err error) error {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}

	memoryShort := o.holding.Load() && o.server.shortOfMemory()
	slow := o.rate.tooSlow(&o.server.cfg)
	expired := !time.Now().Before(deadline)
	if expired || (memoryShort && slow) {
		return &cutError{cutSlowReader, err}
	}
	return nil
}

// shortOfMemory reports whether unsent responses hold memory that others need.
func (s *Server) shortOfMemory() bool {
	if s.responses.Load() > s.cfg.MaxResponseBytes/2 {
		return true
	}
	return s.cfg.MemoryPressure != nil && s.cfg.MemoryPressure()
}

// send writes buffers and parts until the write deadline. It may be called again after a timeout.
func (o *output) send() (total int64, err error) {
	for err == nil {
		var written int64
		switch {
		case len(o.buffers) > 0:
			written, err = o.buffers.WriteTo(o.stream) // It removes and clears what it has written.

		case len(o.parts) == 0:
			return total, nil

		case o.parts[0].Len() == 0:
			o.parts = o.parts[1:] // A socket does not consume buffers if all of them are empty.

		case o.kernelSends(&o.parts[0]):
			written, err = o.sendFile(o.parts[0].Source)

		default:
			err = o.gatherBuffers()
		}
		total += written
	}
	return total, err
}

// gatherBuffers moves parts to buffers, so that one system call writes them. It reads those in files until its buffer is
// full, and stops at one that the kernel should send.
func (o *output) gatherBuffers() error {
	o.releasePiece()
	o.buffersArray = o.buffersArray[:0]
	defer func() { o.buffers = o.buffersArray }()

	var read []byte
	for len(o.parts) > 0 {
		part := &o.parts[0]
		switch {
		case part.Len() == 0:
			o.parts = o.parts[1:]

		case part.Source == nil:
			o.buffersArray = append(o.buffersArray, part.Bytes)
			o.parts = o.parts[1:]

		case o.kernelSends(part) || !fits(read, part.Source):
			return nil

		default:
			if read == nil {
				read = o.takePiece()
			}
			grown, err := o.readFile(read, part.Source)
			if err != nil {
				return err
			}
			o.buffersArray = append(o.buffersArray, grown[len(read):])
			read = grown
		}
	}
	return nil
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
