package coord

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// registry is a simple State that uses most of what a Shard offers. It has names with values, and
// requests that wait for a name.
type registry struct {
	*Shard
	names   map[string]string
	pending map[int64]map[string]string // of open transactions, by producer
	waiting map[string][]func(value string, err error)
	loaded  bool
	dropped bool
}

var errBadRecord = errors.New("a bad record")

func (r *registry) Replay(_ int64, key, value []byte) error {
	switch {
	case r.loaded || r.dropped:
		panic("a record was replayed into a State that serves or is dropped")
	case string(key) == "bad":
		return errBadRecord
	case value == nil:
		delete(r.names, string(key))
	default:
		r.names[string(key)] = string(value)
	}
	return nil
}

func (r *registry) ReplayPending(producer, _ int64, key, value []byte) error {
	if r.pending[producer] == nil {
		r.pending[producer] = map[string]string{}
	}
	r.pending[producer][string(key)] = string(value)
	return nil
}

func (r *registry) ReplayMarker(m record.Marker) { r.end(m.ProducerID, m.Commit) }

func (r *registry) end(producer int64, commit bool) {
	if commit {
		maps.Copy(r.names, r.pending[producer])
	}
	delete(r.pending, producer)
}

func (r *registry) Loaded(int64) { r.loaded = true }

func (r *registry) Unloaded() {
	r.dropped = true
	for _, waiting := range r.waiting {
		for _, f := range waiting {
			r.Reply(func() { f("", ErrNotCoordinator) })
		}
	}
	r.waiting = nil
}

// put changes the State once the record is committed.
func (r *registry) put(name, value string, done func(error)) {
	r.Append([]Record{{[]byte(name), []byte(value)}}, func(_ int64, err error) {
		if err != nil {
			r.Reply(func() { done(ClientError(err, errTooLarge)) })
			return
		}
		r.names[name] = value
		for _, f := range r.waiting[name] {
			r.Reply(func() { f(value, nil) })
		}
		delete(r.waiting, name)
		r.Reply(func() { done(nil) })
	}, func(err error) { r.Reply(func() { done(err) }) })
}

// putIn writes a name's value in a producer's transaction.
func (r *registry) putIn(producer int64, name, value string, done func(error)) {
	r.AppendTransactional(Transaction{ProducerID: producer}, []Record{{[]byte(name), []byte(value)}}, func(base int64, err error) {
		if err == nil {
			err = r.ReplayPending(producer, base, []byte(name), []byte(value))
		}
		r.Reply(func() { done(err) })
	}, func(err error) { r.Reply(func() { done(err) }) })
}

var errTooLarge = errors.New("too large")

// world has several nodes with a coordinator on replicas of one partition. Everything runs on one
// thread.
type world struct {
	t     *testing.T
	clock *clock.Sim
	log   *memLog
	nodes []*Runtime
}

func newWorld(t *testing.T, nodes int) *world {
	w := &world{t: t, clock: clock.NewSim(time.UnixMilli(1_700_000_000_000)), log: &memLog{term: 1, ended: map[int64]bool{}}}
	for n := range nodes {
		replica := &replica{w.log, n}
		r, err := NewRuntime(Config{
			Clock: w.clock, Topic: "__names", Partitions: func() int32 { return 1 }, Log: func(int32) (Log, bool) { return replica, true },
			New: func(s *Shard) State {
				return &registry{Shard: s, names: map[string]string{}, pending: map[int64]map[string]string{}, waiting: map[string][]func(string, error){}}
			},
			LoadBytes: 1,
		})
		if err != nil {
			t.Fatal(err)
		}
		w.nodes = append(w.nodes, r)
	}
	w.settle()
	return w
}

// settle lets every node notice which one leads, and lets that one load.
func (w *world) settle() {
	for _, r := range w.nodes {
		r.Observe()
		for r.Step() {
		}
	}
}

// lead makes a node the leader, in a new term. The nodes notice it in settle.
func (w *world) lead(node int) { w.log.leader, w.log.term = node, w.log.term+1 }

// answer is a request's answer.
type answer struct {
	t     *testing.T
	ended bool
	value string
	err   error
}

func (a *answer) done(value string, err error) {
	if a.ended {
		a.t.Fatal("a request was answered twice")
	}
	a.ended, a.value, a.err = true, value, err
}

// is checks the answer.
func (a *answer) is(value string, err error) {
	a.t.Helper()
	if !a.ended || a.value != value || !errors.Is(a.err, err) || err == nil && a.err != nil {
		a.t.Fatalf("answered %v with %q, %v; want %q, %v", a.ended, a.value, a.err, value, err)
	}
}

func (a *answer) waits() {
	a.t.Helper()
	if a.ended {
		a.t.Fatalf("answered with %q, %v; it should wait", a.value, a.err)
	}
}

// put asks a node to write a name's value.
func (w *world) put(node int, name, value string) *answer {
	a := &answer{t: w.t}
	Ask(w.nodes[node], name, a.done, func(st State, done func(string, error)) {
		st.(*registry).put(name, value, func(err error) { done("", err) })
	})
	return a
}

// putIn asks a node to write a name's value in a producer's transaction.
func (w *world) putIn(node int, producer int64, name, value string) *answer {
	a := &answer{t: w.t}
	Ask(w.nodes[node], name, a.done, func(st State, done func(string, error)) {
		st.(*registry).putIn(producer, name, value, func(err error) { done("", err) })
	})
	return a
}

