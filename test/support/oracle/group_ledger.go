package oracle

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// groupLedger is the known state of a group. It is safe for concurrent use.
type groupLedger struct {
	mu       sync.Mutex
	seen     map[TP][]ID  // by offset; absent if it was not consumed
	count    map[TP]int64 // records that were consumed, each counted once
	floor    map[TP]int64 // the highest offset of an acknowledged commit, or that was fetched
	repeated int
	looks    int
	bad      Violations
	changed  chan struct{}
}

// absent stands for a record that the group has not consumed.
var absent = ID{Writer: -2}

func newGroupLedger() *groupLedger {
	return &groupLedger{seen: map[TP][]ID{}, count: map[TP]int64{}, floor: map[TP]int64{}, changed: make(chan struct{})}
}

func (b *groupLedger) violation(tp TP, format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.violate(tp, format, args...)
}

func (b *groupLedger) violate(tp TP, format string, args ...any) {
	if len(b.bad) < maxReported {
		b.bad = append(b.bad, fmt.Sprintf("%v: the group: ", tp)+fmt.Sprintf(format, args...))
	}
}

// took checks a record that a member consumes. If the member has consumed records of the partition
// before, due is the next offset. Otherwise it is the offset that was committed when the partition
// was assigned to the member, and the lowest at which it may begin.
func (b *groupLedger) took(tp TP, offset int64, id ID, due int64, begun bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if begun && offset != due {
		b.violate(tp, "a member is given offset %d where %d is due", offset, due)
	}
	if !begun && offset < due {
		b.violate(tp, "a member begins at %d, although %d was committed before the partition was assigned to it", offset, due)
	}
	for int64(len(b.seen[tp])) <= offset {
		b.seen[tp] = append(b.seen[tp], absent)
	}
	switch was := b.seen[tp][offset]; was {
	case absent:
		b.seen[tp][offset] = id
		b.count[tp]++
	case id:
		b.repeated++
	default:
		b.violate(tp, "%v at %d, where %v was", id, offset, was)
	}
	b.tell()
}

// tell wakes the goroutines that wait for a change. The caller holds the lock.
func (b *groupLedger) tell() {
	close(b.changed)
	b.changed = make(chan struct{})
}

// committed adds an acknowledged commit.
func (b *groupLedger) committed(tp TP, offset int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.floor[tp] = max(b.floor[tp], offset)
	b.tell()
}

// told checks fetched offsets. before has the offsets that were known to be committed when the
// request was sent.
func (b *groupLedger) told(before, now map[TP]int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.looks++
	for tp, floor := range before {
		if at, ok := now[tp]; !ok || at < floor {
			b.violate(tp, "%d is committed, and the cluster says %d (known: %v)", floor, at, ok)
		}
	}
	for tp, at := range now {
		b.floor[tp] = max(b.floor[tp], at)
	}
}

// floors returns the offsets that are known to be committed.
func (b *groupLedger) floors() map[TP]int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.floor)
}

func (b *groupLedger) counts() map[TP]int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.count)
}

func (b *groupLedger) totals() GroupTotals {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := GroupTotals{Repeated: b.repeated, Looks: b.looks}
	for _, n := range b.count {
		t.Consumed += int(n)
	}
	return t
}

// missing lists the partitions with offsets that the group has not consumed, with their number and
// the first of them.
func (b *groupLedger) missing(ends map[TP]int64) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []string
	for tp, end := range ends {
		if b.count[tp] >= end {
			continue // the group can't have consumed anything above the end
		}
		first := int64(slices.Index(b.seen[tp], absent))
		if first < 0 {
			first = int64(len(b.seen[tp]))
		}
		out = append(out, fmt.Sprintf("%v: %d of %d, the first at %d", tp, end-b.count[tp], end, first))
	}
	slices.Sort(out)
	return out
}

// uncommitted lists the partitions whose committed offset is below the given one.
func (b *groupLedger) uncommitted(ends map[TP]int64) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []string
	for tp, end := range ends {
		if b.floor[tp] < end {
			out = append(out, fmt.Sprintf("%v: %d of %d committed", tp, b.floor[tp], end))
		}
	}
	slices.Sort(out)
	return out
}

func (b *groupLedger) waitFor() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed
}

func (b *groupLedger) err() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bad.Err()
}
