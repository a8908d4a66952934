package kerberos

import (
	"crypto/sha256"
	"sync"
	"time"
)

// maxAuthenticators bounds the replay cache, which then takes about 4 MiB.
const maxAuthenticators = 50_000

// replayCache rejects an authenticator that was seen before (RFC 4120, section 3.2.3). Authenticators are told apart by
// their ciphertext, which is random, so a client may log in any number of times in one instant.
//
// A full cache forgets its oldest authenticator, so that a crowd locks nobody out. It can't stop every replay anyway: as
// in Kafka, each process has its own. TLS or mutual authentication makes a recording useless.
type replayCache struct {
	capacity int

	mu    sync.Mutex
	seen  map[digest]struct{}
	queue []sighting // in the order of arrival
}

type digest [16]byte

type sighting struct {
	digest digest
	made   time.Time // by the client's clock
}

func newReplayCache(capacity int) *replayCache {
	return &replayCache{capacity: capacity, seen: map[digest]struct{}{}}
}

// admit records an authenticator, and reports whether it is new. The caller has checked that made is within maxSkew of now.
func (c *replayCache) admit(ciphertext []byte, made, now time.Time) bool {
	sum := sha256.Sum256(ciphertext)
	id := digest(sum[:len(digest{})])

	c.mu.Lock()
	defer c.mu.Unlock()

	c.expire(now)
	if _, seen := c.seen[id]; seen {
		return false
	}
	if len(c.queue) >= c.capacity {
		c.dropOldest()
	}

	c.seen[id] = struct{}{}
	c.queue = append(c.queue, sighting{digest: id, made: made})
	return true
}

// expire drops what the check of the clock skew would reject anyway. The margin is for concurrent logins, which read the
// clock before they get here.
func (c *replayCache) expire(now time.Time) {
	const margin = time.Minute
	oldest := now.Add(-maxSkew - margin)
	for len(c.queue) > 0 && c.queue[0].made.Before(oldest) {
		c.dropOldest()
	}
}

func (c *replayCache) dropOldest() {
	delete(c.seen, c.queue[0].digest)
	c.queue = c.queue[1:]
}
