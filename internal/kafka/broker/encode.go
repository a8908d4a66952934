package broker

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// encoded is the pooled buffer of a response. Large records are not copied into it.
type encoded struct {
	buf     []byte
	payload [1]payload.Part // saves an allocation for a response that is all in buf
	pool    *bufferPool
	held    request.HeldResponse // is released with the buffer; nil if the response holds nothing
	release func()               // e.free, bound once because a method value is allocated
}

// bufferPool has buffers for responses.
type bufferPool struct {
	sync.Pool     // of *encoded
	maxBytes  int // the size of the largest buffer that goes back to the pool
}

// A slow client keeps the buffer of a response with records for a long time. So that must not be the large buffer of an
// earlier response.
var (
	buffers       = bufferPool{maxBytes: 4 << 20}
	recordBuffers = bufferPool{maxBytes: 128 << 10}
)

// get returns a buffer from the pool, or a new one.
func (p *bufferPool) get() *encoded {
	e, ok := p.Get().(*encoded)
	if !ok {
		e = &encoded{buf: make([]byte, 0, 512), pool: p}
		e.release = e.free
	}
	return e
}

func (e *encoded) free() {
	if e.held != nil {
		e.held.Release()
	}
	e.held = nil
	e.payload[0].Bytes = nil

	if cap(e.buf) <= e.pool.maxBytes {
		e.pool.Put(e)
	}
}

// encode returns the bytes after the correlation id of a response. release must be called when it
// has been sent.
func encode(resp kmsg.Response) (parts []payload.Part, release func()) {
	held, isHeld := resp.(request.HeldResponse)
	pool := &buffers
	if isHeld {
		pool = &recordBuffers
	}
	e := pool.get()
	buf := e.buf[:0]

	// The header of a flexible response ends with a section of tagged fields, which is empty.
	// ApiVersions responses never have it, because their client does not know yet which versions
	// are served.
	if resp.IsFlexible() && resp.Key() != int16(kmsg.ApiVersions) {
		buf = append(buf, 0)
	}

	if isHeld {
		e.held = held
		e.buf, parts = held.AppendParts(buf)
	} else {
		e.buf = resp.AppendTo(buf)
	}

	if parts == nil { // The whole response is in the buffer.
		e.payload[0].Bytes = e.buf
		parts = e.payload[:]
	}
	return parts, e.release
}

func bytesOf(parts []payload.Part) (n int) {
	for i := range parts {
		n += parts[i].Len()
	}
	return n
}

// readsFiles reports whether a response has records that are read while it is sent.
func readsFiles(parts []payload.Part) bool {
	return slices.ContainsFunc(parts, func(p payload.Part) bool { return p.Source != nil })
}
