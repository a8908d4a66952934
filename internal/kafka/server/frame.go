package server

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// headerBytes is the size of the fields that every request has: key, version, correlation id.
	headerBytes = 8
	// A large frame gets memory in steps: firstBytes before any of its bytes have arrived,
	// secondBytes after those, and then growth times the bytes that have arrived.
	firstBytes  = 64 << 10
	secondBytes = 2 << 20
	growth      = 8
	// headerWait bounds the wait for the header of a refused frame, and loggedID the bytes of the
	// client's id in the log.
	headerWait = time.Second
	loggedID   = 200
)

// The first steps of a large frame use pooled buffers, so that a frame of common size is allocated once and with its
// exact size.
var (
	firstBuffers  = sync.Pool{New: func() any { b := make([]byte, firstBytes); return &b }}
	secondBuffers = sync.Pool{New: func() any { b := make([]byte, secondBytes); return &b }}
)

// ErrFrame matches every error about a frame that is not valid. Its connection is closed.
var ErrFrame = errors.New("bad frame")

// frameSize reads and checks the size that a frame claims to have.
func frameSize(prefix [4]byte, limit int) (int, error) {
	n := int32(binary.BigEndian.Uint32(prefix[:]))
	if n < headerBytes {
		return 0, fmt.Errorf("%w: its size is given as %d bytes, which are too few for a request", ErrFrame, n)
	}
	if int(n) > limit {
		return 0, &oversizedError{size: int(n), limit: limit}
	}
	return int(n), nil
}

// oversizedError refuses a frame that is larger than the limit. Its text leaves the size out, so
// that the log sees the same error when a client tries again with other records.
type oversizedError struct {
	size, limit int
	sender      string // names the client and the API (see the function sender)
}

func (e *oversizedError) Error() string {
	return fmt.Sprintf("%v: %s of more than %d bytes: have the client send smaller requests, or raise --max-request-bytes", ErrFrame, e.sender, e.limit)
}

func (e *oversizedError) Unwrap() error { return ErrFrame }

// sender reads the header of a refused frame, and names the client and the API for the log.
func sender(r io.Reader) string {
	var head [headerBytes + 2]byte // with the length of the client's id
	_, err := io.ReadFull(r, head[:])
	key := int16(binary.BigEndian.Uint16(head[:]))
	if err != nil || kmsg.RequestForKey(key) == nil {
		return "a client sends a request"
	}
	length := int16(binary.BigEndian.Uint16(head[headerBytes:])) // -1 without an id
	id := make([]byte, min(max(length, 0), loggedID))
	n, _ := io.ReadFull(r, id) // a part of the id is better than none
	return fmt.Sprintf("client %q sends a %s request", id[:n], kmsg.NameForKey(key))
}

// grower is asked before memory for n more bytes is allocated. It may wait, or refuse with an
// error.
type grower interface{ grow(n int64) error }

// readFrame reads a frame of size bytes. It takes memory as the bytes arrive, so that a client that only announces a
// large frame gets no more than firstBytes. It asks g before each step. The result belongs to the caller.
func readFrame(r io.Reader, size int, g grower) ([]byte, error) {
	if size <= firstBytes {
		return readRest(r, nil, size, g)
	}
	first := firstBuffers.Get().(*[]byte)
	defer firstBuffers.Put(first)
	got, err := readInto(r, *first, nil, g)
	if err != nil {
		return nil, err
	}
	if size <= secondBytes {
		return readRest(r, got, size, g)
	}
	second := secondBuffers.Get().(*[]byte)
	defer secondBuffers.Put(second)
	if got, err = readInto(r, *second, got, g); err != nil {
		return nil, err
	}
	for growth*len(got) < size {
		if got, err = readRest(r, got, growth*len(got), g); err != nil {
			return nil, err
		}
	}
	return readRest(r, got, size, g)
}

// readRest allocates size bytes, copies got to them and reads the rest.
func readRest(r io.Reader, got []byte, size int, g grower) ([]byte, error) {
	if err := g.grow(int64(size - len(got))); err != nil {
		return nil, err
	}
	buf := make([]byte, size)
	_, err := io.ReadFull(r, buf[copy(buf, got):])
	return buf, err
}

// readInto copies got to buf and reads the rest of buf.
func readInto(r io.Reader, buf, got []byte, g grower) ([]byte, error) {
	if err := g.grow(int64(len(buf) - len(got))); err != nil {
		return nil, err
	}
	_, err := io.ReadFull(r, buf[copy(buf, got):])
	return buf, err
}

// header has the fields that every request begins with.
type header struct {
	key, version  int16
	correlationID int32
}

func parseHeader(frame []byte) (h header, rest []byte, err error) {
	if len(frame) < headerBytes {
		return h, nil, fmt.Errorf("%w: no request header", ErrFrame)
	}
	h.key = int16(binary.BigEndian.Uint16(frame))
	h.version = int16(binary.BigEndian.Uint16(frame[2:]))
	h.correlationID = int32(binary.BigEndian.Uint32(frame[4:]))
	return h, frame[headerBytes:], nil
}
