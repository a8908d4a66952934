package wal

import (
	"slices"
	"time"
)

// Each piece that goes to an extent costs an operation of the disk, however small it is. If IOPS are short, a bulk load's
// small pieces would use them up, while the large ones queue behind them. So a small piece waits until it has grown,
// even if the disk is idle meanwhile. It waits no longer than one round over its topic's extents takes. A topic with few
// partitions is therefore hardly delayed.

const (
	// A piece waits until it has ExtentBytes/grownPiece, by default 128 KiB.
	grownPiece = 32
	// IOPS are short if a group commit takes slowExtent for each of its extents. Only commits with manyWrites extents count.
	slowExtent = time.Millisecond
	// longestGrowth bounds the wait of a piece.
	longestGrowth = 180 * time.Millisecond
)

// extentTimes has the time for each extent in the last two group commits that wrote to many. One slow commit says
// nothing about the disk.
type extentTimes [2]time.Duration

// add takes the duration of a group commit that has written to some extents.
func (e *extentTimes) add(took time.Duration, extents int) {
	if extents >= manyWrites {
		*e = extentTimes{took / time.Duration(extents), e[0]}
	}
}

// growth says which pieces wait. With the zero value none does.
type growth struct {
	now        time.Time
	bytes      int64         // the size from which a piece is written
	extentTime time.Duration // what the disk needs for each piece
}

// growth returns the rule for the next group commit. mu must be held.
func (l *Log) growth(now time.Time) growth {
	extentTime := slices.Min(l.wr.pace.extentTimes[:])
	writerPauses := l.started && !l.closed // Other callers of Step repeat it until the queue is empty.
	if extentTime < slowExtent || !writerPauses {
		return growth{}
	}
	return growth{now: now, bytes: l.opt.ExtentBytes / grownPiece, extentTime: extentTime}
}

// removeGrowing takes the groups whose pieces wait out of a topic's queue.
func (r growth) removeGrowing(f *flowQueue) {
	longest := min(r.extentTime*time.Duration(f.extents), longestGrowth)

	f.groups = slices.DeleteFunc(f.groups, func(g *groupQueue) bool {
		first := slices.IndexFunc(g.items, (*item).usesExtent)
		if first < 0 {
			return false
		}

		small := bytesOf(g.items) < r.bytes
		return small && r.now.Sub(g.items[first].queuedAt) < longest
	})
}
