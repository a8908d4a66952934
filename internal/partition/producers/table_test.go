package producers

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// plainTable is a model of Table: a map of all producers that have not expired.
type plainTable map[int64]Producer

func (m plainTable) observe(h *record.Header, index uint64) {
	q, ok := m[h.ProducerID]
	if !ok {
		q = Producer{id: h.ProducerID, epoch: h.ProducerEpoch}
	}
	if h.IsTransactional() && !q.txn.open {
		q.txn.begin(h.BaseOffset)
	}
	q.add(h.ProducerEpoch, sequenced(h), h.MaxTimestamp)
	q.lastIndex = index
	m[h.ProducerID] = q
}

// end notes the marker of a transaction.
func (m plainTable) end(marker *record.Marker, h *record.Header, index uint64) {
	q, ok := m[marker.ProducerID]
	if !ok {
		q = Producer{id: marker.ProducerID, epoch: marker.ProducerEpoch}
	}
	q.EndTransaction(marker, h.BaseOffset)
	q.lastTime, q.lastIndex = h.MaxTimestamp, index
	m[marker.ProducerID] = q
}

func (m plainTable) expire(index uint64) (forgotten int) {
	for id, q := range m {
		if q.lastIndex <= index && !q.txn.open {
			delete(m, id)
			forgotten++
		}
	}
	return forgotten
}

// releasedTable is a model of a replica of the first release, which keeps a limited number of
// producers.
type releasedTable struct {
	plainTable
	most int
}

func (m releasedTable) observe(h *record.Header, index uint64) {
	if _, ok := m.plainTable[h.ProducerID]; !ok && len(m.plainTable) >= m.most {
		oldest := Producer{lastIndex: math.MaxUint64}
		for _, q := range m.plainTable {
			if q.lastIndex < oldest.lastIndex || q.lastIndex == oldest.lastIndex && q.lastBase() < oldest.lastBase() {
				oldest = q
			}
		}
		delete(m.plainTable, oldest.id)
	}
	m.plainTable.observe(h, index)
}

func (t *Table) check(tb testing.TB, want plainTable) {
	tb.Helper()
	seen := map[int64]bool{}
	t.Each(func(q *Producer) {
		if seen[q.id] || want[q.id] != *q {
			tb.Fatalf("%+v, want %+v (seen before: %v)", *q, want[q.id], seen[q.id])
		}
		seen[q.id] = true
	})
	if len(seen) != len(want) {
		tb.Fatalf("%d producers, want %d", len(seen), len(want))
	}
	var open []openTransaction
	for id, q := range want {
		if q.txn.open {
			open = append(open, openTransaction{id, q.txn.first})
		}
	}
	slices.SortFunc(open, func(a, b openTransaction) int { return cmp.Compare(a.first, b.first) })
	if !slices.Equal(t.open, open) {
		tb.Fatalf("open transactions %+v, want %+v", t.open, open)
	}
	for id := range want {
		if q := t.Get(id); q == nil || *q != want[id] {
			tb.Fatalf("producer %d: %+v, want %+v", id, q, want[id])
		}
	}
	n, size, last := 0, 0, int64(-1)
	for i := range t.quiet.pages {
		g := &t.quiet.pages[i]
		again, end, ok := parsePage(g.data, last)
		if !ok || again.first != g.first || again.n != g.n || again.oldest != g.oldest || again.newest != g.newest {
			tb.Fatalf("page %d: %+v, read again %+v, %v", i, g, again, ok)
		}
		n, size, last = n+int(g.n), size+len(g.data), end
	}
	outdated := 0
	for id, nd := range t.byID {
		if found := t.quiet.find(id, &Producer{}); found != nd.archived {
			tb.Fatalf("producer %d is in the archive: %v, thought to be: %v", id, found, nd.archived)
		} else if found {
			outdated++
		}
	}
	if n != t.quiet.n || size != t.quiet.size || outdated != t.outdated {
		tb.Fatalf("%d producers in %d bytes of the archive, %d outdated; counted %d, %d, %d", n, size, outdated, t.quiet.n, t.quiet.size, t.outdated)
	}
}

// encoded returns all parts of a table's encoding.
func encoded(t *Table) []byte {
	b := binary.BigEndian.AppendUint64(nil, t.ExpiredIndex())
	return t.Pages().Append(t.AppendTransactions(t.AppendActive(b)))
}

// reloaded returns a table as it is after a restart.
func reloaded(t *Table) (*Table, error) {
	const version = 5
	be := binary.BigEndian
	b := encoded(t)
	expired := be.Uint64(b)
	again := NewTable()
	b, err := again.DecodeActive(b[12:], int(be.Uint32(b[8:])), version)
	if err != nil {
		return nil, err
	}
	if b, err = again.DecodeTransactions(b); err != nil {
		return nil, err
	}
	if _, err = again.DecodeArchive(b[4:], int(be.Uint32(b)), expired); err != nil {
		return nil, err
	}
	return again, nil
}

