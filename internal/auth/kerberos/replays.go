package kerberos

import (
	"crypto/sha256"
	"sync"
	"time"
)

// maxAuthenticators bounds the replay cache, which then takes about 8 MiB.
const maxAuthenticators = 50_000

// replayCache rejects an authenticator that was seen before (RFC 4120, section 3.2.3). Authenticators are told apart by
// their ciphertext, which is random, so a client may log in any number of times in one instant.
//
// A full cache neither rejects new logins nor admits replays. It forgets its oldest authenticator, and from then on
// accepts only later ones from that client.
type replayCache struct {
	capacity int

	mu    sync.Mutex
	seen  map[digest]struct{}
	queue []sighting // in the order of arrival
	// forgotten has the time of each client's latest authenticator that was dropped before it expired.
	forgotten       map[string]time.Time
	latestForgotten time.Time
}

type digest [16]byte

type sighting struct {
	digest digest
	client string
	made   time.Time // by the client's clock
}

func newReplayCache(capacity int) *replayCache {
	return &replayCache{capacity: capacity, seen: map[digest]struct{}{}, forgotten: map[string]time.Time{}}
}

// admit records an authenticator, and reports whether it is new. The caller has checked that made is within maxSkew of now.
func (c *replayCache) admit(ciphertext []byte, client string, made, now time.Time) bool {
	sum := sha256.Sum256(ciphertext)
	id := digest(sum[:len(digest{})])

	c.mu.Lock()
	defer c.mu.Unlock()

	c.expire(now)
	if _, seen := c.seen[id]; seen || !made.After(c.forgotten[client]) {
		return false
	}
	if len(c.queue) >= c.capacity {
		c.forget(c.pop())
	}
	c.seen[id] = struct{}{}
	c.queue = append(c.queue, sighting{digest: id, client: client, made: made})
	return true
}

// expire drops what the check of the clock skew would reject anyway. The margin is for concurrent logins, which read the
// clock before they get here.
func (c *replayCache) expire(now time.Time) {
	const margin = time.Minute
	oldest := now.Add(-maxSkew - margin)
	for len(c.queue) > 0 && c.queue[0].made.Before(oldest) {
		c.pop()
	}
	if c.latestForgotten.Before(oldest) {
		clear(c.forgotten)
	}
}

func (c *replayCache) pop() sighting {
	first := c.queue[0]
	c.queue = c.queue[1:]
	delete(c.seen, first.digest)
	return first
}

func (c *replayCache) forget(s sighting) {
	if s.made.After(c.forgotten[s.client]) {
		c.forgotten[s.client] = s.made
	}
	if s.made.After(c.latestForgotten) {
		c.latestForgotten = s.made
	}
}
