// Package diskspace rejects writes while a node's disk is nearly full, so that data that was
// already accepted can still be written: committed entries must be applied, and the write-ahead log
// must keep running (rule 11 of docs/internals/raft.md). Reads continue, and writes resume once
// there is space again. Meanwhile the internal topics of consumer groups and transactions may use
// most of the reserve, so that clients can consume, commit offsets, and end open transactions.
//
// The reserve is the free space below which client writes are rejected. The ballast is a file that occupies further
// space, and is deleted if the disk fills up anyway. Log messages call it the reserve file.
package diskspace

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
)

const (
	// Reserve is how many bytes a node keeps free: it refuses clients' writes while there are less.
	// It has space for the uncommitted entries of many Raft groups, their segments, and two files
	// of the write-ahead log.
	Reserve = config.DiskReserve
	// checkInterval is the time between two checks of the free space.
	checkInterval = time.Second
	// ownShare limits writes to internal topics: they are rejected once less than 1/ownShare of the reserve is free.
	ownShare = 8
	// reminderInterval is the time after which the log says again that writes are refused.
	reminderInterval = 5 * time.Minute
)

// Config configures a Guard.
type Config struct {
	FS     vfs.FS
	Dir    string // the data directory
	Topics string // the directory of the partitions, which may be a disk of its own
	Clock  clock.Clock
	Logger *slog.Logger
	// Reserve is how many bytes are kept free, and Ballast the size of the file that reserves
	// additional space. 0 takes the defaults.
	Reserve, Ballast int64
	// LogError returns why the write-ahead log has no space, nil if it has.
	LogError func() error
	// Buffered returns how many accepted bytes are still to be written. Their space is not free. It may be nil.
	Buffered func() int64
	// OnFull is called when the disk becomes full, and when it has space again. It must not block.
	OnFull func(full bool)
}

// Guard says whether a node's disk accepts writes. It is safe for concurrent use.
type Guard struct {
	cfg     Config
	reserve uint64
	ballast *ballast
	err     atomic.Pointer[error] // why clients' writes are refused; nil: they are not
	ownErr  atomic.Pointer[error] // the same for internal topics
	logged  time.Time             // when the log said last that writes are refused
}

// New makes a Guard and checks the disk once.
func New(cfg Config) *Guard {
	g := &Guard{cfg: cfg, reserve: uint64(cmp.Or(cfg.Reserve, Reserve))}
	g.ballast = newBallast(cfg.FS, cfg.Clock, cfg.Dir, cmp.Or(cfg.Ballast, defaultBallast), cfg.Logger)
	g.check()
	return g
}

// Writable returns why client writes are currently rejected, or nil if they are accepted.
func (g *Guard) Writable() error { return g.Takes(false) }

// Takes returns why writes are rejected, or nil if they are accepted. If internal is set, it checks
// writes to internal topics, which may use most of the reserve. Otherwise it checks client writes.
func (g *Guard) Takes(internal bool) error {
	e := g.err.Load()
	if internal {
		e = g.ownErr.Load()
	}
	if e != nil {
		return *e
	}
	return nil
}

// CheckCapacity returns an error that matches syscall.ENOSPC if writing this many bytes would use
// up the reserve. Background copies and fetches call it. Compaction sets canWait, which leaves a
// quarter more free: otherwise the next writes of clients would be refused.
func (g *Guard) CheckCapacity(bytes int64, canWait bool) error {
	keep := g.reserve
	if canWait {
		keep += keep / 4
	}
	_, free, err := g.free()
	if err != nil || free >= keep+uint64(bytes) { // if the free space is unknown, let the write try
		return nil
	}
	return fmt.Errorf("%w: %d MiB are free, %d more are needed, and %d are kept in reserve", syscall.ENOSPC, free>>20, bytes>>20+1, keep>>20)
}

// ReleaseBallast frees the space that the ballast reserves, and says whether there was any. It is
// for committed entries that find the disk full.
func (g *Guard) ReleaseBallast() bool { return g.ballast.release() }

// Watch checks the disk until ctx ends, and calls writable after each check that finds enough
// space.
func (g *Guard) Watch(ctx context.Context, writable func()) {
	for clock.Sleep(ctx, g.cfg.Clock, checkInterval) == nil {
		g.ballast.refill(ctx, g.check(), g.reserve)
		if g.Writable() == nil {
			writable()
		}
	}
}

// check decides which writes are accepted, and returns the free space, 0 if it is unknown.
func (g *Guard) check() (free uint64) {
	free, refusal, own := g.look()
	refusedBefore := g.Takes(false) != nil
	ownBefore := g.Takes(true) != nil
	log := g.cfg.Logger
	now := g.cfg.Clock.Now()
	switch {
	case refusal != nil && !refusedBefore:
		log.Error("refusing writes, and transferring leadership to nodes with free disk space", "error", refusal)
		g.logged = now
	case refusal != nil && now.Sub(g.logged) >= reminderInterval:
		log.Error("still refusing writes", "error", refusal)
		g.logged = now
	case refusal == nil && refusedBefore:
		log.Info("taking writes again", "free_mib", free>>20)
	}
	if own != nil && !ownBefore {
		log.Error("the disk reserve is nearly exhausted: consumer groups and transactions are blocked", "error", own)
	}
	store(&g.err, refusal)
	store(&g.ownErr, own)
	if full := refusal != nil; full != refusedBefore {
		g.cfg.OnFull(full)
	}
	return free
}

// look returns the free space, and why client writes (refusal) and writes to internal topics (own)
// are rejected. A nil error means that they are accepted.
func (g *Guard) look() (free uint64, refusal, own error) {
	cfg := &g.cfg
	if err := cfg.LogError(); err != nil {
		refusal = fmt.Errorf("the disk of %s is full: %w", cfg.Dir, err)
		own = refusal
	}
	dir, free, err := g.free()
	switch {
	case err != nil:
		cfg.Logger.Warn("free space of the data directory unknown", "error", err)
	case free < g.reserve:
		refusal = fmt.Errorf("the disk of %s is full: %d MiB are free, and %d are kept in reserve; lower the retention of topics, or enlarge the disk",
			dir, free>>20, g.reserve>>20)
		if free < g.reserve/ownShare {
			own = refusal
		}
	}
	return free, refusal, own
}

// free is Fuller, less the space that buffered records will take.
func (g *Guard) free() (dir string, free uint64, err error) {
	dir, free, err = Fuller(g.cfg.FS, g.cfg.Dir, g.cfg.Topics)
	if g.cfg.Buffered != nil {
		free -= min(free, uint64(g.cfg.Buffered()))
	}
	return dir, free, err
}

// Fuller returns whichever of the directories data and topics has less free disk space, and that
// space in bytes. topics need not exist yet.
func Fuller(fsys vfs.FS, data, topics string) (dir string, free uint64, err error) {
	free, err = fsys.FreeSpace(data)
	if other, err := fsys.FreeSpace(topics); err == nil && other < free {
		return topics, other, nil
	}
	return data, free, err
}

func store(to *atomic.Pointer[error], err error) {
	if err == nil {
		to.Store(nil)
		return
	}
	to.Store(&err)
}
