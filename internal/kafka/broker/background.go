package broker

import (
	"context"
	"sync"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// background runs work that belongs to no request.
type background struct {
	ctx    context.Context // ends when the broker closes
	cancel context.CancelFunc
	tasks  clock.Group

	mu     sync.Mutex
	closed bool
}

func (t *background) init(clk clock.Clock) {
	t.tasks.Clock = clk
	t.ctx, t.cancel = context.WithCancel(context.Background())
}

// start runs f on a goroutine. It returns false if the broker is closed.
func (t *background) start(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.tasks.Go(f)
	}
	return !t.closed
}

func (t *background) close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.cancel()
	t.tasks.Wait()
}
