package broker

import (
	"context"
	"fmt"
)

// An answer may be much larger than its request, even without records. Its memory is reserved
// before it is built, and released when it has been sent.

// reserve takes n bytes for an answer before it is built. Small answers do not count.
func (b *Broker) reserve(ctx context.Context, rc *RequestContext, n int64) error {
	if n < decodedMin {
		return nil
	}
	if !b.answers.Acquire(ctx, n, memoryTimeout, nil) {
		b.metrics.starved(rc.Key)
		return fmt.Errorf("%s: an answer of about %d KiB: %w", requestName(rc.Key, rc.Version, rc.ClientID), n>>10, errBusy)
	}
	rc.held += n
	return nil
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

// reserveInstead is reserveAnswer for an answer that may have outgrown its estimate. It releases
// the estimate first, so that the request does not wait for its own memory.
func (b *Broker) reserveInstead(ctx context.Context, rc *RequestContext, n int64) error {
	if n <= rc.held {
		return nil
	}
	b.releaseAbove(rc, 0)
	return b.reserveAnswer(ctx, rc, n)
}

// checkAnswerSize refuses an answer of n bytes if that is more than MaxAnswerBytes.
func (b *Broker) checkAnswerSize(rc *RequestContext, n int64) error {
	if most := int64(b.cfg.MaxAnswerBytes); n > most {
		return fmt.Errorf("%s: the answer would have about %d KiB, and the limit is %d: ask for less at a time", requestName(rc.Key, rc.Version, rc.ClientID), n>>10, most>>10)
	}
	return nil
}

// releaseAbove releases the memory reserved beyond n bytes.
func (b *Broker) releaseAbove(rc *RequestContext, n int64) {
	if over := rc.held - n; over > 0 {
		rc.held = n
		b.answers.Release(over)
	}
}

// MemoryPressure says whether requests wait for memory that answers hold. internal/server then
// disconnects clients that do not read their answers.
func (b *Broker) MemoryPressure() bool { return b.fetchHeld.Waiting() > 0 || b.answers.Waiting() > 0 }
