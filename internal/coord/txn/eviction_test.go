package txn

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// TestEvictionChangesNoAnswer draws requests for more ids than fit into memory, while the coordinator moves, its log is
// compacted, ids expire, transactions time out, and reads, writes and markers fail or come late. The model keeps every
// committed record of every id. It checks:
//   - Each record is a valid successor of the id's previous one, and only unused ids expire.
//   - Each response and each list agrees with a record that was the latest at some time during the request.
//   - Every request gets a response, every transaction ends with its markers, and every id expires in the end.
func TestEvictionChangesNoAnswer(t *testing.T) {
	long.OneThread(t)
	seen := map[string]int{}
	for seed := range uint64(long.Or(40, 1000)) {
		newEvictionModel(t, seed, seen).run()
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}

	t.Log(seen)
	for _, event := range []string{"read back", "compacted", "expired", "aborted", "committed", "fenced", "listed", "moved"} {
		if seen[event] == 0 {
			t.Errorf("never %s", event)
		}
	}
}

const (
	modelIDs        = 24
	modelExpiration = 30 * time.Second
)

type evictionModel struct {
	t     *testing.T
	rnd   *rand.Rand
	seen  map[string]int
	clock *clock.Sim
	nodes []*Coordinator

	log        randomLog
	acks       []func() // the callbacks of committed writes, in order
	lateMarks  []func()
	faulty     bool
	unanswered int
	producers  int64

	// history has the metadata of each id's records, of which the first is that of a new id, like those of tombstones.
	history map[string][]txnMetadata
	told    map[string]int // the position in an id's history of the last record whose callback has begun
	marked  map[marker]bool
}

func newEvictionModel(t *testing.T, seed uint64, seen map[string]int) *evictionModel {
	m := &evictionModel{
		t: t, rnd: rand.New(rand.NewPCG(seed, 11)), seen: seen, clock: clock.NewSim(time.UnixMilli(1_700_000_000_000)),
		log: randomLog{term: 1}, faulty: true, history: map[string][]txnMetadata{}, told: map[string]int{}, marked: map[marker]bool{},
	}
	for i := range modelIDs {
		m.history[sinkID(i)] = []txnMetadata{newMetadata(-1)}
	}

	for node := range 2 {
		log := &modelReplica{&randomReplica{l: &m.log, node: node}, m}
		c, err := New(Config{
			Clock: m.clock, Partitions: func() int32 { return 1 }, Log: func(int32) (coord.Log, bool) { return log, true }, End: m.end,
			Settings:  Settings{MaxTimeout: time.Minute, Expiration: modelExpiration, ExpireInterval: 5 * time.Second},
			OpenBytes: []int64{1000, 4000, 8000}[seed%3],
		})
		if err != nil {
			t.Fatal(err)
		}
		m.nodes = append(m.nodes, c)
	}
	return m
}

func (m *evictionModel) leader() *Coordinator { return m.nodes[m.log.leader] }

// fails draws whether a fault happens, with a chance of one in n.
func (m *evictionModel) fails(n int) bool { return m.faulty && m.rnd.IntN(n) == 0 }

func (m *evictionModel) run() {
	for range 1500 {
		m.act()
		if m.rnd.IntN(2) == 0 {
			m.leader().Step()
		}
		if b := &m.leader().budgets; b.idle.used.Load() > b.idle.limit {
			m.t.Fatalf("idle ids take %d of %d bytes", b.idle.used.Load(), b.idle.limit)
		}
	}

	m.faulty = false
	for range 3 * modelExpiration / time.Second {
		m.clock.Advance(time.Second)
		m.leader().Observe()
		for m.leader().Step() || len(m.acks)+len(m.lateMarks) > 0 {
			m.acknowledge()
			m.deliverMarker()
		}
	}

	for id, h := range m.history {
		if last := h[len(h)-1]; last.epoch >= 0 {
			m.t.Errorf("%s has not expired: %+v", id, last)
		}
	}
	if m.unanswered != 0 {
		m.t.Errorf("%d requests have no response", m.unanswered)
	}
	for _, c := range m.nodes {
		c.Observe()
		holdsNothing(m.t, c)
	}
}

// act makes one thing happen.
func (m *evictionModel) act() {
	switch n := m.rnd.IntN(200); {
	case n == 0:
		m.seen["moved"]++
		m.log.leader = m.rnd.IntN(len(m.nodes))
		m.log.term++
	case n < 5:
		m.list(n == 1)
	case n < 15:
		m.compact()
	case n < 35:
		m.clock.Advance(time.Duration(m.rnd.IntN(2000)) * time.Millisecond)
	case n < 85:
		m.acknowledge()
	case n < 110:
		m.deliverMarker()
	default:
		m.request(sinkID(m.rnd.IntN(1 + m.rnd.IntN(modelIDs))))
	}
}

