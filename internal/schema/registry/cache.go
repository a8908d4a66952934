package registry

import (
	"sync"
	"time"
	"uuid"
)

const (
	// cacheAge is how long a node may still find a schema that was deleted permanently.
	cacheAge = time.Minute
	// cacheBytes bounds the memory of the cache.
	cacheBytes = 16 << 20
)

// cache holds the answers to requests for a schema by its id or GUID. It is emptied as a whole when
// it is old or full.
type cache struct {
	mu      sync.Mutex
	answers map[cacheKey]*answer
	since   time.Time // when the oldest answer was added
	bytes   int
}

type cacheKey struct {
	topic       uuid.UUID // the id of the topic _schemas
	path, query string
}

// get returns the answer for a key, or nil.
func (c *cache) get(key cacheKey, now time.Time) *answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.since) >= cacheAge {
		c.answers = nil
	}
	return c.answers[key]
}

func (c *cache) put(key cacheKey, a *answer, now time.Time) {
	size := entrySize(key, a)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.answers == nil || c.bytes+size > cacheBytes {
		c.answers = map[cacheKey]*answer{}
		c.since = now
		c.bytes = 0
	}
	c.answers[key] = a
	c.bytes += size
}

// entrySize estimates the memory of an entry, in bytes.
func entrySize(key cacheKey, a *answer) int {
	size := 256 + len(key.path) + len(key.query) + len(a.Body)
	for _, subject := range a.Subjects {
		size += 16 + len(subject)
	}
	return size
}
