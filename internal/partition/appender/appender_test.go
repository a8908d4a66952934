package appender

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openStore returns a store with an empty log in memory.
func openStore(t *testing.T) *store.Store {
	fs := vfs.NewMem(1)
	env := segment.Env{
		Files: segment.NewFiles(fs, 16), Clock: clock.NewSim(time.UnixMilli(1)), Logger: slog.New(slog.DiscardHandler),
		NewID: func() uint64 { return 1 }, Changed: func() {},
	}
	files := store.New(store.Config{FS: fs, Env: env, Dir: "/t/0.1"})

	g, err := files.OpenLog(files.Empty(0, 0), segment.Config{})
	must(t, err)
	files.Use(g)
	t.Cleanup(func() { files.Close(func() {}) })
	return files
}

func newAppender(t *testing.T) *Appender {
	return New(Config{
		Store:    openStore(t),
		Segments: func() segment.Config { return segment.Config{} },
		Placed:   func(uint64) extent.Location { return extent.Location{} },
	})
}

// batchAt returns a batch with one record.
func batchAt(t *testing.T, offset int64, value string) []byte {
	b, err := record.NewBuilder().Add(1, nil, []byte(value)).Build()
	must(t, err)
	record.SetOffset(b, offset, 1)
	return b
}

func entry(batches ...[]byte) *raftpb.Entry {
	return &raftpb.Entry{Index: new(uint64(1)), Data: slices.Concat(batches...)}
}

func TestAppendToALogWithOneBatch(t *testing.T) {
	first := batchAt(t, 0, "a")
	second := batchAt(t, 1, "b")
	third := batchAt(t, 2, "c")
	corrupt := slices.Clone(third)
	corrupt[len(corrupt)-2]++

	cases := []struct {
		name               string
		entry              *raftpb.Entry
		applied            int64
		written, described int // batches
		err                error
	}{
		{"the next batch", entry(second), 1, 1, 1, nil},
		{"two batches", entry(second, third), 1, 2, 2, nil},
		{"the stored batch", entry(first), 0, 0, 1, nil},
		{"the stored batch and the next", entry(first, second), 0, 1, 2, nil},
		{"another batch than the stored one", entry(batchAt(t, 0, "x")), 0, 0, 0, store.ErrDamaged},
		{"a gap", entry(third), 1, 0, 0, store.ErrDamaged},
		{"a corrupt batch after an intact one", entry(second, corrupt), 1, 0, 0, store.ErrDamaged},
	}

	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			a := newAppender(t)
			_, err := a.Append(entry(first), Expected{})
			must(t, err)

			bytes, err := a.Append(c.entry, Expected{Offset: c.applied})
			if !errors.Is(err, c.err) || bytes != c.written*len(first) {
				t.Fatalf("%d bytes and %v, want %d batches and %v", bytes, err, c.written, c.err)
			}
			if got := len(a.Batches().Headers); err == nil && got != c.described {
				t.Errorf("%d batches are described, want %d", got, c.described)
			}

			must(t, a.cfg.Store.With(func(l *segment.Log) error {
				if end := l.State().End; end != int64(1+c.written) {
					t.Errorf("the log ends at %d", end)
				}
				return nil
			}))
		})
	}
}

func TestARepeatedImportIsStoredOnce(t *testing.T) {
	a := newAppender(t)
	data := slices.Concat(batchAt(t, 10, "a"), batchAt(t, 15, "b"))
	for range 2 {
		must(t, a.Import(data, 10, 16))
	}

	stored, err := a.Stored(0, 16)
	must(t, err)
	if len(stored.Headers) != 2 || !slices.Equal(stored.Headers, a.Batches().Headers) {
		t.Errorf("stored %+v, imported %+v", stored, a.Batches())
	}
}
