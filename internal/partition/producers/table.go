package producers

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/storage/record"
)

const (
	// DefaultMaxActive is the default of Table.MaxActive.
	DefaultMaxActive = 8192
	// archivedAtOnce bounds how many producers are moved to the archive while the partition is
	// locked.
	archivedAtOnce = 256
	// ActiveBytes is about how much memory an active producer takes.
	ActiveBytes = 224
)

// Table holds all of a partition's producers that have not expired. Replicas that have
// applied the same entries know the same producers, but may keep different ones in the archive.
// It is not safe for concurrent use, not even for reading.
type Table struct {
	// MaxActive is the number of active producers above which some are moved to the archive.
	MaxActive int

	byID        map[int64]*node // the active producers
	mapCapacity int             // for how many of them byID has memory
	root        node            // heads a circular list of them, by last batch: root.next is the least recent
	// quiet is the archive. It holds the other producers, whose last batches are older than those
	// of all active ones. It may also hold outdated states of active producers
	// (node.archived). outdated is their number.
	quiet    archive
	outdated int
	expired  uint64   // producers whose last batch is at or below this raft index have expired, though quiet may still hold them
	swept    uint64   // quiet holds no producers at or below this raft index any more
	sweepAt  int      // the page with which Sweep continues
	sweepTo  uint64   // expired as it was when Sweep began
	found    Producer // the last result of quiet.find

	openTransactions
	forgotten int64 // producers that have expired since the last TakeForgotten
}

// node is an active producer.
type node struct {
	Producer
	archived   bool // the archive holds an outdated state of it
	prev, next *node
}

// NewTable returns a table without producers.
func NewTable() *Table {
	t := &Table{byID: make(map[int64]*node), MaxActive: DefaultMaxActive}
	t.root.prev, t.root.next = &t.root, &t.root
	return t
}

// Cleared returns a table without the producers of t and their open transactions. It still knows
// that the log has had transactions, and where the last one was aborted.
func (t *Table) Cleared() *Table {
	cleared := NewTable()
	cleared.MaxActive = t.MaxActive
	cleared.used = t.used
	cleared.lastAbort = t.lastAbort
	return cleared
}

// Len returns the number of producers known. Those that have expired count until Sweep has removed
// them.
func (t *Table) Len() int { return len(t.byID) + t.quiet.n - t.outdated }

// Bytes returns about how much memory the table takes, with the copy of the archive that the log
// keeps in the latest checkpoint.
func (t *Table) Bytes() int64 {
	return int64(len(t.byID)*ActiveBytes + 2*t.quiet.size + len(t.quiet.pages)*pageOverhead)
}

// ArchiveBytes returns the size of the archive. It is 0 if the archive holds no producer.
func (t *Table) ArchiveBytes() int { return t.quiet.size }

// Get returns the producer or nil. The pointer is valid until the next call of any method.
func (t *Table) Get(id int64) *Producer {
	if n := t.byID[id]; n != nil {
		return &n.Producer
	}
	if t.quiet.find(id, &t.found) && t.found.lastIndex > t.expired {
		return &t.found
	}
	return nil
}

// Each calls fn for every producer known, in no particular order. The pointer is valid until fn
// returns.
func (t *Table) Each(fn func(q *Producer)) {
	for i := range t.quiet.pages {
		t.quiet.pages[i].producers(func(q *Producer) bool {
			if q.lastIndex > t.expired && t.byID[q.id] == nil {
				fn(q)
			}
			return true
		})
	}
	for n := t.root.next; n != &t.root; n = n.next {
		fn(&n.Producer)
	}
}

// newest returns the n producers with the most recent last batches, oldest first.
func (t *Table) newest(n int) []Producer {
	byAge := func(a, b Producer) int {
		return cmp.Or(cmp.Compare(a.lastIndex, b.lastIndex), cmp.Compare(a.lastBase(), b.lastBase()))
	}
	var out []Producer
	cut := func() {
		slices.SortFunc(out, byAge)
		out = slices.Delete(out, 0, max(0, len(out)-n))
	}
	t.Each(func(q *Producer) {
		out = append(out, *q)
		if len(out) >= 2*n+DefaultMaxActive {
			cut()
		}
	})
	cut()
	return out
}

// Observe notes a batch of the applied entry with a raft index. It checks nothing, since the leader
// has done that.
func (t *Table) Observe(h *record.Header, index uint64) {
	n := t.touch(h.ProducerID, h.ProducerEpoch, index)
	if begins := n.Write(h); begins {
		t.began(n.id, h.BaseOffset)
	}
	t.trim(index)
}

// trim moves producers to the archive if there are too many active ones.
func (t *Table) trim(index uint64) {
	if len(t.byID) > t.MaxActive {
		t.Archive(index)
	}
}

