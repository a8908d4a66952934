package tier

import (
	"context"
	"sync"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// queue hands jobs to workers. Its users put a job in at most once, which bounds its length.
type queue struct {
	more chan struct{} // wakes one worker

	mu   sync.Mutex
	jobs []*job
}

func newQueue() *queue { return &queue{more: make(chan struct{}, 1)} }

func (q *queue) push(j *job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs = append(q.jobs, j)
	objformat.Signal(q.more)
}

// pop returns the oldest job, or nil. It wakes another worker if more jobs wait.
func (q *queue) pop() *job {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.jobs) == 0 {
		return nil
	}
	j := q.jobs[0]
	q.jobs[0] = nil
	q.jobs = q.jobs[1:]
	if len(q.jobs) > 0 {
		objformat.Signal(q.more)
	}
	return j
}

// serve is one worker. It calls do with one job after the other until ctx ends.
func (q *queue) serve(ctx context.Context, clk clock.Clock, do func(*job, context.Context)) {
	for ctx.Err() == nil {
		if j := q.pop(); j != nil {
			do(j, ctx)
		} else {
			clock.Select(clk, q.more, ctx.Done())
		}
	}
}
