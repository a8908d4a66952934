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

// Known returns the account of a password that was added and is still valid. If it is nil, the caller must check the
// password.
func (c *PasswordCache) Known(user, password string, users *Users) *Account {
	hash := c.hash(user, password)

	c.mu.Lock()
	key := c.keys[hash]
	c.mu.Unlock()
	return users.ProvenBy(user, key)
}

// Add remembers a password that has passed its check, and returns its account. It takes milliseconds of CPU time.
func (c *PasswordCache) Add(user, password string, users *Users) *Account {
	hash := c.hash(user, password)
	key := users.ClientKey(user, password)

	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.keys) >= maxCachedPasswords {
		clear(c.keys)
	}
	c.keys[hash] = key
	return users.ProvenBy(user, key)
}

// KnownPlain is Known for a token of the mechanism PLAIN.
func (c *PasswordCache) KnownPlain(token []byte, users *Users) *Account {
	as, user, password, ok := splitPlain(token)
	if !ok || as != "" && as != user {
		return nil
	}
	return c.Known(user, password, users)
}

// AddPlain is Add for a token that has passed CheckPlain.
func (c *PasswordCache) AddPlain(token []byte, users *Users) *Account {
	_, user, password, _ := splitPlain(token)
	return c.Add(user, password, users)
}

func (c *PasswordCache) hash(user, password string) [sha256.Size]byte {
	return sha256.Sum256([]byte(c.salt + user + "\x00" + password))
}
