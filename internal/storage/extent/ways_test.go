package extent

import (
	"bytes"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// On the real file system, the ways alternate while a reader brings the last pages into the cache.
func TestEveryWayLeavesTheSameBytes(t *testing.T) {
	pool := NewPool(Config{FS: vfs.OS{}, Dir: t.TempDir(), Clock: clock.System{}, Number: func() uint32 { return 1 }, TidyAfter: func(time.Duration) {}})
	f, err := pool.Take()
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close([]*File{f})
	source := rand.NewChaCha8([32]byte{})
	want, rng := make([]byte, 8<<20+7), rand.New(source)
	_, _ = source.Read(want)
	var written atomic.Int64
	var over atomic.Bool
	var reader sync.WaitGroup
	defer reader.Wait()
	defer over.Store(true)
	reader.Go(func() {
		for got := make([]byte, 9000); !over.Load(); {
			to := written.Load()
			from := max(to-int64(len(got)), 0)
			if n, err := f.ReadAt(got[:to-from], from); err != nil || !bytes.Equal(got[:n], want[from:to]) {
				t.Errorf("other bytes before %d: %v", to, err)
				return
			}
		}
	})
	for rest, way, size := want, Direct, 5<<20; len(rest) > 0; way, size = min(WriteMode(rng.IntN(5)), Direct), 1+rng.IntN(1<<rng.IntN(19)) {
		size = min(size, len(rest))
		at := Location{f, f.Stage(rest[:size/3])}
		f.Stage(rest[size/3 : size])
		if n, err := f.Write(way); err != nil || n != int64(size) || at.Cached() == (way == Direct) {
			t.Fatalf("way %d wrote %d of %d bytes, cached %v: %v", way, n, size, at.Cached(), err)
		}
		rest = rest[size:]
		written.Store(f.Size())
	}
	if err := f.End(); err != nil {
		t.Fatal(err)
	}
	if err := f.Unsynced().SyncData(); err != nil {
		t.Fatal(err)
	}
	vfs.DropCache(f.Unsynced(), 0, f.Size())
	if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the file has %d other bytes, want %d: %v", len(got), len(want), err)
	}
}
