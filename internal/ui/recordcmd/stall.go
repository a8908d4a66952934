package recordcmd

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// stall cancels a context if records are pending and none has been acknowledged for limit. The client's own delivery
// timeout counts from a record's timestamp, so it would fail every old record that is being copied.
type stall struct {
	limit time.Duration
	topic string

	mu      sync.Mutex
	pending int
	answers int // counts the answers since awaited was last called
	timer   *time.Timer
}

// stallError is the cause that the context ends with.
type stallError struct {
	limit time.Duration
	topic string
}

func (e stallError) Error() string {
	return fmt.Sprintf("no record was acknowledged for %v: chronik topic describe %s shows whether its partitions "+
		"have leaders. To wait longer, give --timeout", e.limit, e.topic)
}

// newStall returns a context that the stall ends. The caller must call cancel.
func newStall(parent context.Context, limit time.Duration, topic string) (s *stall, ctx context.Context, cancel context.CancelFunc) {
	ctx, end := context.WithCancelCause(parent)
	s = &stall{limit: limit, topic: topic}
	s.timer = time.AfterFunc(limit, func() { end(stallError{limit, topic}) })
	s.timer.Stop()
	return s, ctx, func() { s.timer.Stop(); end(nil) }
}

// sent counts a record that waits.
func (s *stall) sent() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending++
	if s.pending == 1 {
		s.timer.Reset(s.limit)
	}
}

// answered counts a record that no longer waits.
func (s *stall) answered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answers++
	s.pending--
	if s.pending > 0 {
		s.timer.Reset(s.limit)
	} else {
		s.timer.Stop()
	}
}

// awaited is the argument of waits.follow.
func (s *stall) awaited() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	stalled := s.pending > 0 && s.answers == 0
	s.answers = 0
	if !stalled {
		return ""
	}
	return "the partition leaders of " + s.topic + " to acknowledge records"
}
