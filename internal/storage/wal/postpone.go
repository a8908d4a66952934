package wal

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/probe"
)

var probePostponed = probe.New("a write was postponed to a later group commit")

// A group commit ends when its last extent is synced, and small writes would wait for all of them. So one commit
// writes to only a few extents, and the other busy groups wait for the next ones. Writes of different groups may thus
// overtake each other, but those of one group never do.

// longestPostponement is the age of the oldest write from which a commit takes all writes.
const longestPostponement = 200 * time.Millisecond

// extentsPerCommit returns how many extents a commit may write to. Their syncs run concurrently, so a disk with slow
// syncs needs more of them for the same throughput.
func (l *Log) extentsPerCommit() int {
	return l.opt.Limits.CommitExtents * (1 + int(l.SyncLatency()/(2*time.Millisecond)))
}

// postpone splits the queued items. The first most groups with an extent are written now, and so are all groups
// without one. now shares the array of items.
func postpone(items []*item, most int) (now, later []*item) {
	if len(items) <= most {
		return items, nil
	}
	postponed := map[uint64]bool{} // has the groups with an extent
	now = slices.DeleteFunc(items, func(it *item) bool {
		_, known := postponed[it.group]
		if !known && it.kind == KindEntry && len(it.entries) > 0 && it.g != nil && it.g.extent != nil {
			postponed[it.group] = len(postponed) >= most
		}
		if postponed[it.group] {
			later = append(later, it)
		}
		return postponed[it.group]
	})
	return now, later
}

// takeQueued removes the items of the next group commit from the queue. With all set it leaves none. mu must be held.
func (l *Log) takeQueued(all bool) []*item {
	items := l.queue
	l.queue, l.wr.items = l.wr.items, nil
	l.queued = 0
	if len(items) == 0 {
		return items
	}
	l.committingSince.Store(new(items[0].queuedAt))
	if all || l.opt.Clock.Now().Sub(items[0].queuedAt) >= longestPostponement {
		return items
	}
	items, later := postpone(items, l.extentsPerCommit())
	for _, it := range later {
		probePostponed.Reached()
		l.queue = append(l.queue, it)
		l.queued += it.bytes
	}
	return items
}