func (m *evictionModel) acknowledge() {
	if len(m.acks) > 0 {
		ack := m.acks[0]
		m.acks = m.acks[1:]
		ack()
	}
}

func (m *evictionModel) deliverMarker() {
	if len(m.lateMarks) > 0 {
		deliver := m.lateMarks[0]
		m.lateMarks = m.lateMarks[1:]
		deliver()
	}
}

// window returns a function that reports whether any of an id's records that were the latest since now matches.
func (m *evictionModel) window(id string) func(match func(txnMetadata) bool) bool {
	from := m.told[id]
	return func(match func(txnMetadata) bool) bool { return slices.ContainsFunc(m.history[id][from:], match) }
}

// request sends a request of the id's producer, or sometimes of an earlier one.
func (m *evictionModel) request(id string) {
	h := m.history[id][:m.told[id]+1]
	as := h[len(h)-1]
	if m.rnd.IntN(5) == 0 {
		as = h[m.rnd.IntN(len(h))]
	}

	was := m.window(id)
	m.unanswered++
	check := func(what string, err error, succeeded func(txnMetadata) bool) {
		m.unanswered--
		match := succeeded
		switch {
		case retriable(err), errors.Is(err, ErrState):
			return
		case errors.Is(err, ErrFenced):
			m.seen["fenced"]++
			match = func(f txnMetadata) bool { return f.producer == as.producer && f.epoch > as.epoch }
		case errors.Is(err, ErrUnknownProducer):
			match = func(f txnMetadata) bool { return f.epoch < 0 || f.producer != as.producer }
		case errors.Is(err, ErrNotFound):
			match = func(f txnMetadata) bool { return f.epoch < 0 }
		}
		if !was(match) {
			m.t.Errorf("%s of %s as %+v gets %v, and the log has %+v", what, id, as.identity(), err, m.history[id][max(m.told[id]-2, 0):])
		}
	}

	switch n := m.rnd.IntN(8); {
	case n == 0 || as.epoch < 0:
		m.producers++
		m.leader().Init(InitRequest{ID: id, TimeoutMs: 5000, ProducerID: -1, Epoch: -1, NewProducerID: m.producers}, func(p int64, e int16, err error) {
			check("Init", err, func(f txnMetadata) bool { return f.identity() == identity{p, e} })
		})
	case n == 1:
		m.leader().Describe(id, func(d Description, err error) { check("Describe", err, describes(d)) })
	case n < 5:
		req := JoinRequest{ID: id, ProducerID: as.producer, Epoch: as.epoch}
		for i := range []int32{1, 2, 3, fewPartitions + 1}[m.rnd.IntN(4)] {
			req.Partitions = append(req.Partitions, Partition{Topic: "t", Index: i})
		}
		m.leader().Join(req, func(_ int64, err error) {
			check("Join", err, func(f txnMetadata) bool { return f.identity() == as.identity() && f.has(req.Partitions) })
		})
	default:
		m.leader().End(EndRequest{ID: id, ProducerID: as.producer, Epoch: as.epoch, Commit: true}, func(_ int64, _ int16, err error) {
			check("End", err, func(f txnMetadata) bool { return f.identity() == as.identity() && f.committed() })
		})
	}
}

// describes returns whether a description is that of a record. A transaction may be complete before the log says so.
func describes(d Description) func(txnMetadata) bool {
	return func(f txnMetadata) bool {
		sameState := f.state == d.State || f.state.isEnding() && f.complete(0).state == d.State
		return sameState && f.identity() == identity{d.ProducerID, d.Epoch}
	}
}

// list lists the ids. Its pages are read while other things happen.
func (m *evictionModel) list(onlyOpen bool) {
	windows := map[string]func(func(txnMetadata) bool) bool{}
	for id := range m.history {
		windows[id] = m.window(id)
	}
	mayBeMissing := func(f txnMetadata) bool { return f.epoch < 0 || onlyOpen && f.state != Ongoing }

	c := m.leader()
	listed := map[string]bool{}
	var next func(Page, error)
	next = func(p Page, err error) {
		for _, d := range p.IDs {
			listed[d.ID] = true
			if !windows[d.ID](describes(d)) {
				m.t.Errorf("%+v is listed, and the log has %+v", d, m.history[d.ID])
			}
		}
		if err == nil && !p.Next.AtEnd() {
			c.ListPage(p.Next, next)
			return
		}

		m.unanswered--
		if err != nil {
			return
		}
		m.seen["listed"]++
		for id, was := range windows {
			if !listed[id] && !was(mayBeMissing) {
				m.t.Errorf("%s is not listed", id)
			}
		}
	}
	c.List(onlyOpen, func(cursors []Cursor, err error) {
		if err == nil && len(cursors) > 0 {
			m.unanswered++
			next(Page{Next: cursors[0]}, nil)
		}
	})
}