// end asks a node to end a producer's transaction. The answer has the marker's offset.
func (w *world) end(node int, producer int64, commit bool) *answer {
	a := &answer{t: w.t}
	AskPartition(w.nodes[node], 0, a.done, func(st State, done func(string, error)) {
		r := st.(*registry)
		r.EndTransaction(partition.Ending{ProducerID: producer, Commit: commit, Number: 1}, func(at int64, err error) {
			if at >= 0 {
				r.end(producer, commit)
			}
			r.Reply(func() { done(fmt.Sprint(at), err) })
		}, func(err error) { r.Reply(func() { done("", err) }) })
	})
	return a
}

// get asks a node for a name's value.
func (w *world) get(node int, name string) *answer { return w.getRecent(node, name, 0) }

// getRecent asks a node for a name's value, which may be out of date by age.
func (w *world) getRecent(node int, name string, age time.Duration) *answer {
	a := &answer{t: w.t}
	AskRecent(w.nodes[node], name, age, a.done, func(st State, done func(string, error)) {
		r := st.(*registry)
		value := r.names[name]
		r.Reply(func() { done(value, nil) })
	})
	return a
}

// with calls f with the State of the first node, which answers nothing.
func (w *world) with(f func(State)) {
	Ask(w.nodes[0], "a", func(_ string, err error) { w.t.Error(err) }, func(st State, _ func(string, error)) { f(st) })
}

// await asks a node for a name's next value.
func (w *world) await(node int, name string) *answer {
	a := &answer{t: w.t}
	Ask(w.nodes[node], name, a.done, func(st State, done func(string, error)) {
		r := st.(*registry)
		r.waiting[name] = append(r.waiting[name], done)
	})
	return a
}

// memLog is the log of one partition in memory: the committed batches, and which node leads.
type memLog struct {
	batches   [][]byte
	start     int64
	end       int64
	term      uint64
	leader    int
	hold      bool // appends wait in held
	held      []func(err error)
	readError error
	ended     map[int64]bool // producers whose transaction has ended

	// A node that is cut off believes that it leads the term believed.
	cutOff   map[int]bool
	believed uint64
	slow     bool // rounds wait in rounds
	rounds   []func(error)
	asked    int // rounds so far
}

// replica is a node's replica of the log.
type replica struct {
	log  *memLog
	node int
}

func (r *replica) Leading() uint64 {
	if r.log.cutOff[r.node] {
		return r.log.believed
	}
	if r.log.leader != r.node {
		return 0
	}
	return r.log.term
}

func (r *replica) Append(term uint64, batch []byte, done func(int64, error)) {
	l := r.log
	finish := func(err error) {
		if err == nil && r.Leading() != term {
			err = &multiraft.NotLeaderError{LeaderNode: -1}
		}
		if err != nil {
			done(-1, err)
			return
		}
		done(l.commit(batch), nil)
	}
	if l.hold {
		l.held = append(l.held, finish)
		return
	}
	finish(nil)
}

func (r *replica) AppendTransactional(term uint64, _ partition.Transaction, batch []byte, done func(int64, error)) {
	r.Append(term, batch, done)
}

func (r *replica) EndTransaction(term uint64, e partition.Ending, done func(int64, error)) {
	if r.log.ended[e.ProducerID] {
		done(-1, nil)
		return
	}
	m := record.Marker{ProducerID: e.ProducerID, Commit: e.Commit, Number: e.Number}
	batch, err := m.Batch(0)
	if err != nil {
		panic(err)
	}
	r.Append(term, batch, func(at int64, err error) {
		if err == nil {
			r.log.ended[e.ProducerID] = true
		}
		done(at, err)
	})
}

// commit adds a batch to the log and returns its base offset.
func (l *memLog) commit(batch []byte) int64 {
	h, err := record.ValidateOffsets(batch)
	if err != nil {
		panic(err)
	}
	base := l.end
	record.SetOffset(batch, base, int32(l.term))
	l.batches, l.end = append(l.batches, batch), base+int64(h.Count)
	return base
}

func (r *replica) Barrier(done func(error)) {
	if r.log.asked++; r.log.slow {
		r.log.rounds = append(r.log.rounds, done)
		return
	}
	if r.Leading() == 0 || r.log.cutOff[r.node] {
		done(&multiraft.NotLeaderError{LeaderNode: -1})
		return
	}
	done(nil)
}

func (r *replica) Read(offset int64, maxBytes int, _ []byte) (out []byte, err error) {
	if r.log.readError != nil {
		return nil, r.log.readError
	}
	for _, b := range r.log.batches {
		h, _ := record.ParseHeader(b)
		if h.LastOffset() < offset {
			continue
		}
		if len(out) > 0 && len(out)+len(b) > maxBytes {
			break
		}
		out = append(out, b...)
	}
	return out, nil
}

func (r *replica) Bounds() (start, end int64) { return r.log.start, r.log.end }

func name(i int) string { return fmt.Sprint("name", i) }

func (r *replica) OpenTransactions() (producers []int64) {
	for _, b := range r.log.batches {
		if h, _ := record.ParseHeader(b); h.IsTransactional() && !r.log.ended[h.ProducerID] {
			producers = append(producers, h.ProducerID)
		}
	}
	return producers
}

func (r *replica) PauseCompaction() (resume func()) { return func() {} }
