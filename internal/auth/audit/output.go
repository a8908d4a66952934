package audit

import (
	"log/slog"
	"sync"
	"sync/atomic"
)

// output writes lines in the order in which they were queued, and numbers them from 1. Queueing never waits for the
// disk. Whoever queues a line then waits until it is written, so the requests in progress bound the queue.
type output struct {
	to   *slog.Logger
	sync func() // may be nil

	mu      sync.Mutex
	waiting []queuedLine
	queued  int64

	writing sync.Mutex
	written atomic.Int64

	syncing sync.Mutex
	durable atomic.Int64
}

type queuedLine struct {
	message string
	args    []any
}

// queue adds a line, and returns its number.
func (o *output) queue(message string, args []any) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.waiting = append(o.waiting, queuedLine{message, args})
	o.queued++
	return o.queued
}

// write returns when the lines up to a number are written.
func (o *output) write(line int64) {
	if o.written.Load() < line {
		o.writeAll()
	}
}

// writeAll returns when the lines that were queued before the call are written.
func (o *output) writeAll() {
	o.writing.Lock()
	defer o.writing.Unlock()

	o.mu.Lock()
	lines := o.waiting
	o.waiting = nil
	o.mu.Unlock()

	for _, line := range lines {
		o.to.Info(line.message, line.args...)
		o.written.Add(1)
	}
}

// makeDurable returns when the lines up to a number are durable. Concurrent calls share a sync.
func (o *output) makeDurable(line int64) {
	o.write(line)
	if o.sync == nil || o.durable.Load() >= line {
		return
	}

	o.syncing.Lock()
	defer o.syncing.Unlock()
	if o.durable.Load() < line {
		written := o.written.Load()
		o.sync()
		o.durable.Store(written)
	}
}