func (m *evictionModel) end(p Partition, e partition.Ending, done func(error)) {
	write := func() {
		if m.fails(30) {
			done(multiraft.ErrStopped)
			return
		}
		m.marked[marker{p, partition.Ending{ProducerID: e.ProducerID, Number: e.Number, Commit: e.Commit}}] = true
		done(nil)
	}
	if m.fails(10) {
		m.lateMarks = append(m.lateMarks, write)
		return
	}
	write()
}

// committed checks a record against the id's previous one, and adds it to the history.
func (m *evictionModel) committed(id string, value []byte) {
	h := m.history[id]
	last := h[len(h)-1]
	next := newMetadata(-1)
	if value != nil {
		next, _ = parseMetadata(value)
	}
	m.history[id] = append(h, next)

	valid := true
	switch {
	case value == nil:
		m.seen["expired"]++
		valid = last.epoch >= 0 && !last.state.IsOpen() && m.clock.Now().UnixMilli()-last.updated >= modelExpiration.Milliseconds()
	case last.epoch < 0:
	case next.producer != last.producer || next.epoch < last.epoch || next.started < last.started:
		valid = false
	case last.state == Ongoing:
		valid = next.state.IsOpen() && next.started == last.started && len(next.partitions) >= len(last.partitions)
	case last.state.isEnding():
		m.seen[map[bool]string{true: "committed", false: "aborted"}[last.committed()]]++
		e := partition.Ending{ProducerID: last.producer, Number: last.started, Commit: last.committed()}
		valid = !slices.ContainsFunc(last.partitions, func(p Partition) bool { return !m.marked[marker{p, e}] })
	}
	if !valid {
		m.t.Errorf("in the log of %s,\n%+v follows\n%+v", id, next, last)
	}
}

// compact removes the batches whose records are all superseded.
func (m *evictionModel) compact() {
	latest := map[string]int{}
	for i, b := range m.log.batches {
		_ = record.Records(b, 1<<20, func(r record.Record) error {
			latest[string(r.Key)] = i
			return nil
		})
	}
	keep := make([]bool, len(m.log.batches))
	for _, i := range latest {
		keep[i] = true
	}

	var left [][]byte
	for i, b := range m.log.batches {
		if keep[i] {
			left = append(left, b)
		}
	}
	m.seen["compacted"] += len(m.log.batches) - len(left)
	m.log.batches = left
}

// modelReplica commits a write at once, and may tell the coordinator later. Its reads are short, and race with everything.
type modelReplica struct {
	*randomReplica
	m *evictionModel
}

func (r *modelReplica) Append(term uint64, batch []byte, done func(int64, error)) {
	m := r.m
	switch {
	case r.Leading() != term:
		done(-1, &multiraft.NotLeaderError{LeaderNode: -1})
		return
	case m.fails(15):
		done(-1, multiraft.ErrOverloaded)
		return
	}

	base := m.log.commit(batch)
	positions := map[string]int{}
	_ = record.Records(batch, 1<<20, func(r record.Record) error {
		id, _ := parseKey(r.Key)
		positions[id] = len(m.history[id])
		m.committed(id, r.Value)
		return nil
	})

	var err error
	if m.fails(200) {
		err = multiraft.ErrUnknownOutcome
	}
	m.acks = append(m.acks, func() {
		maps.Copy(m.told, positions)
		done(base, err)
	})
	if len(m.acks) == 1 && !m.fails(4) {
		m.acknowledge()
	}
}

func (r *modelReplica) Read(offset int64, maxBytes int, _ []byte) ([]byte, error) {
	m := r.m
	if isLoad := maxBytes > pageBytes; isLoad { // A load holds the shard's lock.
		return readBatches(m.log.batches, offset, 2000), nil
	}
	if maxBytes == 1 {
		m.seen["read back"]++
	}

	for m.fails(3) {
		m.act()
	}
	batches := readBatches(m.log.batches, offset, min(maxBytes, 600))
	for m.fails(3) {
		m.act()
	}
	if m.fails(50) {
		return nil, partition.ErrStorage
	}
	return batches, nil
}
