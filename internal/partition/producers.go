package partition

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/record"
)

// keptBatches is how many batches of a producer are remembered. A client has no more in flight.
const keptBatches = 5

const (
	// activeProducers is the default of Limits.ActiveProducers.
	activeProducers = 8192
	// archivedAtOnce bounds how many producers are moved to the archive while the partition is
	// locked.
	archivedAtOnce = 256
	// activeBytes is about how much memory an active producer takes.
	activeBytes = 224
)

// seqBatch identifies a batch, so that a retry of it is recognized.
type seqBatch struct {
	first, last int32 // sequence numbers
	base        int64 // offset of the first record
	appendTime  int64 // LogAppendTime in ms, or -1
}

// producer is the state of one producer id. It holds no pointers, so that copies are independent.
type producer struct {
	id        int64
	epoch     int16
	n         uint8 // number of batches known, oldest first
	batches   [keptBatches]seqBatch
	lastIndex uint64 // raft index of its last batch, which is the same on all replicas
	lastTime  int64  // the largest timestamp in its last batch, in ms; -1 if an older version wrote the state
	txn       transactions
}

// sequenceAfter returns the sequence n after seq. Sequences wrap at 2^31.
func sequenceAfter(seq, n int32) int32 { return (seq + n) & 0x7fffffff }

// check returns the original of a batch that is a duplicate, nil if the batch is the next in order,
// or an error. p is nil for an unknown producer, for which earlyBatches decides.
//
// A producer without batches has got its epoch from the end of a transaction, and begins at 0. A
// batch of a transaction that has ended does not count as the original of a duplicate: some clients
// use the sequences of a failed batch again (kafkajs), and would lose the new records.
func (p *producer) check(epoch int16, first, last int32) (*seqBatch, error) {
	switch {
	case p == nil:
		return nil, nil
	case epoch < p.epoch:
		return nil, ErrInvalidProducerEpoch
	case epoch > p.epoch:
		if first != 0 {
			return nil, ErrOutOfOrderSequence
		}
		return nil, nil
	}
	for i := range p.batches[:p.n] {
		if b := &p.batches[i]; b.first == first && b.last == last && b.base >= p.txn.endedAt {
			return b, nil
		}
	}
	next := int32(0)
	if p.n > 0 {
		next = sequenceAfter(p.batches[p.n-1].last, 1)
	}
	if first != next {
		return nil, ErrOutOfOrderSequence
	}
	return nil, nil
}

// add notes a batch, and its largest timestamp.
func (p *producer) add(epoch int16, b seqBatch, at int64) {
	if epoch != p.epoch {
		p.epoch, p.n = epoch, 0
	}
	if p.n == keptBatches {
		copy(p.batches[:], p.batches[1:])
		p.n--
	}
	p.batches[p.n] = b
	p.n++
	p.lastTime = at
	clear(p.batches[p.n:])
}

// sequenced returns the fields of a batch that its producer's state keeps.
func sequenced(h *record.Header) seqBatch {
	b := seqBatch{first: h.BaseSequence, last: h.LastSequence(), base: h.BaseOffset, appendTime: -1}
	if isAppendTime(h) {
		b.appendTime = h.MaxTimestamp
	}
	return b
}

func isAppendTime(h *record.Header) bool { return h.Attributes&attrAppendTime != 0 }

// attrAppendTime is the bit in a batch's attributes that says LogAppendTime.
const attrAppendTime = 1 << 3

// producerTable holds all of a partition's producers that have not expired. Replicas that have
// applied the same entries know the same producers, but may keep different ones in the archive.
type producerTable struct {
	byID map[int64]*producerNode // the active producers
	room int                     // for how many of them byID has memory
	root producerNode            // their ring, in the order of their last batches: root.next is the least recent
	most int                     // largest number of active producers
	// quiet is the archive. It holds the other producers, whose last batches are older than those
	// of all active ones. It may also hold outdated states of active producers
	// (producerNode.archived). outdated is their number.
	quiet    archive
	outdated int
	expired  uint64   // producers whose last batch is at or below this raft index have expired, though quiet may still hold them
	swept    uint64   // quiet holds no producers at or below this raft index any more
	sweepAt  int      // the page with which sweep continues
	sweepTo  uint64   // expired as it was when sweep began
	found    producer // the last result of quiet.find

	openTransactions
	forgotten int64 // producers that have expired since aging.count last reset this
}

type producerNode struct {
	producer
	archived   bool // the archive holds an outdated state of it
	prev, next *producerNode
}

func newProducerTable() *producerTable {
	t := &producerTable{byID: make(map[int64]*producerNode), most: activeProducers}
	t.root.prev, t.root.next = &t.root, &t.root
	return t
}

// len returns the number of producers known. Those that have expired count until sweep has removed
// them.
func (t *producerTable) len() int { return len(t.byID) + t.quiet.n - t.outdated }

// bytes returns about how much memory the table takes, with the copy of the archive that the log
// keeps in the latest checkpoint.
func (t *producerTable) bytes() int64 {
	return int64(len(t.byID)*activeBytes + 2*t.quiet.size + len(t.quiet.pages)*pageOverhead)
}

// get returns the producer or nil. The pointer is valid until the next call of any method.
func (t *producerTable) get(id int64) *producer {
	if n := t.byID[id]; n != nil {
		return &n.producer
	}
	if t.quiet.find(id, &t.found) && t.found.lastIndex > t.expired {
		return &t.found
	}
	return nil
}

