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

const (
	// keptParts is the number of parts for which an idle connection keeps memory: enough for a fetch of five partitions.
	keptParts = 16
	// fileCopyBytes is how much of a file is copied at a time where the kernel can't send it.
	fileCopyBytes = 256 << 10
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

	// A response may exceed the node's limit only if it is the only one.
	total := o.server.responses.Add(inMemory)
	defer o.server.responses.Add(-inMemory)
	others := total - inMemory
	if total > o.server.cfg.MaxResponseBytes && others > 0 {
		err := fmt.Errorf("clients have yet to read %d bytes of responses, and this response has %d more", others, inMemory)
		return &cutError{cutMemory, err}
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
		return o.writeSecured(o.parts, size)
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
			return err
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
	deadline := time.Now().Add(o.server.ioTime(size))
	for {
		began := time.Now()
		o.stream.SetWriteDeadline(minTime(deadline, began.Add(o.server.cfg.writeStep)))

		written, err := o.send()
		o.rate.note(&o.server.cfg, written, time.Since(began))
		o.server.metrics.bytesOut.Add(float64(written))
		if err == nil {
			o.stream.SetWriteDeadline(time.Time{}) // An expired deadline would make tryWrite fail.
			return nil
		}

		if err := o.checkStalled(deadline, err); err != nil {
			return err
		}
	}
}

// checkStalled decides whether to continue after a step of a write has failed with err. It returns nil to allow another
// step. It returns an error if err is not a timeout, if the deadline of the whole response has passed, or if the client
// reads too slowly while other connections need memory.
func (o *output) checkStalled(deadline time.Time, err error) error {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}

	memoryShort := o.server.shortOfMemory()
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
	for {
		switch {
		case len(o.buffers) > 0:
			written, err := o.buffers.WriteTo(o.stream) // It removes and clears what it has written.
			total += written
			if err != nil {
				return total, err
			}

		case len(o.parts) == 0:
			return total, nil

		case o.parts[0].File != nil:
			written, err := o.sendFile(&o.parts[0])
			total += written
			if err != nil {
				return total, err
			}
			o.parts = o.parts[1:]

		default:
			o.gatherBuffers()
		}
	}
}

// gatherBuffers moves the parts before the next file to buffers, so that one system call writes them.
func (o *output) gatherBuffers() {
	o.buffersArray = o.buffersArray[:0]
	for len(o.parts) > 0 && o.parts[0].File == nil {
		// A socket does not consume buffers if all of them are empty, so send would never end.
		if data := o.parts[0].Bytes; len(data) > 0 {
			o.buffersArray = append(o.buffersArray, data)
		}
		o.parts = o.parts[1:]
	}
	o.buffers = o.buffersArray
}

// sendFile sends a part that is in a file, and moves the part's beginning past the bytes sent.
func (o *output) sendFile(part *payload.Part) (total int64, err error) {
	for part.Size > 0 {
		sent, err := o.sendFileChunk(part)
		if sent <= 0 {
			return total, cmp.Or(err, io.ErrUnexpectedEOF)
		}

		total += sent
		part.Off += sent
		part.Size -= sent
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

// sendFileChunk sends the first bytes of a part. Where possible, the kernel sends them directly from the file.
func (o *output) sendFileChunk(part *payload.Part) (sent int64, err error) {
	if o.raw == nil {
		return o.copyFileChunk(part)
	}

	pollErr := o.raw.Write(func(fd uintptr) (done bool) {
		sent, err = vfs.Send(fd, part.File, part.Off, part.Size)
		return err != vfs.ErrWouldBlock
	})
	if pollErr != nil {
		return 0, pollErr
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return o.copyFileChunk(part)
	}
	return sent, err
}

// copyFileChunk sends the first bytes of a part through a buffer.
func (o *output) copyFileChunk(part *payload.Part) (int64, error) {
	buf := make([]byte, min(part.Size, fileCopyBytes))
	read, err := part.File.ReadAt(buf, part.Off)
	if read < len(buf) {
		return 0, cmp.Or(err, io.ErrUnexpectedEOF)
	}

	sent, err := o.stream.Write(buf)
	return int64(sent), err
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
