package server

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request is a size prefix and a frame of that size. The frame begins with these big-endian fields:
//
//	API key (2 bytes) | API version (2) | correlation id (4) | length of the client id (2) | client id
const (
	prefixBytes = 4

	versionOffset       = 2
	correlationIDOffset = 4
	correlationIDBytes  = 4
	// headerBytes is the size of the first three fields, which every request has.
	headerBytes   = correlationIDOffset + correlationIDBytes
	idLengthBytes = 2
)

// A large frame gets its memory in steps. See readFrame.
const (
	firstStepBytes  = 64 << 10
	secondStepBytes = 2 << 20
	growthFactor    = 8
)

const (
	// headerWait bounds the wait for the header of a refused frame.
	headerWait = time.Second
	// loggedIDBytes bounds the client's id in the log.
	loggedIDBytes = 200
)

// The first steps of a large frame use pooled buffers, so that a frame of common size is allocated once and with its
// exact size.
var (
	firstBuffers  = sync.Pool{New: func() any { return new(make([]byte, firstStepBytes)) }}
	secondBuffers = sync.Pool{New: func() any { return new(make([]byte, secondStepBytes)) }}
)

// ErrFrame matches every error about a frame that is not valid. Its connection is closed.
var ErrFrame = errors.New("bad frame")

// frameSize reads and checks the size that a frame claims to have.
func frameSize(prefix [prefixBytes]byte, limit int) (int, error) {
	size := int(int32(binary.BigEndian.Uint32(prefix[:]))) // The field is signed.
	if size < headerBytes {
		return 0, fmt.Errorf("%w: its size is given as %d bytes, which are too few for a request", ErrFrame, size)
	}
	if size > limit {
		return 0, &oversizedError{size: size, limit: limit}
	}
	return size, nil
}

// oversizedError refuses a frame that is larger than the limit. Its text leaves the size out, so
// that the log sees the same error when a client tries again with other records.
type oversizedError struct {
	size, limit int
	sender      string // names the client and the API (see the function sender)
}

func (e *oversizedError) Error() string {
	return fmt.Sprintf("%v: %s of more than %d bytes: have the client send smaller requests, or raise --max-request-bytes",
		ErrFrame, e.sender, e.limit)
}

func (e *oversizedError) Unwrap() error { return ErrFrame }

// sender reads the header of a refused frame, and names the client and the API for the log.
func sender(r io.Reader) string {
	var head [headerBytes + idLengthBytes]byte
	_, err := io.ReadFull(r, head[:])
	key := int16(binary.BigEndian.Uint16(head[:]))
	if err != nil || kmsg.RequestForKey(key) == nil {
		return "a client sends a request"
	}

	length := int16(binary.BigEndian.Uint16(head[headerBytes:])) // -1 without an id
	id := make([]byte, min(max(length, 0), loggedIDBytes))
	n, _ := io.ReadFull(r, id) // a part of the id is better than none
	return fmt.Sprintf("client %q sends a %s request", id[:n], kmsg.NameForKey(key))
}

// grower is asked before memory for n more bytes is allocated. It may wait, or refuse with an
// error.
type grower interface{ grow(n int64) error }

// readFrame reads a frame of size bytes. It takes memory as the bytes arrive, so that a client that only announces a
// large frame gets no more than firstStepBytes. It asks g before each step. The result belongs to the caller. After an
// error of r, it has the bytes that have arrived.
func readFrame(r io.Reader, size int, g grower) ([]byte, error) {
	if size <= firstStepBytes {
		return extend(r, nil, size, g)
	}

	// 1. The client has only announced the frame.
	first := firstBuffers.Get().(*[]byte)
	defer firstBuffers.Put(first)
	received, err := extendInto(r, nil, *first, g)
	if err != nil {
		return bytes.Clone(received), err
	}
	if size <= secondStepBytes {
		return extend(r, received, size, g)
	}

	// 2. It has filled the first buffer.
	second := secondBuffers.Get().(*[]byte)
	defer secondBuffers.Put(second)
	received, err = extendInto(r, received, *second, g)
	if err != nil {
		return bytes.Clone(received), err
	}

	// 3. From now on it gets at most growthFactor times the bytes that it has sent.
	for growthFactor*len(received) < size {
		received, err = extend(r, received, growthFactor*len(received), g)
		if err != nil {
			return received, err
		}
	}
	return extend(r, received, size, g)
}

// extend returns size bytes in new memory: those received so far, and the next ones from r.
func extend(r io.Reader, received []byte, size int, g grower) ([]byte, error) {
	if err := g.grow(int64(size - len(received))); err != nil {
		return nil, err
	}

	buf := make([]byte, size)
	copy(buf, received)
	n, err := io.ReadFull(r, buf[len(received):])
	return buf[:len(received)+n], err
}

// extendInto is like extend, but fills and returns buf.
func extendInto(r io.Reader, received, buf []byte, g grower) ([]byte, error) {
	if err := g.grow(int64(len(buf) - len(received))); err != nil {
		return nil, err
	}

	copy(buf, received)
	n, err := io.ReadFull(r, buf[len(received):])
	return buf[:len(received)+n], err
}

// header has the fields that every request begins with.
type header struct {
	key, version  int16
	correlationID int32
}

// parseHeader splits a frame. rest begins with the client's id, which the handler parses.
func parseHeader(frame []byte) (h header, rest []byte, err error) {
	if len(frame) < headerBytes {
		return h, nil, fmt.Errorf("%w: no request header", ErrFrame)
	}

	h.key = int16(binary.BigEndian.Uint16(frame))
	h.version = int16(binary.BigEndian.Uint16(frame[versionOffset:]))
	h.correlationID = int32(binary.BigEndian.Uint32(frame[correlationIDOffset:]))
	return h, frame[headerBytes:], nil
}
