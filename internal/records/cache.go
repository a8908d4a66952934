package records

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"sync"

	"github.com/chronik-go/chronik/internal/schema"
)

const (
	// usualLimit is the limit of a Cache that has none, in bytes.
	usualLimit = 64 << 20
	// parserMemory is the fixed cost of a parser, which schema.Memory leaves out.
	parserMemory = 16 << 10
)

// Cache holds parsed schemas by their content, so it may be shared by users with different permissions. It is emptied
// as a whole when it is full. The zero value is ready, and it is safe for concurrent use.
type Cache struct {
	// Limit bounds the memory in bytes, and a larger schema is never kept. Without it, any schema is kept.
	Limit int

	mu     sync.Mutex
	parsed map[[sha256.Size]byte]outcome
	bytes  int
}

// outcome is a schema, or the reason why there is none.
type outcome struct {
	schema *schema.Schema
	err    error
}

// Parse is schema.ParseAs, but returns the same schema for the same arguments. An error matches ErrInvalidSchema.
func (c *Cache) Parse(of schema.Type, text string, imports ...schema.Import) (*schema.Schema, error) {
	hash := sha256.New()
	for _, part := range append([]schema.Import{{Name: string(of), Text: text}}, imports...) {
		fmt.Fprintf(hash, "%q %d %s", part.Name, len(part.Text), part.Text)
	}
	key := [sha256.Size]byte(hash.Sum(nil))

	c.mu.Lock()
	found, known := c.parsed[key]
	c.mu.Unlock()

	if !known {
		parsed, err := schema.ParseAs(of, text, imports...)
		found = outcome{parsed, Invalid(err)}
		c.keep(key, found, int(schema.Memory(of, text, imports...))+parserMemory)
	}
	return found.schema, found.err
}

func (c *Cache) keep(key [sha256.Size]byte, found outcome, size int) {
	limit := cmp.Or(c.Limit, usualLimit)
	if c.Limit == 0 {
		size = min(size, limit/4)
	}
	if size > limit {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.parsed == nil || c.bytes+size > limit {
		c.parsed = map[[sha256.Size]byte]outcome{}
		c.bytes = 0
	}
	c.parsed[key] = found
	c.bytes += size
}
