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
	Logger     *slog.Logger
	Clock      clock.Clock
	Partitions int
	Bytes      int64 // an estimate of what the migration reads

	mu             sync.Mutex
	partitionsDone int
	bytesDone      int64
	reportedAt     time.Time
}

// Advance notes that bytes were read, and that a number of partitions were finished. It logs at the first call, for the
// last partition, and at intervals between them.
func (p *Progress) Advance(partitions int, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.partitionsDone >= p.Partitions {
		return
	}

	p.partitionsDone += partitions
	p.bytesDone = min(p.bytesDone+bytes, p.Bytes)

	message := "migrating the partitions of an earlier release; each opens when its records have been read once"
	if p.partitionsDone == p.Partitions {
		message = "migrated the partitions of an earlier release"
		p.bytesDone = p.Bytes
	} else if p.Clock.Now().Sub(p.reportedAt) < reportInterval {
		return
	}

	p.reportedAt = p.Clock.Now()
	p.Logger.Info(message, "partitions_done", p.partitionsDone, "partitions", p.Partitions,
		"bytes_done", p.bytesDone, "bytes", p.Bytes)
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
