package objformat

import (
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// Cache downloads parts of objects, checks them, and keeps them in a bounded amount of memory. A
// download continues after its reader has given up, because with a slow store it would otherwise
// restart forever. It is safe for concurrent use.
type Cache struct {
	// Waits learns for how long readers keep finding the cache at capacity. It may be nil, and must be set before the
	// first use.
	Waits *waits.Queue

	store  objstore.Store
	clock  clock.Clock
	most   int64
	base   int64 // see NewElasticCache
	ctx    context.Context
	cancel context.CancelFunc

	mu        sync.Mutex
	parts     map[partKey]*part
	order     list.List // of parts; the front is evicted first
	bytes     int64
	downloads clock.Group
	running   int
	backoff   *Pending    // shared by the readers that found the cache at capacity
	saturated *waits.Wait // nil unless a reader has backed off within reliefTime
	relief    clock.Timer // ends saturated
	failure   error       // of the last download that failed
	failedAt  time.Time
	trimmer   clock.Timer // calls trim again; nil while there is nothing to trim
}

const (
	maxDownloads = 64
	// partOverhead is about the memory of a part without its bytes.
	partOverhead = 512
	// claimTime is how long a chunk that has not been read to its end is protected from eviction.
	// Without it, many readers would evict each other's chunks before any is read. A large read ends it early.
	claimTime = 2 * time.Second
	// unreadTime is how long read-ahead does not evict such a chunk. Otherwise slow readers of many
	// partitions would have each chunk downloaded again and again.
	unreadTime = time.Minute
	// failureTime is how long readers get the error of a download, before it is tried again.
	failureTime = time.Second
	// proofTime is how long a completed download counts as proof that its object exists.
	proofTime = 10 * time.Second
	// backoffTime is how long a reader waits after it has found the cache at capacity.
	backoffTime = 20 * time.Millisecond
	// reliefTime is how long no reader must have backed off before all count as served.
	reliefTime = 5 * backoffTime
)

// request asks for bytes of an object.
type request struct {
	partKey
	size    int64
	decode  func([]byte) (any, error) // verifies and decodes the bytes
	claims  bool                      // protect the bytes from eviction for claimTime
	ahead   bool                      // the request is read-ahead: no reader needs the bytes yet
	lingers bool                      // the reader takes the bytes in small pieces
	proof   bool                      // download again if the cached copy is older than proofTime
}

// partKey identifies a part by its object and byte position.
type partKey struct {
	folder Folder
	object Object
	from   int64
}

// part is a cache entry: a chunk, an object's index or a page, either downloaded or being downloaded.
type part struct {
	partKey
	cost    int64
	at      *list.Element
	pending *Pending // nil once the download has ended
	value   any
	err     error
	until   time.Time // the end of claimTime or failureTime
	// came is when the download ended.
	came time.Time
	// used is when the part came or was last read. It is zero once its reader is done with it.
	used time.Time
}

// errCacheFull stops read-ahead.
var errCacheFull = errors.New("the cache is full")

// NewCache returns a cache with a capacity in bytes. A part that exceeds the capacity can still be
// read through it.
func NewCache(s objstore.Store, clk clock.Clock, bytes int64) *Cache {
	return NewElasticCache(s, clk, bytes, bytes)
}

// NewElasticCache returns a cache with a capacity of most bytes. It takes more memory than a plain cache of base
// bytes only for parts that are in use. Those were downloaded or read within the last minute, and not read to their end.
func NewElasticCache(s objstore.Store, clk clock.Clock, base, most int64) *Cache {
	c := &Cache{store: s, clock: clk, base: base, most: most, parts: map[partKey]*part{}, downloads: clock.Group{Clock: clk}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Store returns the store behind the cache.
func (c *Cache) Store() objstore.Store { return c.store }

// Close ends the downloads, and waits for them.
func (c *Cache) Close() {
	c.mu.Lock()
	c.cancel()
	if c.trimmer != nil {
		c.trimmer.Stop()
	}
	c.mu.Unlock()
	c.downloads.Wait()
}

// Failure returns the error of a download that has failed within the time d, or nil.
func (c *Cache) Failure(d time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.clock.Now().Sub(c.failedAt) > d {
		return nil
	}
	return c.failure
}

// try returns the decoded bytes, or a *Pending after it has begun their download.
func (c *Cache) try(r request) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, p := c.clock.Now(), c.parts[r.partKey]
	switch {
	case p == nil:
		return nil, c.download(r, now)
	case p.pending != nil:
		return nil, p.pending
	case p.err != nil && now.After(p.until), r.proof && now.Sub(p.came) > proofTime:
		c.evict(p)
		return nil, c.download(r, now)
	}
	if r.claims && !r.lingers && !r.ahead && p.err == nil {
		p.until = time.Time{} // The download has paid off, even if the rest must be downloaded again.
	}
	p.used = now
	c.order.MoveToBack(p.at)
	return p.value, p.err
}

// download starts a download if the cache has capacity. Read-ahead may use only half of the
// capacity, and lingering readers three quarters, so that they leave room for quick ones. The caller holds mu.
func (c *Cache) download(r request, now time.Time) error {
	if err := c.ctx.Err(); err != nil {
		return err
	}
	p := &part{partKey: r.partKey, cost: r.size + partOverhead, pending: &Pending{}}
	if !r.claims {
		p.cost += 3 * r.size // Varints grow when they are decoded.
	}
	bytes, downloads := c.most, maxDownloads
	if r.lingers {
		bytes = bytes / 4 * 3
	}
	if r.ahead {
		bytes, downloads, now = bytes/2, downloads/2, now.Add(-unreadTime)
	}
	if c.running >= downloads || !c.shrink(bytes-min(p.cost, c.most/2), now) {
		if r.ahead {
			return errCacheFull
		}
		if c.backoff == nil || c.backoff.Ended() {
			c.backoff = &Pending{}
			c.clock.AfterFunc(backoffTime, c.backoff.end)
			c.noteSaturation()
		}
		return c.backoff
	}
	p.at = c.order.PushBack(p)
	c.parts[p.partKey], c.bytes, c.running = p, c.bytes+p.cost, c.running+1
	c.trim()
	c.downloads.Go(func() {
		value, err := get(c.ctx, c.store, r.folder.Key(r.object.Name()), r.from, r.size, r.decode)
		c.mu.Lock()
		defer c.mu.Unlock()
		if now := c.clock.Now(); err != nil {
			c.bytes, p.cost = c.bytes-p.cost+partOverhead, partOverhead
			p.until, c.failure, c.failedAt = now.Add(failureTime), err, now
		} else if r.claims {
			p.until = now.Add(claimTime)
		}
		p.came = c.clock.Now()
		p.used = p.came
		p.pending.end()
		p.value, p.err, p.pending, c.running = value, err, nil, c.running-1
	})
	return p.pending
}

// noteSaturation begins or prolongs the wait of the readers that back off. mu is held.
func (c *Cache) noteSaturation() {
	switch {
	case c.Waits == nil:
	case c.saturated != nil:
		c.relief.Reset(reliefTime)
	default:
		c.saturated = c.Waits.Begin()
		c.relief = c.clock.AfterFunc(reliefTime, c.endSaturation)
	}
}

func (c *Cache) endSaturation() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.saturated.End()
	c.saturated = nil
}

// shrink evicts parts until at most the given number of bytes are left. If that is not possible, it evicts
// nothing and returns false. mu is held.
func (c *Cache) shrink(bytes int64, now time.Time) bool {
	var victims []*part
	for e, left := c.order.Front(), c.bytes; left > bytes; e = e.Next() {
		if e == nil {
			return false
		}
		if p := e.Value.(*part); p.pending == nil && now.After(p.until) {
			victims, left = append(victims, p), left-p.cost
		}
	}
	for _, p := range victims {
		c.evict(p)
	}
	return true
}

// trim evicts the parts that are not in use, until the cache is within half of its base size. If it stays above, it tries again
// later. mu is held.
func (c *Cache) trim() {
	if c.base == c.most {
		return
	}

	// Read-ahead may fill only half of a cache, so a plain cache of the base size mostly holds that much.
	goal := c.base / 2
	unused := c.clock.Now().Add(-unreadTime)
	for e := c.order.Front(); e != nil && c.bytes > goal; {
		p := e.Value.(*part)
		e = e.Next()
		if p.pending != nil {
			continue
		}
		if p.used.After(unused) {
			break // The parts behind it were used later.
		}
		c.evict(p)
	}

	if c.bytes > goal && c.trimmer == nil && c.ctx.Err() == nil {
		c.trimmer = c.clock.AfterFunc(unreadTime, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.trimmer = nil
			c.trim()
		})
	}
}

