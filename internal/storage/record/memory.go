package record

import (
	"fmt"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// defaultMemory is how many bytes decompression takes at most unless SetMemory is called: enough
// for the largest zstd window and some smaller ones.
const defaultMemory = 160 << 20

// SetMemory bounds the memory, in bytes, that all decompression in the process takes at a time. A
// batch that needs more than that, or more than defaultMemory, can't be read; the error is ErrTooLarge. So a large node
// accepts no batch that its smaller peers would fail to compact.
func SetMemory(n int64) { memory.Resize(n) }

// ReportWaitsTo reports the waits for that memory to queue, which may be nil. In a process with several nodes, the last
// call counts.
func ReportWaitsTo(queue *waits.Queue) { memoryWaits.Store(queue) }

var memoryWaits atomic.Pointer[waits.Queue]

// memory is the budget for all decompression in the process. How much a batch needs is known from
// its headers before any memory is allocated.
var memory = semaphore.New(defaultMemory)

// acquireMemory waits until n bytes are free, and takes them. The goroutine must release them before it takes others.
func acquireMemory(n int64) error {
	if limit := min(memory.Size(), defaultMemory); n > limit {
		return fmt.Errorf("%w: %d bytes of memory are needed, %d are allowed", ErrTooLarge, n, limit)
	}

	acquired := memory.TryAcquire(n)
	if !acquired {
		wait := memoryWaits.Load().Begin()
		<-memory.Claim(n, 0).Ready() // This can't deadlock, because goroutines that hold memory wait for nothing.
		wait.End()
	}
	return nil
}
