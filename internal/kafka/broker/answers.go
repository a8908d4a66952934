package broker

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/capacity"
)

// An answer may be much larger than its request, even without records. Its memory is reserved
// before it is built, and released when it has been sent.

// memoryTimeout is how long a request waits for memory, or for its turn. It is refused only when
// its client is about to give up: request.timeout.ms is 30 s by default.
const memoryTimeout = 25 * time.Second

// answerLimits bound the memory of answers other than records.
type answerLimits struct {
	answers   *capacity.Limit // large answers to clients
	lists     *capacity.Limit // the number of lists that wait for a quorum (listHere)
	matches   *capacity.Limit // the number of lists that are matched with a pattern
	elections *capacity.Limit // the number of elections of all partitions
	built     *capacity.Limit // members' answers that wait for memory (reserveBuilt)
}

// answerMemory returns the limit that a request's answer counts against. A client's request may
// hold memory while it asks another node. So the requests of other nodes have a limit of their own,
// or two nodes could wait for each other's memory.
func answerMemory(b *Broker, rc *RequestContext) *capacity.Limit {
	if rc.FromPeer {
		return b.proxied.answers
	}
	return b.answers
}

// reserve takes n bytes for an answer before it is built. Small answers do not count.
func (b *Broker) reserve(ctx context.Context, rc *RequestContext, n int64) error {
	if n < decodedMin {
		return nil
	}
	if !answerMemory(b, rc).Acquire(ctx, n, memoryTimeout, nil) {
		return noMemory(b, rc, n)
	}
	rc.held += n
	return nil
}

// noMemory refuses a request whose answer of n bytes finds no memory.
func noMemory(b *Broker, rc *RequestContext, n int64) error {
	b.metrics.starved(rc.Key)
	return fmt.Errorf("%s: an answer of about %d KiB: %w", requestName(rc.Key, rc.Version, rc.ClientID), n>>10, errBusy)
}

// reserveAnswer is reserve for an answer whose size a small request does not limit. It refuses an
// answer of more than MaxAnswerBytes. For example, a request can name the same offset a thousand
// times, and each time get its metadata.
func (b *Broker) reserveAnswer(ctx context.Context, rc *RequestContext, n int64) error {
	if err := b.checkAnswerSize(rc, n); err != nil {
		return err
	}
	return b.reserve(ctx, rc, n)
}

// reserveBuilt is reserve for an answer that takes its n bytes already, and that can't be asked for
// again: its request has changed a group. Only few such answers may wait. It returns the answer.
func reserveBuilt(b *Broker, ctx context.Context, rc *RequestContext, resp kmsg.Response, n int) (kmsg.Response, error) {
	if b.growTo(rc, int64(n), false) {
		return resp, nil
	}
	if !b.built.TryAcquire(int64(n)) {
		return nil, noMemory(b, rc, int64(n))
	}
	defer b.built.Release(int64(n))
	return resp, b.reserve(ctx, rc, int64(n))
}

// collect builds an answer whose size is known only afterwards, for example because other nodes
// send its parts. fill sets one part, and returns the memory that it takes. It runs for several
// parts at a time, and may run twice for each, so it must change nothing.
//
// A request keeps no parts while it waits for memory, because any number of requests may wait. If
// memory is short, collect drops the parts and only adds up their sizes. Then it waits for the sum,
// and fills the parts again.
func collect[T any](b *Broker, ctx context.Context, rc *RequestContext, parts []T, fill func(i int, part *T) int64) error {
	for again := false; ; again = true {
		var mu sync.Mutex // guards parts, rc.held and these variables
		size, short := int64(0), false
		work := make([]func(), len(parts))
		for i := range parts {
			work[i] = func() {
				mu.Lock()
				over := size > int64(b.cfg.MaxAnswerBytes)
				mu.Unlock()
				if over {
					return
				}
				var part T
				n := fill(i, &part)
				mu.Lock()
				defer mu.Unlock()
				size += n
				if short = short || !b.growTo(rc, size, again); !short {
					parts[i] = part
				}
			}
		}
		inParallel(b.cfg.Clock, work, parallelLookups)
		if err := b.checkAnswerSize(rc, size); err != nil || !short {
			return err
		}
		clear(parts)
		b.releaseAbove(rc, 0) // so that the request does not wait for its own memory
		if err := b.reserve(ctx, rc, size); err != nil {
			return err
		}
	}
}

// growTo has a request hold at least n bytes, if that needs no waiting. With force it takes them
// even beyond the limit.
func (b *Broker) growTo(rc *RequestContext, n int64, force bool) bool {
	switch {
	case n < decodedMin || n <= rc.held:
		return true
	case force:
		answerMemory(b, rc).Add(n - rc.held)
	case !answerMemory(b, rc).TryAcquire(n - rc.held):
		return false
	}
	rc.held = n
	return true
}

// itemBytes is the approximate memory of a member, a topic or an entry of a list in an answer,
// without its strings.
const itemBytes = 100

// lenOf returns the length of a string that may be null.
func lenOf(s *string) int {
	if s == nil {
		return 0
	}
	return len(*s)
}

// checkAnswerSize refuses an answer of n bytes if that is more than MaxAnswerBytes.
func (b *Broker) checkAnswerSize(rc *RequestContext, n int64) error {
	if most := int64(b.cfg.MaxAnswerBytes); n > most {
		return answerTooLarge(rc, n, most)
	}
	return nil
}

func answerTooLarge(rc *RequestContext, n, most int64) error {
	return fmt.Errorf("%s: the answer would have about %d KiB, and the limit is %d: ask for less at a time", requestName(rc.Key, rc.Version, rc.ClientID), n>>10, most>>10)
}

// releaseAbove releases the memory reserved beyond n bytes.
func (b *Broker) releaseAbove(rc *RequestContext, n int64) {
	if over := rc.held - n; over > 0 {
		rc.held = n
		answerMemory(b, rc).Release(over)
	}
}

// MemoryPressure says whether requests wait for memory that answers hold. internal/kafka/server then
// disconnects clients that do not read their answers.
func (b *Broker) MemoryPressure() bool { return b.fetchHeld.Waiting() > 0 || b.answers.Waiting() > 0 }
