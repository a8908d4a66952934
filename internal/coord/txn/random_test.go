package txn

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// TestTransactionsEndInOneWay runs producers that write, commit, abort, are restarted and get no
// answers, while the coordinator moves, evicts their ids, its writes fail, its log is compacted and markers come late
// or twice. It checks:
//   - All records of a transaction have the same outcome, which is the one that the producer was
//     told. Records of deleted topics have none.
//   - A producer is fenced only if another one came after it. After a timeout it can ask for its
//     new epoch.
//   - A coordinator that reads the log has the state of the one that wrote it.
func TestTransactionsEndInOneWay(t *testing.T) {
	long.OneThread(t)
	seen := map[string]int{}
	for seed := range testenv.Seeds(0, long.Or[uint64](12, 200)).All() {
		runRandom(t, seed, seen)
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	t.Log(seen)
}

// randomPart models the transactions in a partition of a topic.
type randomPart struct {
	topic     uuid.UUID
	producers map[int64]*randomProducer
}

type randomProducer struct {
	epoch int16
	open  bool
	ended int64
	tags  []int // of the open transaction's records
}

type skewed struct {
	*clock.Sim
	ahead *time.Duration
}

func (c skewed) Now() time.Time { return c.Sim.Now().Add(*c.ahead) }

type randomModel struct {
	t       *testing.T
	rnd     *rand.Rand
	clock   *clock.Sim
	ahead   []*time.Duration
	log     *randomLog
	nodes   []*Coordinator
	parts   []*randomPart
	clients []*randomClient
	late    []func()
	nextID  int64
	tags    int
	outcome map[int]map[bool]int // by tag: how many records were committed and aborted
	told    map[int]string
	inits   map[string]int // by transactional id: new producers so far
	seen    map[string]int
	trace   []string
	away    bool
}

func (m *randomModel) note(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *randomModel) errorf(format string, args ...any) {
	m.t.Errorf(format, args...)
	for _, l := range m.trace[max(0, len(m.trace)-traceLines):] {
		m.t.Log(l)
	}
}

// randomClient is a producer.
type randomClient struct {
	name      string
	id        string
	v2        bool
	p         who
	init      int // the number of its own init
	busy      bool
	seq       int // of the request whose answer counts
	tag       int // of its transaction, 0 if there is none
	writes    int // under way
	failed    bool
	mayResume bool   // its transaction has timed out, and it asks for its new epoch
	ending    int    // 1 commits, 2 aborts
	added     [3]int // by partition: the transaction to which the client of the first version has added it
}

func (m *randomModel) lead() *Coordinator { return m.nodes[m.log.leader] }

func (m *randomModel) settle() {
	for _, c := range m.nodes {
		c.Observe()
		for c.Step() {
		}
	}
}

func runRandom(t *testing.T, seed uint64, seen map[string]int) {
	m := &randomModel{t: t, rnd: rand.New(rand.NewPCG(seed, 7)), clock: clock.NewSim(time.UnixMilli(1_700_000_000_000)), log: &randomLog{term: 1},
		nextID: 100, outcome: map[int]map[bool]int{}, told: map[int]string{}, inits: map[string]int{}, seen: seen}
	for range 3 {
		m.parts = append(m.parts, m.newTopic())
	}
	skew := seed%4 == 3
	for n := range 3 {
		r := &randomReplica{l: m.log, node: n}
		ahead := new(time.Duration)
		m.ahead = append(m.ahead, ahead)
		set := defaultSettings()
		if seed%3 == 0 {
			set.Expiration, set.ExpireInterval = 40*time.Second, 10*time.Second
		}
		c, err := New(Config{Clock: skewed{m.clock, ahead}, Partitions: func() int32 { return 1 }, Log: func(int32) (coord.Log, bool) { return r, true },
			End: m.end, Settings: set, OpenBytes: []int64{0, 1000, 1000, 2400, 2400}[seed%5]})
		if err != nil {
			t.Fatal(err)
		}
		m.nodes = append(m.nodes, c)
	}
	// One id has nearly used up its epochs.
	f := newMetadata(50)
	f.epoch, f.timeout, f.updated = maxEpoch-int16(m.rnd.IntN(6)), 20_000, m.clock.Now().UnixMilli()
	b := record.NewBuilder()
	r := f.record("x")
	b.Add(0, r.Key, r.Value)
	batch, _ := b.Build()
	m.log.commit(batch)
	m.settle()
	for i := range 4 {
		c := &randomClient{name: fmt.Sprint("c", i), id: []string{"x", "y"}[i%2], v2: m.rnd.IntN(3) > 0, p: anew}
		m.clients = append(m.clients, c)
	}
	active := m.clients[:2+m.rnd.IntN(3)]
	for step := range 400 {
		m.disturb(skew)
		for _, c := range active {
			m.act(c)
		}
		m.check()
		if t.Failed() {
			m.t.Logf("step %d", step)
			return
		}
		m.clock.Advance(time.Duration(m.rnd.IntN(600)) * time.Millisecond)
		for len(m.late) > 0 && m.rnd.IntN(2) == 0 {
			m.deliver()
		}
	}
	m.heal()
	for range 200 {
		m.clock.Advance(time.Second)
		m.heal()
	}
	for i, p := range m.parts {
		for id, q := range p.producers {
			if q.open {
				m.errorf("the transaction of producer %d in partition %d is still open", id, i)
			}
		}
	}
	m.check()
	m.verdicts()
}

// newTopic returns the partition of a new topic, whose name is that of an earlier one.
func (m *randomModel) newTopic() *randomPart {
	p := &randomPart{producers: map[int64]*randomProducer{}}
	for i := range p.topic {
		p.topic[i] = byte(m.rnd.Uint32())
	}
	return p
}

func (m *randomModel) heal() {
	m.log.fail, m.away = nil, false
	m.log.release(nil)
	m.settle()
	for len(m.late) > 0 {
		m.deliver()
	}
}

func (m *randomModel) deliver() {
	i := m.rnd.IntN(len(m.late))
	f := m.late[i]
	m.late = append(m.late[:i:i], m.late[i+1:]...)
	f()
}

func (m *randomModel) disturb(skew bool) {
	switch m.rnd.IntN(40) {
	case 0, 1:
		n := m.rnd.IntN(3)
		m.note("move to %d", n)
		m.log.leader, m.log.term = n, m.log.term+1
		held := m.log.held
		m.log.held, m.log.hold = nil, false
		for _, f := range held {
			f(nil)
		}
		m.settle()
	case 2:
		m.log.hold = true
		m.note("hold")
	case 3:
		m.log.fail, m.log.written = multiraft.ErrOverloaded, false
		m.note("fail")
	case 4:
		m.log.fail, m.log.written = multiraft.ErrUnknownOutcome, m.rnd.IntN(2) == 0
		m.note("unknown, written %v", m.log.written)
	case 5:
		m.compact()
	case 6:
		m.away = true
	case 7:
		if skew {
			*m.ahead[m.rnd.IntN(3)] = time.Duration(m.rnd.IntN(120)-60) * time.Second
		}
	case 8, 9, 10, 11, 12:
		m.log.release(nil)
	case 13:
		if i := m.rnd.IntN(len(m.parts)); m.rnd.IntN(4) == 0 {
			m.note("topic %d is deleted and created again", i)
			m.seen["created again"]++
			m.parts[i] = m.newTopic()
		}
	default:
		m.log.fail, m.away = nil, false
		m.settle()
	}
}

func (m *randomModel) compact() {
	last := map[string]int{}
	for i, b := range m.log.batches {
		_ = record.Records(b, 1<<20, func(r record.Record) error { last[string(r.Key)] = i; return nil })
	}
	var out [][]byte
	for i, b := range m.log.batches {
		keep := i == len(m.log.batches)-1
		_ = record.Records(b, 1<<20, func(r record.Record) error {
			keep = keep || last[string(r.Key)] == i && (r.Value != nil || m.rnd.IntN(2) == 0)
			return nil
		})
		if keep {
			out = append(out, b)
		}
	}
	m.log.batches = out
}

// end writes a marker, now or later, perhaps twice. The answer may come late or be an error.
func (m *randomModel) end(p Partition, e partition.Ending, done func(error)) {
	if m.away {
		done(multiraft.ErrStopped)
		return
	}
	part := m.parts[p.Index]
	write := func() error {
		if p.ID != part.topic {
			return nil // deleted
		}
		q := part.producer(e.ProducerID)
		if e.Number <= q.ended {
			return nil
		}
		if e.Epoch < q.epoch {
			m.errorf("a marker of %d/%d number %d for partition %d, which has epoch %d", e.ProducerID, e.Epoch, e.Number, p.Index, q.epoch)
			return partition.ErrInvalidProducerEpoch
		}
		m.note("marker p%d %d/%d n%d commit %v: %v", p.Index, e.ProducerID, e.Epoch, e.Number, e.Commit, q.tags)
		for _, tag := range q.tags {
			if m.outcome[tag] == nil {
				m.outcome[tag] = map[bool]int{}
			}
			m.outcome[tag][e.Commit]++
		}
		q.open, q.tags, q.ended, q.epoch = false, nil, e.Number, max(q.epoch, e.Epoch)
		return nil
	}
	switch m.rnd.IntN(6) {
	case 0:
		m.late = append(m.late, func() { done(write()) })
	case 1:
		_ = write()
		done(multiraft.ErrUnknownOutcome)
	case 2:
		err := write()
		m.late = append(m.late, func() { done(err) }, func() { _ = write() })
	default:
		done(write())
	}
}

func (p *randomPart) producer(id int64) *randomProducer {
	if p.producers[id] == nil {
		p.producers[id] = &randomProducer{epoch: -1}
	}
	return p.producers[id]
}

func retriable(err error) bool {
	return errors.Is(err, ErrNotCoordinator) || errors.Is(err, ErrLoading) || errors.Is(err, ErrNotAvailable) || errors.Is(err, ErrConcurrent)
}

// once returns the function that takes the answer of a request. The answer may be lost. Then the
// client sends the request again.
func (m *randomModel) once(c *randomClient, f func(p who, err error)) func(int64, int16, error) {
	c.busy = true
	c.seq++
	seq, lost := c.seq, m.rnd.IntN(6) == 0
	return func(id int64, epoch int16, err error) {
		if c.seq != seq {
			return
		}
		c.busy = false
		if lost {
			m.note("%s: the answer %d/%d %v is lost", c.name, id, epoch, err)
			m.seen["lost"]++
			return
		}
		f(who{id, epoch}, err)
	}
}

func (m *randomModel) timedOut() (n int64) {
	for _, c := range m.nodes {
		n += c.counters.timedOut.Load()
	}
	return n
}

// fenced is called when a client is told that it is not the producer any more.
func (m *randomModel) fenced(c *randomClient, what string, err error) {
	m.note("%s: %s: %v", c.name, what, err)
	m.seen["fenced"]++
	expired := errors.Is(err, ErrUnknownProducer)
	if m.inits[c.id] == c.init && !expired && what != "init" && m.timedOut() > 0 {
		if c.tag != 0 && m.told[c.tag] == "" {
			m.told[c.tag] = "unknown"
		}
		c.mayResume, c.tag, c.ending, c.failed = true, 0, 0, false
		return
	}
	if m.inits[c.id] == c.init && !expired {
		m.errorf("%s (%s, %v) is fenced by nobody: %s: %v", c.name, c.id, c.p, what, err)
	}
	if c.tag != 0 && m.told[c.tag] == "" {
		m.told[c.tag] = "unknown"
	}
	c.p, c.tag, c.ending, c.failed, c.mayResume = anew, 0, 0, false, false
}

func (m *randomModel) act(c *randomClient) {
	if c.busy {
		if m.rnd.IntN(30) == 0 { // The client gives up waiting, and sends the request again.
			c.busy = false
			c.seq++
		}
		return
	}
	switch {
	case c.mayResume:
		m.nextID++
		m.note("%s: goes on after %v", c.name, c.p)
		m.lead().Init(InitRequest{ID: c.id, TimeoutMs: 20_000, ProducerID: c.p.id, Epoch: c.p.epoch,
			NewProducerID: m.nextID}, m.once(c, func(p who, err error) {
			m.note("%s: goes on as %v %v", c.name, p, err)
			switch {
			case err == nil:
				m.seen["goes on"]++
				c.p, c.mayResume = p, false
			case errors.Is(err, ErrFenced), errors.Is(err, ErrUnknownProducer):
				m.fenced(c, "init", err)
			case !retriable(err):
				m.errorf("init of %v: %v", c.p, err)
			}
		}))
	case c.p == anew:
		if m.rnd.IntN(10) > 0 {
			return
		}
		m.inits[c.id]++
		c.init = m.inits[c.id]
		m.nextID++
		m.note("%s: init %s", c.name, c.id)
		m.lead().Init(InitRequest{ID: c.id, TimeoutMs: 20_000, ProducerID: -1, Epoch: -1, NewProducerID: m.nextID}, m.once(c, func(p who, err error) {
			m.note("%s: is %v %v", c.name, p, err)
			if err == nil {
				c.p = p
			} else if !retriable(err) {
				m.errorf("init: %v", err)
			}
		}))
	case c.ending > 0:
		if c.writes > 0 && !(c.v2 && c.ending == 2) {
			return
		}
		commit := c.ending == 1
		m.nextID++
		m.note("%s: end %v commit %v", c.name, c.p, commit)
		tag := c.tag
		m.lead().End(EndRequest{ID: c.id, ProducerID: c.p.id, Epoch: c.p.epoch, Commit: commit, Raises: c.v2,
			NewProducerID: m.nextID}, m.once(c, func(p who, err error) {
			m.note("%s: ended tag %d: %v %v", c.name, tag, p, err)
			switch {
			case err == nil:
				m.told[tag] = map[bool]string{true: "committed", false: "aborted"}[commit]
				m.seen[m.told[tag]]++
				if c.v2 {
					c.p = p
				}
				c.tag, c.ending, c.failed = 0, 0, false
			case retriable(err):
			case errors.Is(err, ErrFenced), errors.Is(err, ErrUnknownProducer):
				m.fenced(c, "end", err)
			case errors.Is(err, ErrState) && commit && c.v2 && m.timedOut() > 0:
				c.ending = 2 // It has timed out. The producer aborts, which gives it a new epoch.
			default:
				m.errorf("%s: end commit %v: %v", c.name, commit, err)
			}
		}))
	case c.tag == 0:
		if m.rnd.IntN(5) == 0 {
			m.tags++
			c.tag = m.tags
			c.failed = false
		}
	case m.rnd.IntN(4) == 0 && c.writes == 0 && len(m.outcome) >= 0:
		c.ending = 1
		if c.failed || m.rnd.IntN(4) == 0 {
			c.ending = 2
		}
		if !c.v2 && !m.wrote(c) { // A client of the first version does not end what it has not begun.
			c.ending, c.tag = 0, 0
		}
		if c.v2 && c.ending == 1 && !m.wrote(c) {
			c.ending, c.tag = 0, 0
		}
	case m.rnd.IntN(60) == 0 && c.writes == 0:
		m.note("%s: forgets tag %d", c.name, c.tag) // It crashes or hangs.
		m.told[c.tag] = "unknown"
		c.p, c.tag = anew, 0
	default:
		m.write(c)
	}
}

func (m *randomModel) wrote(c *randomClient) bool {
	for _, p := range m.parts {
		for _, q := range p.producers {
			for _, tag := range q.tags {
				if tag == c.tag {
					return true
				}
			}
		}
	}
	return m.outcome[c.tag] != nil
}

// write writes a record of the client's transaction to a partition, which first asks the
// coordinator.
func (m *randomModel) write(c *randomClient) {
	i, tag, by := m.rnd.IntN(len(m.parts)), c.tag, c.p
	part := m.parts[i]
	c.writes++
	finish := func(err error) {
		c.writes--
		if err != nil && c.tag == tag {
			c.failed = true
		}
	}
	place := func(number int64) {
		q := part.producer(by.id)
		switch {
		case by.epoch < q.epoch, q.open && by.epoch != q.epoch, !q.open && number <= q.ended:
			m.note("%s: tag %d p%d by %v n%d is refused: %+v", c.name, tag, i, by, number, *q)
			finish(partition.ErrTransaction)
			return
		}
		q.open, q.epoch, q.tags = true, by.epoch, append(q.tags, tag)
		m.note("%s: tag %d p%d by %v n%d", c.name, tag, i, by, number)
		finish(nil)
	}
	isOpen := func() bool { q := part.producer(by.id); return q.open && q.epoch == by.epoch }
	if isOpen() && (c.v2 || c.added[i] == tag) {
		place(0)
		return
	}
	parts := []Partition{{Topic: "t", ID: part.topic, Index: int32(i)}}
	ask := func(verify bool, then func(int64, error)) {
		m.lead().Join(JoinRequest{ID: c.id, ProducerID: by.id, Epoch: by.epoch, Partitions: parts, Verify: verify}, then)
	}
	joined := func(number int64, err error) {
		if err != nil {
			m.note("%s: tag %d p%d join by %v: %v", c.name, tag, i, by, err)
			finish(err)
			return
		}
		if c.v2 && m.rnd.IntN(4) == 0 {
			m.late = append(m.late, func() { place(number) })
			return
		}
		place(number)
	}
	if c.v2 || c.added[i] == tag {
		ask(!c.v2, joined)
		return
	}
	ask(false, func(_ int64, err error) {
		if err != nil {
			finish(err)
			return
		}
		if c.tag == tag {
			c.added[i] = tag
		}
		if isOpen() {
			place(0)
			return
		}
		ask(true, joined)
	})
}

// check compares the leader's state with that of a coordinator that reads the log.
func (m *randomModel) check() {
	if len(m.log.held) > 0 || m.log.fail != nil {
		return
	}
	read := func(c *Coordinator) map[string]txnMetadata {
		out := map[string]txnMetadata{}
		c.EachServing(func(st coord.State) {
			for _, t := range st.(*shard).ids {
				if t.writing || t.epoch < 0 {
					continue
				}
				f := t.txnMetadata
				if f.state.isEnding() {
					f = f.complete(0) // The completed state is not always written.
				}
				f.updated = 0
				if len(f.partitions) == 0 {
					f.partitions = nil
				}
				out[t.id] = f
			}
		})
		return out
	}
	have := read(m.lead())
	if len(have) == 0 {
		return
	}
	logged := map[string][]byte{}
	for _, b := range m.log.batches {
		_ = record.Records(b, 1<<20, func(r record.Record) error {
			logged[string(r.Key)] = slices.Clone(r.Value)
			return nil
		})
	}
	for id, f := range have {
		g, err := parseMetadata(logged[string(keyOf(id))])
		if err != nil {
			m.errorf("%s is %+v, and the log does not have it", id, f)
			continue
		}
		if g.state.isEnding() {
			g = g.complete(0)
		}
		g.updated = 0
		if len(g.partitions) == 0 {
			g.partitions = nil
		}
		if !reflect.DeepEqual(f, g) {
			m.errorf("%s is\n%+v, the log has\n%+v", id, f, g)
		}
	}
}

func (m *randomModel) verdicts() {
	for tag := 1; tag <= m.tags; tag++ {
		o := m.outcome[tag]
		if o[true] > 0 && o[false] > 0 {
			m.errorf("tag %d: %d records committed and %d aborted (told %s)", tag, o[true], o[false], m.told[tag])
		}
		if m.told[tag] == "committed" && o[false] > 0 || m.told[tag] == "aborted" && o[true] > 0 {
			m.errorf("tag %d was told %s: %v", tag, m.told[tag], o)
		}
	}
}

// traceLines is how many of the last events a failure prints.
var traceLines = func() int {
	if n, err := strconv.Atoi(os.Getenv("CHRONIK_TXN_TRACE")); err == nil {
		return n
	}
	return 80
}()
