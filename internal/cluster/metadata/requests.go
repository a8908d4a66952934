package metadata

import (
	"encoding/binary"
	"fmt"
	"io"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/uuids"
)

// The bounds of Image.Requests: the number of requests, and the bytes of their bit sets.
const (
	maxRequestMarks     = 512
	maxRequestMarkBytes = 256 << 10
)

// RequestMark records which items (topics, for example) of a controller request were carried out, so that a retry
// does not repeat them. A mark with an empty Done is a placeholder for all requests that were evicted from
// Image.Requests. It has the id of the evicted request that began last.
type RequestMark struct {
	ID uuid.UUID
	// Done is a bit set of the request's items. Item i is bit i%8 of byte i/8, counted from the
	// lowest.
	Done []byte
}

// Has reports whether item was carried out.
func (m RequestMark) Has(item int) bool {
	return item >= 0 && item/8 < len(m.Done) && m.Done[item/8]&(1<<(item%8)) != 0
}

// requestVersion is the UUID version of ids that say when the request began: 8, which RFC 9562
// leaves to applications. Earlier releases use version 4.
const requestVersion = 8

// NewRequestID returns the id of a request that begins while the metadata are at index. The id
// consists of the index, in its first 6 bytes, and of random bits.
func NewRequestID(index uint64, rand io.Reader) (id uuid.UUID, err error) {
	if _, err := io.ReadFull(rand, id[6:]); err != nil {
		return id, fmt.Errorf("random numbers: %w", err)
	}
	binary.BigEndian.PutUint32(id[:], uint32(index>>16))
	binary.BigEndian.PutUint16(id[4:], uint16(index))
	return uuids.WithVersion(id, requestVersion), nil
}

// began returns the metadata index at which a request began. ok is false if the id does not encode an index.
func began(id uuid.UUID) (index uint64, ok bool) {
	return binary.BigEndian.Uint64(id[:]) >> 16, uuids.Version(id) == requestVersion
}

// Request returns the mark of a request, if it is still remembered.
func (b *Builder) Request(id uuid.UUID) (RequestMark, bool) {
	for i := len(b.requests) - 1; i >= 0; i-- {
		if m := b.requests[i]; m.ID == id && len(m.Done) > 0 {
			return m, true
		}
	}
	return RequestMark{}, false
}

// MayHaveForgotten reports whether a request without a mark may still have been carried out, because a request that
// began at the same index or later was already evicted.
func (b *Builder) MayHaveForgotten(id uuid.UUID) bool {
	if _, known := b.Request(id); known || len(b.requests) == 0 || len(b.requests[0].Done) > 0 {
		return false
	}
	at, ok := began(id)
	last, _ := began(b.requests[0].ID)
	return ok && at <= last
}

// MarkRequest records that the items in done have been carried out, in addition to those that are
// recorded already. It forgets the oldest requests beyond the bounds. The caller must not change
// done afterwards.
func (b *Builder) MarkRequest(id uuid.UUID, done []byte) {
	if !b.requestsOwned {
		b.requests = append(make([]RequestMark, 0, len(b.requests)+1), b.requests...)
		b.requestsOwned = true
	}
	b.changed = true
	if old, ok := b.Request(id); ok {
		merged := make([]byte, max(len(old.Done), len(done)))
		copy(merged, old.Done)
		for i, v := range done {
			merged[i] |= v
		}
		done = merged
		kept := b.requests[:0]
		for _, m := range b.requests {
			if m.ID != id {
				kept = append(kept, m)
			}
		}
		b.requests = kept
	}
	b.requests = append(b.requests, RequestMark{ID: id, Done: done})
	size := 0
	for i := len(b.requests) - 1; i >= 0; i-- {
		size += len(b.requests[i].Done)
		if i < len(b.requests)-1 && (len(b.requests)-i > maxRequestMarks || size > maxRequestMarkBytes) {
			b.requests = forget(b.requests, i+1)
			break
		}
	}
}

// forget replaces the first n marks with a placeholder that stands for all forgotten requests. Requests of earlier
// releases leave no placeholder, because their ids do not say when they began.
func forget(marks []RequestMark, n int) []RequestMark {
	var last RequestMark
	latest, some := uint64(0), false
	for _, m := range marks[:n] {
		if at, ok := began(m.ID); ok && (!some || at > latest) {
			last.ID, latest, some = m.ID, at, true
		}
	}
	left := make([]RequestMark, 0, len(marks)-n+2)
	if some {
		left = append(left, last)
	}
	return append(left, marks[n:]...)
}
