package wal

import (
	"hash/crc32"

	"github.com/chronik-go/chronik/internal/storage/extent"
)

// A node has many callers of Append, but one writer. So Append reads the entries' data, which are still in the
// processor's cache then, and the writer only hands them to the kernel. The writer reads them itself if their group has
// begun or ended an extent meanwhile, or is carried forward.

// smallWrite is the size in bytes up to which Append does not look whether a write's group has an extent.
const smallWrite = 4 << 10

// digest is what the writer needs to know of an entry's data.
type digest struct {
	checksum uint32
	times    extent.Times // set only with item.forExtent
}

// digest reads the entries of an item that is not queued yet. They have the given size. No lock may be held.
func (l *Log) digest(it *item, bytes int64) {
	if len(it.entries) == 0 {
		return
	}

	var placer Placer
	if bytes > smallWrite {
		placer = l.extentPlacer(it.groupID)
	}
	it.forExtent = placer != nil
	it.digests = make([]digest, len(it.entries))

	for i := range it.entries {
		data := it.entries[i].Data
		if it.forExtent {
			it.digests[i] = digest{checksum: l.opt.Checksum(data), times: placer.Times(data)}
		} else {
			it.digests[i].checksum = crc32.Checksum(data, castagnoli)
		}
	}
}

// extentPlacer returns a group's Placer if the group is writing an extent, and otherwise nil.
func (l *Log) extentPlacer(group uint64) Placer {
	g := l.Group(group)
	if g == nil {
		return nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if g.extent == nil {
		return nil
	}
	return g.placer
}

// times returns the timestamps in the data of the item's i-th entry.
func (it *item) times(i int, placer Placer) extent.Times {
	if it.forExtent {
		return it.digests[i].times
	}
	return placer.Times(it.entries[i].Data)
}

// blockChecksum returns the checksum of the item's i-th entry for a block, where it must come from all bytes (see
// Options.Checksum).
func (it *item) blockChecksum(i int) uint32 {
	if it.digests == nil || it.forExtent {
		return crc32.Checksum(it.entries[i].Data, castagnoli)
	}
	return it.digests[i].checksum
}