// touch returns the active producer with an id, which it adds if it is not known. index is that of
// the entry that is applied.
func (t *Table) touch(id int64, epoch int16, index uint64) *node {
	n := t.byID[id]
	if n == nil {
		n = &node{Producer: Producer{id: id, epoch: epoch}}
		n.archived = t.quiet.find(id, &t.found)
		if n.archived {
			t.outdated++
			if t.found.lastIndex > t.expired {
				n.Producer = t.found
			} else {
				t.forgotten++
			}
		}
		t.byID[id] = n
		t.mapCapacity = max(t.mapCapacity, len(t.byID))
	} else {
		n.unlink()
	}
	n.lastIndex = index
	t.pushBack(n)
	return n
}

// ShouldArchive reports whether more than keep producers are active, and the last batch of the
// least recent one is at or below a raft index.
func (t *Table) ShouldArchive(index uint64, keep int) bool {
	return len(t.byID) > keep && t.root.next.lastIndex <= index
}

// Archive moves a limited number of active producers to the archive, the least recent first, and returns how many. It
// moves only producers whose last batch is at or below a raft index and that have no open transaction.
func (t *Table) Archive(index uint64) int {
	most := min(archivedAtOnce, len(t.byID)/2+1)
	qs := make([]Producer, 0, most)
	for n := t.root.next; n != &t.root && n.lastIndex <= index && len(qs) < most; {
		next := n.next
		if !n.txn.open {
			qs = append(qs, n.Producer)
			t.drop(n)
		}
		n = next
	}
	slices.SortFunc(qs, func(a, b Producer) int { return cmp.Compare(a.id, b.id) })
	t.quiet.put(qs)
	t.shrink()
	return len(qs)
}

// shrink gives memory back once few of the active producers are left. A map keeps the memory of its
// largest size.
func (t *Table) shrink() {
	if t.mapCapacity < 64 || len(t.byID) > t.mapCapacity/4 {
		return
	}
	t.mapCapacity = len(t.byID)
	few := make(map[int64]*node, t.mapCapacity)
	maps.Copy(few, t.byID)
	t.byID = few
}

// Expire forgets the producers whose last batch is at or below a raft index, but none with an open
// transaction. Those in the archive are not found from now on; Sweep removes and counts them later.
func (t *Table) Expire(index uint64) {
	t.expired = max(t.expired, index)
	for n := t.root.next; n != &t.root && n.lastIndex <= index; {
		next := n.next
		if !n.txn.open {
			if !n.archived {
				t.forgotten++
			}
			t.drop(n)
		}
		n = next
	}
	t.shrink()
}

// ExpiredIndex returns the highest raft index that Expire was called with.
func (t *Table) ExpiredIndex() uint64 { return t.expired }

// TakeForgotten returns how many expired producers have been removed since its last call.
func (t *Table) TakeForgotten() int64 {
	n := t.forgotten
	t.forgotten = 0
	return n
}

// Sweep removes expired producers from some pages of the archive, and says whether there are none
// left.
func (t *Table) Sweep(pages int) (done bool) {
	if t.swept == t.expired {
		return true
	}
	if t.sweepAt == 0 {
		t.sweepTo = t.expired
	}
	var end bool
	t.sweepAt, end = t.quiet.sweep(t.sweepAt, pages, func(g *page) bool { return g.oldest <= t.expired }, func(q *Producer) bool {
		if q.lastIndex > t.expired {
			return false
		}
		if n := t.byID[q.id]; n != nil {
			n.archived = false
			t.outdated--
		} else {
			t.forgotten++
		}
		return true
	})
	if end {
		t.swept, t.sweepAt = t.sweepTo, 0
	}
	return t.swept == t.expired
}

// OldestIndex returns the lowest raft index of the last batch of a producer that may expire, 0 if there
// is none.
func (t *Table) OldestIndex() uint64 {
	least := uint64(0)
	for i := range t.quiet.pages {
		g := &t.quiet.pages[i]
		if g.newest > t.expired && (least == 0 || g.oldest < least) {
			least = max(g.oldest, t.expired+1)
		}
	}
	if least == 0 {
		n := t.root.next
		for n != &t.root && n.txn.open {
			n = n.next
		}
		return n.lastIndex // that of root is 0
	}
	return least
}

// DropUnlessInTransaction removes an active producer at once, unless it has an open transaction.
func (t *Table) DropUnlessInTransaction(id int64) {
	if n := t.byID[id]; n != nil && !n.txn.open {
		t.drop(n)
	}
}

func (t *Table) drop(n *node) {
	if n.archived {
		t.outdated--
	}
	n.unlink()
	delete(t.byID, n.id)
}

func (t *Table) pushBack(n *node) {
	n.prev, n.next = t.root.prev, &t.root
	n.prev.next, t.root.prev = n, n
}

func (n *node) unlink() {
	n.prev.next, n.next.prev = n.next, n.prev
	n.prev, n.next = nil, nil
}