// all calls fn for every producer known, in no particular order. The pointer is valid until fn
// returns.
func (t *producerTable) all(fn func(q *producer)) {
	for i := range t.quiet.pages {
		t.quiet.pages[i].producers(func(q *producer) bool {
			if q.lastIndex > t.expired && t.byID[q.id] == nil {
				fn(q)
			}
			return true
		})
	}
	for n := t.root.next; n != &t.root; n = n.next {
		fn(&n.producer)
	}
}

// newest returns the n producers with the most recent last batches, oldest first.
func (t *producerTable) newest(n int) []producer {
	byAge := func(a, b producer) int {
		return cmp.Or(cmp.Compare(a.lastIndex, b.lastIndex), cmp.Compare(a.lastBase(), b.lastBase()))
	}
	var out []producer
	cut := func() {
		slices.SortFunc(out, byAge)
		out = slices.Delete(out, 0, max(0, len(out)-n))
	}
	t.all(func(q *producer) {
		if out = append(out, *q); len(out) >= 2*n+activeProducers {
			cut()
		}
	})
	cut()
	return out
}

// observe notes an applied batch. It checks nothing, since the leader has done that.
func (t *producerTable) observe(h *record.Header, index uint64) {
	n := t.touch(h.ProducerID, h.ProducerEpoch, index)
	if h.IsTransactional() && !n.txn.open {
		n.txn.begin(h.BaseOffset)
		t.began(n.id, h.BaseOffset)
	}
	n.write(h)
	t.trim(index)
}

// trim moves producers to the archive if there are too many active ones.
func (t *producerTable) trim(index uint64) {
	if len(t.byID) > t.most {
		t.archive(index)
	}
}

// write notes a batch after the others. One of a coordinator has no sequence.
func (p *producer) write(h *record.Header) {
	if h.BaseSequence >= 0 {
		p.add(h.ProducerEpoch, sequenced(h), h.MaxTimestamp)
		return
	}
	p.raise(h.ProducerEpoch)
	p.lastTime = h.MaxTimestamp
}

// raise sets the producer's epoch. Its batches are forgotten with the epoch before.
func (p *producer) raise(epoch int16) {
	if epoch != p.epoch {
		p.epoch, p.n = epoch, 0
		clear(p.batches[:])
	}
}

// touch returns the active producer with an id, which it adds if it is not known. index is that of
// the entry that is applied.
func (t *producerTable) touch(id int64, epoch int16, index uint64) *producerNode {
	n := t.byID[id]
	if n == nil {
		n = &producerNode{producer: producer{id: id, epoch: epoch}}
		if n.archived = t.quiet.find(id, &t.found); n.archived {
			t.outdated++
			if t.found.lastIndex > t.expired {
				n.producer = t.found
			} else {
				t.forgotten++
			}
		}
		t.byID[id] = n
		t.room = max(t.room, len(t.byID))
	} else {
		n.unlink()
	}
	n.lastIndex = index
	t.pushBack(n)
	return n
}

// archive moves some of the least recent active producers to the archive, of those whose last batch
// is at or below a raft index. Those with an open transaction stay. It returns how many it has
// moved.
func (t *producerTable) archive(index uint64) int {
	most := min(archivedAtOnce, len(t.byID)/2+1)
	qs := make([]producer, 0, most)
	for n := t.root.next; n != &t.root && n.lastIndex <= index && len(qs) < most; {
		next := n.next
		if !n.txn.open {
			qs = append(qs, n.producer)
			t.drop(n)
		}
		n = next
	}
	slices.SortFunc(qs, func(a, b producer) int { return cmp.Compare(a.id, b.id) })
	t.quiet.put(qs)
	t.shrink()
	return len(qs)
}

// shrink gives memory back once few of the active producers are left. A map keeps the memory of its
// largest size.
func (t *producerTable) shrink() {
	if t.room < 64 || len(t.byID) > t.room/4 {
		return
	}
	t.room = len(t.byID)
	few := make(map[int64]*producerNode, t.room)
	maps.Copy(few, t.byID)
	t.byID = few
}

// expire forgets the producers whose last batch is at or below a raft index, but none with an open
// transaction. Those in the archive are not found from now on; sweep removes and counts them later.
func (t *producerTable) expire(index uint64) {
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

// sweep removes expired producers from some pages of the archive, and says whether there are none
// left.
func (t *producerTable) sweep(pages int) (done bool) {
	if t.swept == t.expired {
		return true
	}
	if t.sweepAt == 0 {
		t.sweepTo = t.expired
	}
	var end bool
	t.sweepAt, end = t.quiet.sweep(t.sweepAt, pages, func(g *page) bool { return g.oldest <= t.expired }, func(q *producer) bool {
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

// oldest returns the lowest raft index of the last batch of a producer that may expire, 0 if there
// is none.
func (t *producerTable) oldest() uint64 {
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

func (t *producerTable) drop(n *producerNode) {
	if n.archived {
		t.outdated--
	}
	n.unlink()
	delete(t.byID, n.id)
}

func (t *producerTable) pushBack(n *producerNode) {
	n.prev, n.next = t.root.prev, &t.root
	n.prev.next, t.root.prev = n, n
}

func (n *producerNode) unlink() {
	n.prev.next, n.next.prev = n.next, n.prev
	n.prev, n.next = nil, nil
}
