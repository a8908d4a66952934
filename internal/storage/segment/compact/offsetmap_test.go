package compact

import (
	"fmt"
	"testing"
)

func TestAGrowingMapKeepsItsKeysAndItsBound(t *testing.T) {
	const entries = 10_000
	m := NewOffsetMap(entries * EntryBytes)
	key := func(i int64) []byte { return fmt.Append(nil, i) }
	for _, n := range []int64{0, 54, 55, 500, 100, 7500, 1 << 40, 20} {
		m.Reset(n)
		reserved, taken := m.Bytes(), int64(0)
		for m.Put(m.Hash(key(taken)), taken) {
			taken++
		}
		if taken < min(n, entries*3/4) || m.Bytes() != reserved || reserved > entries*EntryBytes {
			t.Fatalf("for %d keys: took %d in %d bytes, with %d reserved", n, taken, m.Bytes(), reserved)
		}
		for i := range taken + 1 {
			if offset, ok := m.Get(key(i)); ok != (i < taken) || ok && offset != i {
				t.Fatalf("key %d of %d: offset %d, %v", i, taken, offset, ok)
			}
		}
		if !m.Put(m.Hash(key(0)), taken) {
			t.Fatal("a full map refuses a key that it has")
		}
	}
}
