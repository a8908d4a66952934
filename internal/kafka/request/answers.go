package request

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// An answer may be much larger than its request, even without records. Its memory is reserved
// before it is built, and released when it has been sent.

// MemoryTimeout is how long a request waits for memory, or for its turn. It is refused only when
// its client is about to give up: request.timeout.ms is 30 s by default.
const MemoryTimeout = 25 * time.Second

// DecodedMin is the size in bytes from which requests and answers count. Smaller ones are bounded by
// the number of requests in flight.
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
	// AppendParts is AppendTo, once, for a client's connection. If it leaves large records where they
	// are, parts has them between the pieces of encoded. Otherwise parts is nil.
	AppendParts(dst []byte) (encoded []byte, parts []payload.Part)
	// Release gives back what the records hold. It must be called exactly once.
	Release()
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
	rc.held += n
	return nil
}

// noMemory refuses a request whose answer of n bytes finds no memory.
func (e *Env) noMemory(rc *Context, n int64) error {
	e.CountStarved(rc.Key)
	return fmt.Errorf("%s: a response of about %d KiB: %w", Name(rc.Key, rc.Version, rc.ClientID), n>>10, ErrBusy)
}

// ReserveAnswer is Reserve for an answer whose size a small request does not limit. It refuses an
// answer of more than MaxAnswerBytes. For example, a request can name the same offset a thousand
// times, and each time get its metadata.
func (e *Env) ReserveAnswer(ctx context.Context, rc *Context, n int64) error {
	if err := e.CheckAnswerSize(rc, n); err != nil {
		return err
	}
	return e.Reserve(ctx, rc, n)
}

// ReserveBuilt is Reserve for an answer that takes its n bytes already, and that can't be asked for
// again: its request has changed a group. Only few such answers may wait. It returns the answer.
func (e *Env) ReserveBuilt(ctx context.Context, rc *Context, resp kmsg.Response, n int) (kmsg.Response, error) {
	if e.growTo(rc, int64(n), false) {
		return resp, nil
	}
	if !e.Built.TryAcquire(int64(n)) {
		return nil, e.noMemory(rc, int64(n))
	}
	defer e.Built.Release(int64(n))
	return resp, e.Reserve(ctx, rc, int64(n))
}

// Collect builds an answer whose size is known only afterwards, for example because other nodes
// send its parts. fill sets one part, and returns the memory that it takes. It runs for several
// parts at a time, and may run twice for each, so it must change nothing.
//
// A request keeps no parts while it waits for memory, because any number of requests may wait. If
// memory is short, Collect drops the parts and only adds up their sizes. Then it waits for the sum,
// and fills the parts again.
func Collect[T any](e *Env, ctx context.Context, rc *Context, parts []T, fill func(i int, part *T) int64) error {
	for again := false; ; again = true {
		var mu sync.Mutex // guards parts, rc.held and these variables
		size, short := int64(0), false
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

// growTo has a request hold at least n bytes, if that needs no waiting. With force it takes them
// even beyond the limit.
func (e *Env) growTo(rc *Context, n int64, force bool) bool {
	switch {
	case n < DecodedMin || n <= rc.held:
		return true
	case force:
		e.answerMemory(rc).Add(n - rc.held)
	case !e.answerMemory(rc).TryAcquire(n - rc.held):
		return false
	}
	rc.held = n
	return true
}

// CheckAnswerSize refuses an answer of n bytes if that is more than MaxAnswerBytes.
func (e *Env) CheckAnswerSize(rc *Context, n int64) error {
	if most := int64(e.MaxAnswerBytes); n > most {
		return AnswerTooLarge(rc, n, most)
	}
	return nil
}

// AnswerTooLarge returns the error for an answer of n bytes, of which most are allowed.
func AnswerTooLarge(rc *Context, n, most int64) error {
	return fmt.Errorf("%s: the response would have about %d KiB, and the limit is %d: ask for less at a time",
		Name(rc.Key, rc.Version, rc.ClientID), n>>10, most>>10)
}

// ReleaseAbove releases the memory reserved beyond n bytes.
func (e *Env) ReleaseAbove(rc *Context, n int64) {
	if over := rc.held - n; over > 0 {
		rc.held = n
		e.answerMemory(rc).Release(over)
	}
}
