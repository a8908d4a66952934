package fetch

import (
	"context"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// A response has its records in one of three places:
//   - Most stay in their segment files, as spans.
//   - A few small ones are copied into one buffer of copyBytes, which is cheaper for a consumer at the end of its logs.
//   - Those that can't stay in a file are in memory that the fetch's capacity.Lease covers.

// copyBytes is how many bytes of records a response copies although they could stay in their files.
const copyBytes = 64 << 10

var copyBuffers = sync.Pool{New: func() any { return new([copyBytes]byte) }}

// copySpace returns the unused part of the buffer for small records, and the size from which records stay in their file.
func (op *fetchOp) copySpace() (buf []byte, spanFrom int) {
	if op.copies == nil {
		op.copies = copyBuffers.Get().(*[copyBytes]byte)
	}

	unused := op.copies[op.copied:op.copied]
	return unused, min(cap(unused)+1, segment.MinSpan)
}

// hold counts the memory of a read's records.
func (op *fetchOp) hold(r *fetchRead, bytes int) {
	op.memory.Use(bytes - r.held)
	r.held = bytes
}

// awaitMemory waits until the response's first batch fits into memory, or until the deadline.
func (op *fetchOp) awaitMemory(ctx context.Context, deadline *time.Time) {
	now := op.env.Clock.Now()
	if deadline.IsZero() {
		*deadline = now.Add(request.FetchMemoryTimeout)
	}

	first := op.lacksMemory
	op.dropRecords()
	granted := now.Before(*deadline) && op.memory.Await(ctx, first.lacksMemory, deadline.Sub(now), op.env.Draining)
	if !granted {
		op.memoryTimedOut = true
		return
	}

	// The memory is for that batch. So the other nodes are not asked again, and their records wait for the next fetch.
	first.lacksMemory = 0
	for i := range op.reads {
		if r := &op.reads[i]; r != first && r.local == nil && r.result.Available > 0 {
			r.result.Available = 0
			r.result.More = true
		}
	}
}

// dropRecords releases the records of all partitions, so that the fetch holds nothing while it waits. It remembers their
// sizes.
func (op *fetchOp) dropRecords() {
	for i := range op.reads {
		r := &op.reads[i]
		if r.result.Span != nil || r.held > 0 || len(r.result.Records) > 0 {
			r.result.Available = r.size()
			op.drop(r)
		}
	}

	op.memory.Trim()
	if op.copies != nil {
		copyBuffers.Put(op.copies)
		op.copies = nil
		op.copied = 0
	}
}

// release ends a fetch whose response has been sent.
func (op *fetchOp) release() {
	op.dropRecords()
	op.memory.Release()
}

// drop releases the records of one partition, and the file that they are in.
func (op *fetchOp) drop(r *fetchRead) {
	if r.result.Span != nil {
		r.result.Span.Release()
	}
	op.hold(r, 0)

	r.result.Span = nil
	r.result.Records = nil
	r.result.Aborted = nil
}
