package capacity

import (
	"context"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
)

// Most responses leave their records in the segment files. Records that can't stay there, such as those from object
// storage, from other nodes and for share groups, are in memory until their client has read them. Three rules keep a
// slow client from delaying another one:
//
//  1. A response may hold UnreservedBytes without asking anybody.
//  2. Beyond that it gets a part of what is free, and never waits for it. So responses shrink as the memory fills. This
//     is the dynamic threshold of network switches (Choudhury and Hahne, IEEE/ACM Transactions on Networking, 1998).
//     Each Pace has a pool of its own, so slow connections do not make the responses of quick ones smaller.
//  3. A first batch that is larger than this uses the last quarter of the pool. Its response is Crowding, and the broker
//     moves it to a temporary file at once. Only without room for that do large batches wait for each other's clients.

// UnreservedBytes is how many bytes of records a response may hold without counting against a pool.
const UnreservedBytes = 64 << 10

// Pace says how fast a connection has read the responses that held memory of a pool.
type Pace int

// The paces. Responses to other nodes have their own, or two nodes could wait for each other's memory.
const (
	Unknown Pace = iota
	Slow
	Quick
	Peer
)

// poolEighths divides the memory between the paces.
var poolEighths = [...]int64{Unknown: 1, Slow: 2, Quick: 3, Peer: 2}

// RecordMemory bounds the records in responses that have not been sent. It is safe for concurrent use.
type RecordMemory struct {
	pools [len(poolEighths)]*Limit
}

// NewRecordMemory returns a RecordMemory of so many bytes, which reports its waits to queue. queue may be nil.
func NewRecordMemory(clk clock.Clock, bytes int64, queue *waits.Queue) *RecordMemory {
	m := &RecordMemory{}
	for pace, eighths := range poolEighths {
		m.pools[pace] = NewLimit(clk, bytes/8*eighths).ReportTo(queue)
	}
	return m
}

// Pool returns the memory of the connections with a pace.
func (m *RecordMemory) Pool(pace Pace) *Limit { return m.pools[pace] }

// InUse returns the bytes that are held in all pools.
func (m *RecordMemory) InUse() (bytes int64) {
	for _, pool := range m.pools {
		bytes += pool.InUse()
	}
	return bytes
}

// Waiting returns how many responses wait in all pools.
func (m *RecordMemory) Waiting() (n int) {
	for _, pool := range m.pools {
		n += pool.Waiting()
	}
	return n
}

// allowance returns how many bytes of a pool one response may take, if the others hold so many. The last quarter of the
// pool is left for large first batches.
func allowance(poolBytes, others int64) int64 {
	return max(sharedBytes(poolBytes)-others, 0) / 4
}

// sharedBytes returns the part of a pool that responses may hold until their clients have read them.
func sharedBytes(poolBytes int64) int64 { return poolBytes / 4 * 3 }

const (
	// quickWithin is the time in which a quick connection reads a response.
	quickWithin = 500 * time.Millisecond
	// slowFor is how long a connection stays slow. Its smaller responses may fit into the socket's buffer, and would
	// make it look quick.
	slowFor = time.Minute
)

// Reader is what is known about a connection's pace. The zero value is a new connection. It is used by the goroutine that
// finishes the connection's requests.
type Reader struct {
	Pace Pace
	// Holder, which may be nil, is charged with the memory of the connection's responses.
	Holder *waits.Holder

	slowAt time.Time
}

// Note records that the connection has just read a response that Lease.Holds, in the time took.
func (r *Reader) Note(now time.Time, took time.Duration) {
	switch {
	case r.Pace == Peer:
	case took > quickWithin:
		r.Pace = Slow
		r.slowAt = now
	case r.Pace != Slow || now.Sub(r.slowAt) >= slowFor:
		r.Pace = Quick
	}
}

// Lease is the memory of one response. It is used by one goroutine, which must call Release.
type Lease struct {
	reader *Reader
	pool   *Limit

	held int64 // bytes taken from the pool
	used int64 // bytes of records; at most held + UnreservedBytes
}

// Lease returns an empty lease for a response to a connection.
func (m *RecordMemory) Lease(reader *Reader) Lease {
	return Lease{reader: reader, pool: m.pools[reader.Pace]}
}

// free returns how many more bytes of records the lease covers.
func (l *Lease) free() int64 { return UnreservedBytes + l.held - l.used }

func (l *Lease) took(bytes int64) {
	l.held += bytes
	l.reader.Holder.Add(waits.FetchMemory, bytes)
}

// growth returns how many more bytes the lease may take from its pool.
func (l *Lease) growth() int64 {
	others := l.pool.InUse() - l.held
	return max(allowance(l.pool.Size(), others)-l.held, 0)
}

// Expected returns what Offer would return at most. It takes nothing.
func (l *Lease) Expected() int { return int(l.free() + l.growth()) }

// Offer returns how many of the wanted bytes may be read now, and takes the memory for them. It does not wait.
func (l *Lease) Offer(wanted int) int {
	if lacking := int64(wanted) - l.free(); lacking > 0 {
		l.took(l.pool.AcquireUpTo(min(lacking, l.growth())))
	}
	return int(min(int64(wanted), l.free()))
}

// Reserve takes the memory for a first batch, and reports whether that was possible without waiting.
func (l *Lease) Reserve(bytes int) bool {
	lacking := int64(bytes) - l.free()
	if lacking <= 0 {
		return true
	}

	queued, beyond := l.split(lacking)
	acquired := l.pool.TryAcquire(queued)
	if acquired {
		l.pool.Add(beyond)
		l.took(lacking)
	}
	return acquired
}

// Await is like Reserve, but waits as Limit.Acquire does. The response must have no records. It holds nothing meanwhile.
func (l *Lease) Await(ctx context.Context, bytes int, timeout time.Duration, stop <-chan struct{}) bool {
	l.Trim()
	lacking := int64(bytes) - l.free()
	if lacking <= 0 {
		return true
	}

	queued, beyond := l.split(lacking)
	acquired := l.pool.acquire(ctx, queued, beyond, timeout, stop)
	if acquired {
		l.took(lacking)
	}
	return acquired
}

// split divides the bytes for a batch into those that must be free, and those that may exceed the pool. So a very large
// batch need not wait until all other responses have been read, and one batch at a time exceeds the pool.
func (l *Lease) split(bytes int64) (queued, beyond int64) {
	queued = min(bytes, l.pool.Size()/4)
	return queued, bytes - queued
}

// Use counts bytes of records that have been read, or with a negative number those that were dropped. If the lease does
// not cover them, it exceeds its pool.
func (l *Lease) Use(bytes int) {
	l.used += int64(bytes)
	if uncovered := -l.free(); uncovered > 0 {
		l.pool.Add(uncovered)
		l.took(uncovered)
	}
}

// Trim gives back the memory that has no records.
func (l *Lease) Trim() {
	if unused := min(l.free(), l.held); unused > 0 {
		l.took(-unused)
		l.pool.Release(unused)
	}
}

// Holds reports whether the lease has memory of its pool. A zero Lease has none.
func (l *Lease) Holds() bool { return l.held > 0 }

// Crowding reports whether the lease should not wait for its client, because others may need its memory for their first
// batches.
func (l *Lease) Crowding() bool {
	return l.Holds() && (l.pool.InUse() > sharedBytes(l.pool.Size()) || l.pool.Waiting() > 0)
}

// Release gives all memory back.
func (l *Lease) Release() {
	l.used = 0
	l.Trim()
}
