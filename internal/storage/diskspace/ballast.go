package diskspace

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// ballast is a file that only takes up space. Another program may fill the disk between two checks
// of a Guard, and committed entries must be written all the same (rule 11 of
// docs/internals/raft.md: no entry is ever skipped). The file is deleted for them then. Writes are
// refused until there is space for the file again.
type ballast struct {
	fs    vfs.FS
	clk   clock.Clock
	name  string
	bytes int64
	log   *slog.Logger

	mu     sync.Mutex
	exists bool // the file takes its full size on the disk
}

const (
	ballastName    = "reserve"
	defaultBallast = 64 << 20
	ballastChunk   = 1 << 20
)

func newBallast(fsys vfs.FS, clk clock.Clock, dir string, bytes int64, log *slog.Logger) *ballast {
	b := &ballast{fs: fsys, clk: clk, name: filepath.Join(dir, ballastName), bytes: bytes, log: log}
	b.exists = held(fsys, b.name) >= bytes
	return b
}

// held returns how many bytes the ballast reserves. A copy of a data directory may have holes in
// place of the file's blocks.
func held(fsys vfs.FS, name string) int64 {
	info, err := fsys.Stat(name)
	if err != nil {
		return 0
	}
	return min(info.Size, info.Allocated)
}

// FreeBallastIfLow deletes the ballast of a node that is about to start, if the disk has less free
// space than the ballast takes. A start writes a new file of the write-ahead log, so without this a
// node that has stopped on a full disk could not start again.
func FreeBallastIfLow(fsys vfs.FS, dir string, log *slog.Logger) {
	if free, err := fsys.FreeSpace(dir); err == nil && free < uint64(held(fsys, filepath.Join(dir, ballastName))) {
		UseBallast(fsys, dir, log)
	}
}

// UseBallast deletes the ballast of a node whose start lacks space, and says whether there was one.
func UseBallast(fsys vfs.FS, dir string, log *slog.Logger) bool {
	name := filepath.Join(dir, ballastName)
	if held(fsys, name) == 0 {
		return false
	}
	if err := fsys.Remove(name); err != nil {
		log.Error("the disk is full, and the reserve file can't be deleted", "file", name, "error", err)
		return false
	}
	log.Warn("the disk is full: deleted the reserve file so that the node can start", "dir", dir)
	return true
}

// release deletes the file and says whether there was one.
func (b *ballast) release() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.exists {
		return false
	}
	b.exists = false
	if err := b.fs.Remove(b.name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.log.Error("the disk is full, and the reserve file can't be deleted", "file", b.name, "error", err)
		return false
	}
	b.log.Error("the disk is full: deleted the reserve file to write records that are already committed")
	return true
}

// refill creates the ballast file if it is missing, provided that free is at least reserve plus twice the file's size.
func (b *ballast) refill(ctx context.Context, free, reserve uint64) {
	b.mu.Lock()
	exists := b.exists
	b.mu.Unlock()
	if exists || free < reserve+2*uint64(b.bytes) {
		return
	}
	if err := b.write(ctx); err != nil {
		b.log.Warn("cannot create the reserve file", "file", b.name, "error", errors.Join(err, b.fs.Remove(b.name)))
		return
	}
	b.mu.Lock()
	b.exists = ctx.Err() == nil
	b.mu.Unlock()
}

// write allocates the file, which then reads as zeros and adds nothing to a compressed copy. If the file system does
// not reserve space that way, write fills the file slowly, so that other writes are not delayed.
func (b *ballast) write(ctx context.Context) (err error) {
	f, err := b.fs.Create(b.name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if a, ok := f.(vfs.Allocator); ok && a.Allocate(b.bytes) == nil && held(b.fs, b.name) >= b.bytes {
		return f.Sync()
	}
	// Zeros would take no space on a file system that compresses, nor in a copy that has holes in
	// their place.
	noise := make([]byte, min(ballastChunk, b.bytes))
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // never fails
	for off := int64(0); off < b.bytes; off += ballastChunk {
		if _, err := f.WriteAt(noise, off); err != nil {
			return err
		}
		if err := f.StartWriteback(off, ballastChunk); err != nil {
			return err
		}
		if clock.Sleep(ctx, b.clk, 20*time.Millisecond) != nil {
			return nil // half a file is written again at the next start
		}
	}
	return f.Sync() // reserves the blocks even on a file system that allocates them late
}
