package migrate

import (
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// reportInterval is the time between two lines about the progress.
const reportInterval = 5 * time.Second

// Progress logs how far the migration of a node's partitions has come. It is safe for concurrent use.
type Progress struct {
	logger     *slog.Logger
	clock      clock.Clock
	partitions int
	bytes      int64

	mu         sync.Mutex
	left       map[uint64]int64 // the bytes to read, for each unfinished partition
	bytesLeft  int64
	reportedAt time.Time
}

// NewProgress logs the beginning. It takes ownership of sizes, which has the bytes to read by each partition's id.
func NewProgress(logger *slog.Logger, c clock.Clock, sizes map[uint64]int64) *Progress {
	p := &Progress{logger: logger, clock: c, partitions: len(sizes), left: sizes}
	for _, size := range sizes {
		p.bytes += size
	}
	p.bytesLeft = p.bytes

	p.report("migrating the partitions of an earlier release; each opens when its records have been read once")
	return p
}

// Advance notes that bytes of a partition were read.
func (p *Progress) Advance(id uint64, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if bytes = min(bytes, p.left[id]); bytes > 0 {
		p.left[id] -= bytes
		p.bytesLeft -= bytes
	}
	p.reportIfDue()
}

// Finish notes that a partition is migrated.
func (p *Progress) Finish(id uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()

	bytes, counted := p.left[id]
	delete(p.left, id)
	p.bytesLeft -= bytes

	if counted && len(p.left) == 0 {
		p.report("migrated the partitions of an earlier release")
	} else {
		p.reportIfDue()
	}
}

func (p *Progress) reportIfDue() {
	if len(p.left) > 0 && p.clock.Now().Sub(p.reportedAt) >= reportInterval {
		p.report("still migrating the partitions of an earlier release")
	}
}

func (p *Progress) report(message string) {
	p.reportedAt = p.clock.Now()
	p.logger.Info(message, "partitions_done", p.partitions-len(p.left), "partitions", p.partitions,
		"bytes_done", p.bytes-p.bytesLeft, "bytes", p.bytes)
}

// LogBytes estimates how much the migration of a directory without a manifest reads.
func LogBytes(fsys vfs.FS, dir string) (bytes int64) {
	names, _ := fsys.List(dir)
	for _, name := range Logs(names) {
		info, _ := fsys.Stat(filepath.Join(dir, name))
		bytes += info.Size
	}
	return bytes
}

// UnindexedBytes returns how much the migration of a stored manifest reads.
func UnindexedBytes(m *manifest.Manifest) (bytes int64) {
	for _, row := range m.Rows {
		if row.Unindexed != nil {
			bytes += row.End.Pos
		}
	}
	return bytes
}
