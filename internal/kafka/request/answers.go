package request

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// An answer may be much larger than its request, even without records. Its memory is reserved
// before it is built, and released when it has been sent.

// MemoryTimeout is how long a request waits for memory, or for its turn. It is refused only when
// its client is about to give up: request.timeout.ms is 30 s by default.
const MemoryTimeout = 25 * time.Second

// DecodedMin is the size in bytes from which requests and responses count against the memory limits. Smaller ones are
// bounded by the number of requests in flight.
const DecodedMin = 64 << 10

// ErrBusy refuses a large request that has waited for memory too long.
var ErrBusy error = busyError{}

type busyError struct{}

func (busyError) Error() string {
	return "other large requests hold the memory that this one needs: try again later, or with a smaller one"
}

// Overloaded tells internal/kafka/server that the request itself was valid.
func (busyError) Overloaded() bool { return true }

// HeldResponse is a response whose records hold memory or files until it has been sent.
type HeldResponse interface {
	kmsg.Response
	// AppendParts encodes the response for a client's connection, like AppendTo, and may be called only once. It may
	// avoid copying large records. In that case parts is the complete response: slices of encoded, with the records
	// between them. Otherwise parts is nil.
	AppendParts(dst []byte) (encoded []byte, parts []payload.Part)
	// Release releases the memory and the files that the records hold. It must be called exactly once.
	Release()
}

// FileResponse is a HeldResponse that may have records both in files and in memory.
type FileResponse interface {
	// ReleaseMemory releases those in memory, once the caller has a copy of them. Release must still be called.
	ReleaseMemory()
}

// answerMemory returns the limit that a request's answer counts against. A client's request may
// hold memory while it asks another node. So the requests of other nodes have a limit of their own,
// or two nodes could wait for each other's memory.
func (e *Env) answerMemory(rc *Context) *capacity.Limit {
	if rc.FromPeer {
		return e.PeerAnswers
	}
	return e.Answers
}

// Reserve takes n bytes for an answer before it is built. Small answers do not count.
func (e *Env) Reserve(ctx context.Context, rc *Context, n int64) error {
	if n < DecodedMin {
		return nil
	}
	if !e.answerMemory(rc).Acquire(ctx, n, MemoryTimeout, nil) {
		return e.noMemory(rc, n)
	}
	rc.setHeld(rc.held + n)
	return nil
}

// setHeld notes how many bytes of answerMemory the request holds.
func (rc *Context) setHeld(n int64) {
	rc.Holder.Add(waits.ResponseMemory, n-rc.held)
	rc.held = n
}

// noMemory counts and returns the error for a request that could not reserve n bytes for its response.
func (e *Env) noMemory(rc *Context, n int64) error {
	e.CountStarved(rc.Key)
	return fmt.Errorf("%s: a response of about %d KiB: %w", Name(rc.Key, rc.Version, rc.ClientID), n>>10, ErrBusy)
}

// ReserveAnswer is like Reserve, for a response that may be arbitrarily large even if the request is small. It refuses
// an answer of more than MaxAnswerBytes. For example, a request can name the same offset a thousand times, and each
// time get its metadata.
func (e *Env) ReserveAnswer(ctx context.Context, rc *Context, n int64) error {
	if err := e.CheckAnswerSize(rc, n); err != nil {
		return err
	}
	return e.Reserve(ctx, rc, n)
}

// ReserveBuilt is like Reserve, for a response that already occupies n bytes and can't be rebuilt later, because its
// request has changed a group. Env.Built limits the bytes of such responses that wait for memory. ReserveBuilt returns
// resp for the caller's convenience.
func (e *Env) ReserveBuilt(ctx context.Context, rc *Context, resp kmsg.Response, n int) (kmsg.Response, error) {
	if e.growTo(rc, int64(n), false) {
		return resp, nil
	}
	if !e.Built.TryAcquire(int64(n)) {
		e.Waits.Queue(waits.ResponseMemory).Reject()
		return nil, e.noMemory(rc, int64(n))
	}
	defer e.Built.Release(int64(n))
	return resp, e.Reserve(ctx, rc, int64(n))
}

// Collect builds an answer whose size is known only afterwards, for example because other nodes send its parts. fill
// sets one part, and returns the memory that it takes. fill runs concurrently for several parts, and may run twice for
// each part, so it must have no side effects.
//
// A request keeps no parts while it waits for memory, because any number of requests may wait. If
// memory is short, Collect drops the parts and only adds up their sizes. Then it waits for the sum,
// and fills the parts again.
func Collect[T any](e *Env, ctx context.Context, rc *Context, parts []T, fill func(i int, part *T) int64) error {
	for again := false; ; again = true {
		var mu sync.Mutex // guards parts, rc.held and these variables
		var size int64
		var short bool
		work := make([]func(), len(parts))
		for i := range parts {
			work[i] = func() {
				mu.Lock()
				over := size > int64(e.MaxAnswerBytes)
				mu.Unlock()
				if over {
					return
				}
				var part T
				n := fill(i, &part)
				mu.Lock()
				defer mu.Unlock()
				size += n
				if short = short || !e.growTo(rc, size, again); !short {
					parts[i] = part
				}
			}
		}
		InParallel(e.Clock, work, ParallelLookups)
		if err := e.CheckAnswerSize(rc, size); err != nil || !short {
			return err
		}
		clear(parts)
		e.ReleaseAbove(rc, 0) // so that the request does not wait for its own memory
		if err := e.Reserve(ctx, rc, size); err != nil {
			return err
		}
	}
}

// growTo raises a request's reservation to at least n bytes without waiting, and reports whether it succeeded. With
// force it reserves the bytes even beyond the limit.
func (e *Env) growTo(rc *Context, n int64, force bool) bool {
	switch {
	case n < DecodedMin || n <= rc.held:
		return true
	case force:
		e.answerMemory(rc).Add(n - rc.held)
	case !e.answerMemory(rc).TryAcquire(n - rc.held):
		return false
	}
	rc.setHeld(n)
	return true
}

// CheckAnswerSize refuses an answer of n bytes if that is more than MaxAnswerBytes.
func (e *Env) CheckAnswerSize(rc *Context, n int64) error {
	if most := int64(e.MaxAnswerBytes); n > most {
		return AnswerTooLarge(rc, n, most)
	}
	return nil
}

// AnswerTooLarge returns the error for an answer of n bytes that exceeds the limit most.
func AnswerTooLarge(rc *Context, n, most int64) error {
	return fmt.Errorf("%s: the response would have about %d KiB, and the limit is %d: ask for less at a time",
		Name(rc.Key, rc.Version, rc.ClientID), n>>10, most>>10)
}

// ReleaseAbove releases the memory reserved beyond n bytes.
func (e *Env) ReleaseAbove(rc *Context, n int64) {
	if over := rc.held - n; over > 0 {
		rc.setHeld(n)
		e.answerMemory(rc).Release(over)
	}
}
