package objformat

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

func TestAnElasticCacheExceedsItsBaseOnlyForPartsInUse(t *testing.T) {
	const chunkBytes, chunks, base = 1 << 10, 100, 16 << 10
	store := objects{all: map[string][]byte{Object{}.Name(): make([]byte, chunks*chunkBytes)}}
	chunk := func(i int64) request {
		return request{
			partKey: partKey{from: i * chunkBytes}, size: chunkBytes, claims: true,
			decode: func(b []byte) (any, error) { return b, nil },
		}
	}

	synctest.Test(t, func(t *testing.T) {
		c := NewElasticCache(store, clock.System{}, base, 1<<20)
		defer c.Close()

		// size takes the lock, because a timer trims the cache.
		size := func() (parts int, bytes int64) {
			c.mu.Lock()
			defer c.mu.Unlock()
			return len(c.parts), c.bytes
		}
		// download returns the size of the cache after it has fetched a chunk.
		download := func(r request) int64 {
			_, err := c.try(r)
			if pending := new(Pending); err != nil && !errors.As(err, &pending) {
				t.Fatal(err)
			}
			synctest.Wait()
			if _, err := c.try(r); err != nil {
				t.Fatal(err)
			}
			_, bytes := size()
			return bytes
		}

		for i := range int64(chunks) {
			if bytes := download(chunk(i)); bytes > base {
				t.Fatalf("one reader that finishes each chunk has filled %d bytes", bytes)
			}
			c.passed(chunk(i))
		}

		for i := range int64(chunks) {
			download(chunk(i))
		}
		if parts, _ := size(); parts != chunks {
			t.Errorf("only %d of %d readers still have their chunk", parts, chunks)
		}

		time.Sleep(2 * unreadTime)
		synctest.Wait()
		if _, bytes := size(); bytes > base {
			t.Errorf("%d bytes stay after the readers have left", bytes)
		}
	})
}
