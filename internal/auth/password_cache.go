package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"sync"
)

// maxCachedPasswords is how many passwords a PasswordCache remembers.
const maxCachedPasswords = 4096

// PasswordCache recognizes a correct password in microseconds, for as long as its user keeps it. It is safe for
// concurrent use.
type PasswordCache struct {
	salt string

	mu   sync.Mutex
	keys map[[sha256.Size]byte][]byte // SCRAM's ClientKeys, by the salted hash of user and password
}

// NewPasswordCache returns an empty cache.
func NewPasswordCache() *PasswordCache {
	return &PasswordCache{salt: rand.Text(), keys: map[[sha256.Size]byte][]byte{}}
}

// Knows reports whether a password was added, and is the user's present one. If not, the caller must check it.
func (c *PasswordCache) Knows(user, password string, users *Users) bool {
	hash := c.hash(user, password)

	c.mu.Lock()
	key := c.keys[hash]
	c.mu.Unlock()
	return key != nil && users.Proves(user, key)
}

// Add remembers a password that has passed its check. It takes milliseconds of CPU time.
func (c *PasswordCache) Add(user, password string, users *Users) {
	hash := c.hash(user, password)
	key := users.ClientKey(user, password)

	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.keys) >= maxCachedPasswords {
		clear(c.keys)
	}
	c.keys[hash] = key
}

// KnowsPlain is Knows for a token of the mechanism PLAIN.
func (c *PasswordCache) KnowsPlain(token []byte, users *Users) bool {
	as, user, password, ok := splitPlain(token)
	return ok && (as == "" || as == user) && c.Knows(user, password, users)
}

// AddPlain is Add for a token that has passed CheckPlain.
func (c *PasswordCache) AddPlain(token []byte, users *Users) {
	_, user, password, _ := splitPlain(token)
	c.Add(user, password, users)
}

func (c *PasswordCache) hash(user, password string) [sha256.Size]byte {
	return sha256.Sum256([]byte(c.salt + user + "\x00" + password))
}
