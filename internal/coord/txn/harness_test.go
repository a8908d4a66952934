package txn

import (
	"errors"
	"sort"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// world has several nodes with a coordinator on replicas of one partition, and the partitions of
// transactions. Everything runs on one thread.
type world struct {
	t       *testing.T
	clock   steppingClock
	log     *memLog
	nodes   []*Coordinator
	leader  int
	nextID  int64
	markers []marker
	topic   uuid.UUID     // that of the topic to which producers write
	away    bool          // the partitions do not answer
	ahead   time.Duration // of the first node's clock
	// postponed is how far the first node's expiry time lags.
	postponed time.Duration
}

// steppingClock lets the coordinators read their logs after time has passed.
type steppingClock struct {
	*clock.Sim
	w *world
}

func (c steppingClock) Advance(d time.Duration) {
	c.Sim.Advance(d)
	c.w.step()
}

// firstClock is the clock of the first node.
type firstClock struct {
	*clock.Sim
	w *world
}

func (c firstClock) Now() time.Time      { return c.Sim.Now().Add(c.w.ahead) }
func (c firstClock) Earliest() time.Time { return c.Now() }
func (c firstClock) Likely() time.Time   { return c.Now() }
func (c firstClock) Latest() time.Time   { return c.Now() }
func (c firstClock) Expiry() time.Time   { return c.Now().Add(-c.w.postponed) }

// marker is one that a partition was sent.
type marker struct {
	Partition
	partition.Ending
}

func newWorld(t *testing.T, nodes int, edits ...func(*Config)) *world {
	w := &world{t: t, log: &memLog{term: 1}, nextID: 100}
	w.clock = steppingClock{clock.NewSim(time.UnixMilli(1_700_000_000_000)), w}
	for n := range nodes {
		replica := &replica{w.log, n}
		clk := clock.Clock(w.clock.Sim)
		if n == 0 {
			clk = firstClock{w.clock.Sim, w}
		}
		cfg := Config{
			Clock: clk, Partitions: func() int32 { return 1 }, Log: func(int32) (coord.Log, bool) { return replica, true },
			End: w.end, Settings: defaultSettings(),
		}
		for _, edit := range edits {
			edit(&cfg)
		}
		c, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		w.nodes = append(w.nodes, c)
	}
	w.settle()
	return w
}

func (w *world) end(p Partition, e partition.Ending, done func(error)) {
	if w.away {
		done(multiraft.ErrStopped)
		return
	}
	w.markers = append(w.markers, marker{p, e})
	done(nil)
}

func (w *world) settle() {
	for _, c := range w.nodes {
		c.Observe()
	}
	w.step()
}

func (w *world) step() {
	for _, c := range w.nodes {
		for c.Step() {
		}
	}
}

// lead makes a node the leader, in a new term.
func (w *world) lead(node int) {
	w.leader, w.log.leader, w.log.term = node, node, w.log.term+1
	w.settle()
}

// who is a producer's id and epoch.
type who struct {
	id    int64
	epoch int16
}

// answered is the answer to a request.
type answered[T any] struct {
	t     *testing.T
	n     int
	value T
	err   error
}

func (a *answered[T]) set(v T, err error) { a.n, a.value, a.err = a.n+1, v, err }

func (a *answered[T]) waits() {
	a.t.Helper()
	if a.n != 0 {
		a.t.Fatalf("answered with %v, %v", a.value, a.err)
	}
}

func (a *answered[T]) ok() T {
	a.t.Helper()
	if a.n != 1 || a.err != nil {
		a.t.Fatalf("answered %d times: %v", a.n, a.err)
	}
	return a.value
}

func (a *answered[T]) is(want error) {
	a.t.Helper()
	if a.n != 1 || !errors.Is(a.err, want) {
		a.t.Fatalf("answered %d times: %v, %v; want %v", a.n, a.value, a.err, want)
	}
}

func (w *world) init(id string, have who) *answered[who] {
	a := &answered[who]{t: w.t}
	w.nextID++
	w.nodes[w.leader].Init(InitRequest{ID: id, TimeoutMs: 60_000, ProducerID: have.id, Epoch: have.epoch, NewProducerID: w.nextID},
		func(id int64, epoch int16, err error) { a.set(who{id, epoch}, err) })
	w.step()
	return a
}

var anew = who{-1, -1}

func (w *world) join(id string, p who, verify bool, partitions ...int32) *answered[int64] {
	a := &answered[int64]{t: w.t}
	req := JoinRequest{ID: id, ProducerID: p.id, Epoch: p.epoch, Verify: verify}
	for _, i := range partitions {
		req.Partitions = append(req.Partitions, Partition{Topic: "t", ID: w.topic, Index: i})
	}
	w.nodes[w.leader].Join(req, a.set)
	w.step()
	return a
}

func (w *world) finish(id string, p who, commit, raises bool) *answered[who] {
	a := &answered[who]{t: w.t}
	w.nodes[w.leader].End(EndRequest{ID: id, ProducerID: p.id, Epoch: p.epoch, Commit: commit, Raises: raises, NewProducerID: -1},
		func(id int64, epoch int16, err error) { a.set(who{id, epoch}, err) })
	w.step()
	return a
}

func (w *world) stateIs(id string, want State) {
	w.t.Helper()
	a := &answered[Description]{t: w.t}
	w.nodes[w.leader].Describe(id, a.set)
	w.step()
	if got := a.ok().State; got != want {
		w.t.Errorf("%s is %v, want %v", id, got, want)
	}
}

// list returns the leader's ids.
func (w *world) list(onlyOpen bool) map[string]State {
	w.t.Helper()
	cursors := &answered[[]Cursor]{t: w.t}
	w.nodes[w.leader].List(onlyOpen, cursors.set)

	states := map[string]State{}
	for _, at := range cursors.ok() {
		for !at.AtEnd() {
			page := &answered[Page]{t: w.t}
			w.nodes[w.leader].ListPage(at, page.set)
			w.step()
			for _, d := range page.ok().IDs {
				states[d.ID] = d.State
			}
			at = page.value.Next
		}
	}
	return states
}

// memLog is the log of a partition, of which every node has a replica.
type memLog struct {
	leader int
	term   uint64
	data   [][]byte
	reads  int
	end    int64
	hold   bool // appends wait
	held   []func(error)
}

type replica struct {
	*memLog
	node int
}

func (r *replica) Leading() uint64 {
	if r.leader != r.node {
		return 0
	}
	return r.term
}

func (r *replica) Append(term uint64, batch []byte, done func(int64, error)) {
	write := func(err error) {
		if err == nil && (r.leader != r.node || r.term != term) {
			err = &multiraft.NotLeaderError{LeaderNode: -1}
		}
		if err != nil {
			done(-1, err)
			return
		}
		base := r.end
		record.SetOffset(batch, base, int32(term))
		h, _ := record.ParseHeader(batch)
		r.data, r.end = append(r.data, batch), h.LastOffset()+1
		done(base, nil)
	}
	if r.hold {
		r.held = append(r.held, write)
		return
	}
	write(nil)
}

// release lets the appends go on that wait.
func (l *memLog) release(err error) {
	held := l.held
	l.held, l.hold = nil, false
	for _, f := range held {
		f(err)
	}
}

func (r *replica) AppendTransactional(uint64, partition.Transaction, []byte, func(int64, error)) {
	panic("the coordinator's own records belong to no transaction")
}

func (r *replica) EndTransaction(uint64, partition.Ending, func(int64, error)) {
	panic("the coordinator's own log has no transactions")
}

func (r *replica) Barrier(done func(error)) { done(nil) }

func (r *replica) Read(offset int64, maxBytes int, _ []byte) ([]byte, error) {
	r.reads++
	return readBatches(r.data, offset, maxBytes), nil
}

// readBatches is Log.Read for a list of batches.
func readBatches(batches [][]byte, offset int64, maxBytes int) (out []byte) {
	first := sort.Search(len(batches), func(i int) bool {
		h, _ := record.ParseHeader(batches[i])
		return h.LastOffset() >= offset
	})
	for _, b := range batches[first:] {
		if len(out) > 0 && len(out)+len(b) > maxBytes {
			break
		}
		out = append(out, b...)
	}
	return out
}

func (r *replica) Bounds() (start, end int64) { return 0, r.end }

func (r *replica) OpenTransactions() []int64 { return nil }

func (r *replica) PauseCompaction() (resume func()) { return func() {} }

// defaultSettings are Kafka's defaults.
func defaultSettings() Settings {
	return Settings{MaxTimeout: 15 * time.Minute, Expiration: 7 * 24 * time.Hour, ExpireInterval: time.Hour}
}
