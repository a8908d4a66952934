package partition

import (
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// A busy partition's records are written to disk only once: the write-ahead log writes them to an
// extent, a file that becomes a segment when the records are committed (package extent). The
// partition decides where an extent ends, by the rules for segments.

var _ wal.Placer = (*Partition)(nil)

// Times implements wal.Placer.
func (p *Partition) Times(data []byte) extent.Times { return segment.TimesOf(data) }

// Place implements wal.Placer. It decides whether a Raft entry's data may be appended to an extent that has size
// bytes, or may begin an extent if size is 0. Commands are never stored in extents. The result ThisFileUnread lets
// the data bypass the page cache, because this replica is a follower that neither clients nor compaction read.
func (p *Partition) Place(data []byte, times extent.Times, size int64) wal.Placement {
	if state.IsCommand(data) {
		return wal.NotKept
	}
	cfg := p.manager.topicConfig(p.topic).Segment
	now := p.manager.cfg.Clock.Now()
	if size == 0 {
		if !times.Valid || cfg.SegmentBytes < p.manager.cfg.Limits.ExtentSegment {
			return wal.AnotherFile
		}
		p.filling = segment.BeginFilling(times, now)
	}
	if !p.filling.Takes(times, size+int64(len(data)), cfg, now) {
		return wal.AnotherFile
	}
	if p.upkeep.unread() {
		return wal.ThisFileUnread
	}
	return wal.ThisFile
}