// The table with its archive knows the same producers and transactions as a plain map does, after
// any batches, markers, expiries, sweeps and restarts. Half of the runs have transactions.
func TestProducerTableAgainstAModel(t *testing.T) {
	long.OneThread(t)
	for seed := range long.Or[uint64](6, 15) {
		r := rand.New(rand.NewPCG(seed, 7))
		table := NewTable()
		table.MaxActive = 1 + r.IntN(40)
		want, ids := plainTable{}, int64(1+r.IntN(3000))
		index, base, fresh, forgotten := uint64(1), int64(0), int64(0), 0
		for range 4000 {
			switch k := r.IntN(1000); {
			case k < 900:
				h := record.Header{ProducerID: r.Int64N(ids), LastOffsetDelta: int32(r.IntN(5)), BaseOffset: base, MaxTimestamp: 1_700_000_000_000 + base}
				if r.IntN(3) > 0 { // ids grow, as those of short-lived producers do
					fresh++
					h.ProducerID = ids + fresh
				}
				if q, ok := want[h.ProducerID]; ok {
					if h.ProducerEpoch = q.epoch; q.n > 0 {
						h.BaseSequence = sequenceAfter(q.batches[q.n-1].last, 1)
					}
				}
				switch r.IntN(20) {
				case 0:
					h.ProducerEpoch, h.BaseSequence = int16(r.IntN(math.MaxInt16)), 0
				case 1:
					h.BaseSequence = math.MaxInt32 - int32(r.IntN(3))
				case 2:
					h.Attributes |= 1 << 3 // LogAppendTime
				case 3:
					h.MaxTimestamp = r.Int64() - r.Int64()
				case 4:
					h.ProducerID = r.Int64()
				}
				if seed%2 == 1 && (want[h.ProducerID].txn.open || r.IntN(3) == 0) {
					h.Attributes |= 1 << 4 // transactional
				}
				want.observe(&h, index)
				table.Observe(&h, index)
				base += int64(h.LastOffsetDelta) + 1
				index += uint64(r.IntN(2))
			case k < 905 && seed%2 == 1:
				for _, id := range slices.Sorted(maps.Keys(want)) {
					q := want[id]
					if !q.txn.open && r.IntN(50) > 0 {
						continue
					}
					m := record.Marker{ProducerID: id, ProducerEpoch: q.epoch + int16(r.IntN(2)),
						Number: max(q.txn.ended, 0) + r.Int64N(3), CoordinatorEpoch: int32(r.IntN(9))}
					h := record.Header{ProducerID: id, BaseOffset: base, MaxTimestamp: 1_700_000_000_000 + base}
					want.end(&m, &h, index)
					table.ObserveMarker(&m, &h, index)
					base, index = base+1, index+1
				}
			case k < 910:
				at := index - min(index, uint64(r.IntN(2000)))
				forgotten += want.expire(at)
				table.Expire(at)
			case k < 990:
				table.Sweep(1 + r.IntN(4))
			case k < 993:
				table.Archive(index)
			case k < 996:
				again, err := reloaded(table)
				if err != nil || !bytes.Equal(encoded(again), encoded(table)) {
					t.Fatalf("seed %d: the state does not come back: %v", seed, err)
				}
				again.MaxActive, again.forgotten = table.MaxActive, table.forgotten
				table = again
			default:
				table.check(t, want)
			}
		}
		table.check(t, want)
		for !table.Sweep(3) {
		}
		if table.check(t, want); table.Len() != len(want) || int(table.forgotten) != forgotten {
			t.Fatalf("seed %d: %d producers, %d forgotten; want %d, %d", seed, table.Len(), table.forgotten, len(want), forgotten)
		}
	}
}

// A node of the first release accepts the state that it is sent, and then knows what it would know
// if it had applied everything itself. In this test it keeps fewer producers.
func TestANodeOfTheFirstReleaseKnowsTheNewestProducers(t *testing.T) {
	const most = 50
	for seed := range uint64(6) {
		r := rand.New(rand.NewPCG(seed, 9))
		ours, released := NewTable(), releasedTable{plainTable{}, most}
		ours.MaxActive = 1 + r.IntN(60)
		for index := uint64(1); index < 2000; index++ {
			h := record.Header{ProducerID: r.Int64N(300), BaseOffset: int64(index), BaseSequence: int32(index)}
			ours.Observe(&h, index)
			released.observe(&h, index)
			if r.IntN(100) == 0 {
				at := index - min(index, uint64(r.IntN(150)))
				ours.Expire(at)
				released.expire(at)
			}
			if index%37 != 0 {
				continue
			}
			newest := ours.newest(most)
			if len(newest) != len(released.plainTable) {
				t.Fatalf("seed %d: told of %d producers, it has %d", seed, len(newest), len(released.plainTable))
			}
			for _, q := range newest {
				// It may have forgotten the producer in between, and then knows fewer of its
				// batches.
				if has := released.plainTable[q.id]; has.n == 0 || has.lastBase() != q.lastBase() || has.lastIndex != q.lastIndex {
					t.Fatalf("seed %d: told of %+v, it has %+v", seed, q, has)
				}
			}
		}
	}
}

// Partitions that once had many producers take no more memory than others.
func TestExpiredProducersGiveTheirMemoryBack(t *testing.T) {
	long.OneThread(t)
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, all := heap(), make([]*Table, 10)
	for i := range all {
		all[i] = NewTable()
		for id := range int64(3 * DefaultMaxActive) {
			all[i].Observe(&record.Header{ProducerID: id, BaseOffset: id}, uint64(id+1))
		}
		all[i].Expire(3 * DefaultMaxActive)
		for !all[i].Sweep(1024) {
		}
	}
	if left := (heap() - before) / int64(len(all)); left > 100<<10 {
		t.Errorf("%d bytes are left of the producers of each partition", left)
	}
	runtime.KeepAlive(all)
}
