package compact

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
)

// EntryBytes is the memory of one entry: 16 bytes of a key's hash, and an offset.
const EntryBytes = 24

// A map may always use minEntries entries. A table is at most three quarters full, so these hold minKeys keys.
const (
	minEntries = 16
	minKeys    = minEntries * 3 / 4
)

// OffsetMap holds the latest offset of each key in a part of a log. Its memory is bounded: when it
// is full Put returns false, and the keys that do not fit have to wait for another pass. It is not
// safe for concurrent use.
//
// A key is identified by the first 16 bytes of a SHA-256 over a secret of the process and the key.
// If two keys had the same hash, a record of one would be taken for an older record of the other,
// and removed. By accident that happens with a probability of n²/2¹²⁹ for n keys (10⁻²⁰ for a
// billion). An attacker can't cause it on purpose, as is possible with the MD5 that Kafka uses,
// because the secret is not known outside the process. Only the position of an entry in the table
// depends on the secret, so that simulations still repeat exactly.
type OffsetMap struct {
	maxEntries int
	entries    []offsetEntry
	n          int // keys in the map
	fullSize   int // entries to which the table may grow
	secret     [16]byte
	buf        []byte // the input of Hash, kept to avoid an allocation for each key
}

// KeyHash stands for a key in the OffsetMap that made it.
type KeyHash [16]byte

type offsetEntry struct {
	key KeyHash
	at  int64 // offset + 1; 0 if the entry is free
}

// NewOffsetMap returns a map that takes the given bytes of memory at most, an eighth more while it
// grows, and none before Reset.
func NewOffsetMap(bytes int64) *OffsetMap {
	m := &OffsetMap{maxEntries: int(max(bytes/EntryBytes, minEntries))}
	_, _ = rand.Read(m.secret[:]) // never fails
	return m
}

// growth is the factor by which the table grows. It begins small, because most logs have far fewer
// keys than records, and a small table stays in the CPU cache.
const growth = 8

// Reset empties the map, and sizes it for n keys, or for as many as its memory limit allows.
func (m *OffsetMap) Reset(n int64) {
	keys := max(n, minKeys)
	needed := keys + keys/3 + 1 // A quarter of the table stays free.
	m.fullSize = int(min(int64(m.maxEntries), needed))
	m.n = 0

	if m.fullSize <= cap(m.entries) {
		m.entries = m.entries[:m.fullSize]
		clear(m.entries)
	} else {
		m.entries = nil
		m.grow()
	}
}

// grow moves the keys to the next larger table. It returns false if the table has its full size already.
func (m *OffsetMap) grow() bool {
	old := m.entries
	if len(old) == m.fullSize {
		return false
	}

	// The sizes are fullSize divided by powers of growth, so that the last step ends exactly at fullSize.
	size := m.fullSize
	for size/growth > max(len(old), growth) {
		size /= growth
	}

	m.entries = make([]offsetEntry, size)
	for _, e := range old {
		if e.at != 0 {
			m.find(e.key).at = e.at
		}
	}
	return true
}

// Release frees the memory.
func (m *OffsetMap) Release() {
	m.entries = nil
	m.n = 0
	m.fullSize = 0
}

// Bytes returns how much memory the table may take until the next Reset.
func (m *OffsetMap) Bytes() int64 { return int64(max(cap(m.entries), m.fullSize)) * EntryBytes }

// Len returns how many keys are in the map.
func (m *OffsetMap) Len() int { return m.n }

// Hash returns the hash under which this map stores a key.
func (m *OffsetMap) Hash(key []byte) KeyHash {
	m.buf = append(m.buf[:0], m.secret[:]...)
	m.buf = append(m.buf, key...)
	sum := sha256.Sum256(m.buf)
	return KeyHash(sum[:16])
}

// Put sets a key's latest offset, which must be above all offsets put before. If the key is new and
// the map is full, it does nothing and returns false.
func (m *OffsetMap) Put(key KeyHash, offset int64) bool {
	e := m.find(key)
	if e.at == 0 {
		if full := m.n >= len(m.entries)*3/4; full {
			return m.grow() && m.Put(key, offset)
		}
		m.n++
	}
	e.at = offset + 1
	return true
}

// Get returns the latest offset of a key.
func (m *OffsetMap) Get(key []byte) (offset int64, ok bool) {
	if m.n == 0 {
		return 0, false
	}
	at := m.find(m.Hash(key)).at
	return at - 1, at != 0
}

// find returns a key's entry, or the free entry that it would take. There is always a free one,
// because the table is at most three quarters full.
func (m *OffsetMap) find(hash KeyHash) *offsetEntry {
	// Multiplying and shifting replaces a division, because the table's size is no power of two.
	hash32 := binary.LittleEndian.Uint64(hash[:]) >> 32
	i := int((hash32 * uint64(len(m.entries))) >> 32)

	// Collisions are resolved by linear probing.
	for {
		e := &m.entries[i]
		if e.at == 0 {
			e.key = hash
			return e
		}
		if e.key == hash {
			return e
		}

		i++
		if i == len(m.entries) {
			i = 0
		}
	}
}
