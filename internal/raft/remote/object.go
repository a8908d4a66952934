package remote

import (
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/semaphore"
)

// object is the batches that a node has held at about the same time, and the state of their transfer. Service.mu guards
// its fields, unless they say otherwise.
type object struct {
	id     uint64 // constant
	memory lease

	// These fields are constant once the object is closed. releases has a function for each batch. The batches are cleared
	// when the lease ends, because they keep their requests in memory.
	batches  []gathered
	releases []func()
	bytes    int64

	progress
	// uploadErr is errLate until the upload has ended.
	uploadErr error
	// deliveries has an element for each follower, once the object is uploaded.
	deliveries []*delivery
}

// gathered is the records of one batch, without its header, which the partition still changes.
type gathered struct {
	raftGroup uint64
	records   []byte
	followers []int32
}

// delivery is the way of a section to one follower.
type delivery struct {
	node    int32
	section *section
	// err is errLate until the follower has answered, and nil once it has confirmed. Service.mu guards it.
	err error
}

// progress has the facts that decide when an object is released. A time is zero until its event.
type progress struct {
	opened, closed time.Time
	firstConfirmed time.Time
	// skipped says that the object is not uploaded, and finished that the upload has failed or all followers have answered.
	skipped, finished bool
}

// due returns when the object is to be closed if it is open, and otherwise when its batches are to be released.
func (p progress) due(l *Limits) time.Time {
	switch {
	case p.closed.IsZero():
		return p.opened.Add(l.GatherTime)
	case p.skipped, p.finished:
		return p.closed
	case p.firstConfirmed.IsZero():
		return p.closed.Add(l.TransferTime)
	}
	return earliest(p.closed.Add(l.TransferTime), p.firstConfirmed.Add(l.StragglerTime))
}

// lease is the memory of an object's records. The queue, the transfer and each offer use it.
type lease struct {
	from  *semaphore.Semaphore
	ended func()
	bytes atomic.Int64
	users atomic.Int64
}

// grow takes more memory if that needs no waiting.
func (l *lease) grow(bytes int64) bool {
	acquired := l.from.TryAcquire(bytes)
	if acquired {
		l.bytes.Add(bytes)
	}
	return acquired
}

func (l *lease) use() { l.users.Add(1) }

// end undoes use. The last user gives the memory back.
func (l *lease) end() {
	users := l.users.Add(-1)
	if users == 0 {
		l.ended()
		l.from.Release(l.bytes.Load())
	}
}