func (c *Cache) evict(p *part) {
	c.order.Remove(p.at)
	delete(c.parts, p.partKey)
	c.bytes -= p.cost
}

// passed lets a chunk be evicted first, because its reader is done with it.
func (c *Cache) passed(r request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.parts[r.partKey]; p != nil {
		p.until = time.Time{}
		p.used = time.Time{}
		c.order.MoveToFront(p.at)
	}
}

// Pending is the error of a read that has to wait for a download. The reader retries later.
type Pending struct {
	mu      sync.Mutex
	ended   bool
	waiters []chan<- struct{}
}

// maxWaiters bounds the waiters of a download. The oldest have most likely given up.
const maxWaiters = 256

// Error implements error.
func (*Pending) Error() string { return "the records are being downloaded from object storage" }

// Ended reports whether the read is worth another try.
func (c *Pending) Ended() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended
}

// Notify sends to ch, which must have a buffer, when the wait ends or if it has ended. The oldest waiter is dropped
// when there are too many, so the caller must wait with a timeout.
func (c *Pending) Notify(ch chan<- struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		Signal(ch)
	} else if !slices.Contains(c.waiters, ch) {
		c.waiters = append(slices.Delete(c.waiters, 0, len(c.waiters)/maxWaiters), ch)
	}
}

func (c *Pending) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ch := range c.waiters {
		Signal(ch)
	}
	c.ended, c.waiters = true, nil
}

// Signal sends to a channel unless its buffer is full.
func Signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
