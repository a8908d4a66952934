package group

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// world has several coordinators with replicas of one partition. Everything runs on one thread.
type world struct {
	t     testing.TB
	clock *clock.Sim
	log   *memLog
	nodes []*Coordinator
	ids   int
	// asked answers for the coordinators of transactions.
	asked func(req partition.JoinRequest, done func(number int64, err error))
}

// memLog is the log of one partition in memory: the committed batches, and which node leads.
type memLog struct {
	batches   [][]byte
	end       int64
	producers map[int64]*memProducer
	term      uint64
	leader    int
	hold      bool // appends wait until release
	held      []func(err error)
	fail      error // the error of all appends
	written   bool  // appends are committed although they fail
	slow      bool  // what has ended is reported in deliver
	reports   []func()
	reads     int
	paused    int                // pauses of compaction that have not ended
	committed func(batch []byte) // called with each committed batch; may be nil
}

// memProducer is what a partition knows of a producer of transactions.
type memProducer struct {
	epoch int16
	open  bool
	ended int64 // number of its last transaction that has ended
}

// replica is a node's replica of the log.
type replica struct {
	log  *memLog
	node int
}

func (r *replica) Leading() uint64 {
	if r.log.leader != r.node {
		return 0
	}
	return r.log.term
}

func (r *replica) Append(term uint64, batch []byte, done func(int64, error)) {
	if len(batch) > config.MaxBatchBytes {
		done(-1, partition.ErrRecordTooLarge)
		return
	}
	r.write(term, done, func() ([]byte, error) { return batch, nil })
}

func (r *replica) AppendTransactional(term uint64, t partition.Transaction, batch []byte, done func(int64, error)) {
	r.write(term, done, func() ([]byte, error) {
		h, err := record.ValidateOffsets(batch)
		if err != nil || !h.IsTransactional() {
			panic(fmt.Sprint("not a batch of a transaction: ", err))
		}
		p := r.log.producer(h.ProducerID)
		switch {
		case h.ProducerEpoch < p.epoch:
			return nil, partition.ErrInvalidProducerEpoch
		case !p.open && t.Number <= p.ended:
			return nil, partition.ErrTransaction
		}
		p.epoch, p.open = h.ProducerEpoch, true
		return batch, nil
	})
}

func (r *replica) EndTransaction(term uint64, e partition.Ending, done func(int64, error)) {
	r.write(term, done, func() ([]byte, error) {
		p := r.log.producer(e.ProducerID)
		if e.Number <= p.ended {
			return nil, nil
		}
		p.epoch, p.open, p.ended = max(p.epoch, e.Epoch), false, e.Number
		m := record.Marker{ProducerID: e.ProducerID, ProducerEpoch: e.Epoch, Commit: e.Commit,
			CoordinatorEpoch: e.CoordinatorEpoch, Number: e.Number, First: -1}
		return m.Batch(0)
	})
}

func (l *memLog) producer(id int64) *memProducer {
	if l.producers == nil {
		l.producers = map[int64]*memProducer{}
	}
	if l.producers[id] == nil {
		l.producers[id] = &memProducer{}
	}
	return l.producers[id]
}

// write writes the batch that prepare returns when its turn comes. Without a batch and an error,
// there is nothing to write.
func (r *replica) write(term uint64, done func(int64, error), prepare func() ([]byte, error)) {
	l := r.log
	finish := func(err error) {
		if err == nil && (l.leader != r.node || l.term != term) {
			err = &multiraft.NotLeaderError{LeaderNode: -1}
		}
		var batch []byte
		if err == nil {
			batch, err = prepare()
		}
		switch {
		case err != nil:
			l.report(func() { done(-1, err) })
		case batch == nil:
			done(-1, nil)
		default:
			base := l.commit(batch)
			l.report(func() { done(base, nil) })
		}
	}
	switch {
	case l.fail != nil:
		if l.written && len(l.held) == 0 && r.Leading() == term { // Nothing overtakes what waits.
			if batch, err := prepare(); err == nil && batch != nil {
				l.commit(batch)
			}
		}
		err := l.fail
		l.report(func() { done(-1, err) })
	case l.hold:
		l.held = append(l.held, finish)
	default:
		finish(nil)
	}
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
	if l.committed != nil {
		l.committed(batch)
	}
	return base
}

// report calls f now, or in deliver.
func (l *memLog) report(f func()) {
	if !l.slow {
		f()
		return
	}
	l.reports = append(l.reports, f)
}

// deliver makes the log fast again, after it has reported what has ended meanwhile.
func (l *memLog) deliver() {
	for len(l.reports) > 0 {
		f := l.reports[0]
		l.reports = l.reports[1:]
		f()
	}
	l.slow = false
}

func (r *replica) Barrier(done func(error)) {
	if r.Leading() == 0 {
		done(&multiraft.NotLeaderError{LeaderNode: -1})
		return
	}
	r.log.report(func() { done(nil) })
}

func (r *replica) Read(offset int64, maxBytes int, _ []byte) (out []byte, err error) {
	r.log.reads++
	if r.Leading() == 0 {
		return nil, &multiraft.NotLeaderError{LeaderNode: -1}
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

func (r *replica) Bounds() (int64, int64) { return 0, r.log.end }

func (r *replica) OpenTransactions() (producers []int64) {
	for id, p := range r.log.producers {
		if p.open {
			producers = append(producers, id)
		}
	}
	return producers
}

func (r *replica) PauseCompaction() (resume func()) {
	r.log.paused++
	return func() { r.log.paused-- }
}

// batchOf returns a batch of records with a timestamp in ms since 1970.
func batchOf(t testing.TB, now int64, records ...coord.Record) []byte {
	t.Helper()
	b := record.NewBuilder()
	for _, r := range records {
		b.Add(now, r.Key, r.Value)
	}
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return batch
}

// release completes the appends that wait, in order.
func (l *memLog) release(err error) {
	held := l.held
	l.held, l.hold = nil, false
	for _, f := range held {
		f(err)
	}
}

func newWorld(t testing.TB, nodes int, change ...func(*Config)) *world {
	w := &world{t: t, clock: clock.NewSim(time.UnixMilli(1_700_000_000_000)), log: &memLog{term: 1, leader: 0}}
	w.asked = func(_ partition.JoinRequest, done func(int64, error)) { done(1, nil) }
	for n := range nodes {
		r := &replica{w.log, n}
		cfg := Config{
			Clock: w.clock, Partitions: func() int32 { return 1 }, Log: func(int32) (coord.Log, bool) { return r, true },
			Join:  func(req partition.JoinRequest, done func(int64, error)) { w.asked(req, done) },
			NewID: func() string { w.ids++; return fmt.Sprintf("id%d", w.ids) }, Settings: DefaultSettings(),
		}
		for _, c := range change {
			c(&cfg)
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

// settle lets every node notice which one leads, and lets that one load.
func (w *world) settle() {
	for _, c := range w.nodes {
		c.Observe()
		for c.Step() {
		}
	}
}

// move makes a node the leader, and lets all nodes notice it.
func (w *world) move(node int) {
	w.log.deliver()
	w.log.leader, w.log.term = node, w.log.term+1
	held := w.log.held
	w.log.held, w.log.hold = nil, false
	for _, f := range held {
		f(&multiraft.NotLeaderError{LeaderNode: -1})
	}
	w.settle()
}

// lead returns the coordinator on the leader.
func (w *world) lead() *Coordinator { return w.nodes[w.log.leader] }

// list returns what the leader lists.
func (w *world) list(states, types []string) (list []Listed, err error) {
	w.lead().List(states, types, func(l []Listed, e error) { list, err = l, e })
	return list, err
}

// call is a request and its outcome.
type call[R any] struct {
	t     testing.TB
	what  string
	ended bool
	value R
	err   error
}

func (c *call[R]) done(v R, err error) {
	if c.ended {
		c.t.Fatalf("%s was answered twice", c.what)
	}
	c.ended, c.value, c.err = true, v, err
}

// get returns the answer. The request must have been answered.
func (c *call[R]) get() (R, error) {
	c.t.Helper()
	if !c.ended {
		c.t.Fatalf("%s: no answer", c.what)
	}
	return c.value, c.err
}

func (c *call[R]) ok() R {
	c.t.Helper()
	v, err := c.get()
	if err != nil {
		c.t.Fatalf("%s: %v", c.what, err)
	}
	return v
}

func (c *call[R]) is(want error) R {
	c.t.Helper()
	v, err := c.get()
	if !errors.Is(err, want) {
		c.t.Fatalf("%s: %v, want %v", c.what, err, want)
	}
	return v
}

func (c *call[R]) waits() {
	c.t.Helper()
	if c.ended {
		c.t.Fatalf("%s: answered with %+v, %v; it should wait", c.what, c.value, c.err)
	}
}

func (w *world) join(req JoinRequest) *call[JoinResult] {
	c := &call[JoinResult]{t: w.t, what: fmt.Sprintf("join of %q", req.Member)}
	w.lead().Join(req, c.done)
	return c
}

func (w *world) sync(req SyncRequest) *call[SyncResult] {
	c := &call[SyncResult]{t: w.t, what: fmt.Sprintf("sync of %q", req.Member)}
	w.lead().Sync(req, c.done)
	return c
}

func (w *world) heartbeat(req HeartbeatRequest) error {
	c := &call[struct{}]{t: w.t, what: "heartbeat"}
	w.lead().Heartbeat(req, func(err error) { c.done(struct{}{}, err) })
	_, err := c.get()
	return err
}

func (w *world) beat(member string, generation int32) error {
	return w.heartbeat(HeartbeatRequest{Group: "g", Member: member, Generation: generation})
}

func (w *world) leave(members ...LeaveMember) ([]error, error) {
	c := &call[[]error]{t: w.t, what: "leave"}
	w.lead().Leave("g", members, c.done)
	return c.get()
}

func (w *world) commit(req CommitRequest) *call[[]error] {
	c := &call[[]error]{t: w.t, what: "commit"}
	if req.Group == "" {
		req.Group = "g"
	}
	if req.RetentionMs == 0 {
		req.RetentionMs = -1
	}
	w.lead().Commit(req, c.done)
	return c
}

func (w *world) fetch(group string) []FetchedOffset {
	w.t.Helper()
	c := &call[[]FetchedOffset]{t: w.t, what: "fetch"}
	w.lead().Fetch(FetchRequest{Group: group, Epoch: -1, All: true}, c.done)
	return c.ok()
}

func (w *world) describe(group string) *call[Description] {
	c := &call[Description]{t: w.t, what: "describe"}
	w.lead().Describe(group, c.done)
	return c
}

// state returns the state of a classic group.
func (w *world) state(group string) State {
	v, _ := w.describe(group).get()
	return v.State
}

func (w *world) delete(group string) *call[struct{}] {
	c := &call[struct{}]{t: w.t, what: "delete"}
	w.lead().Delete(group, func(err error) { c.done(struct{}{}, err) })
	return c
}

// request returns the join of a consumer, with defaults.
func request(member string, change ...func(*JoinRequest)) JoinRequest {
	r := JoinRequest{
		Group: "g", Member: member, ClientID: "client", ClientHost: "/10.0.0.1", SessionTimeout: 10_000, RebalanceTimeout: 60_000,
		ProtocolType: "consumer", Protocols: []Protocol{{"range", []byte("sub")}},
	}
	for _, c := range change {
		c(&r)
	}
	return r
}

func static(instance string) func(*JoinRequest) {
	return func(r *JoinRequest) { r.Instance = &instance }
}

// stable creates a group with n members that have their assignments, and returns their ids, the
// leader first.
func (w *world) stable(n int, change ...func(*JoinRequest)) (ids []string, generation int32) {
	w.t.Helper()
	var joins []*call[JoinResult]
	for range n {
		joins = append(joins, w.join(request("", change...)))
	}
	for !joins[n-1].ended {
		w.clock.Advance(time.Second)
	}
	var leader JoinResult
	for _, j := range joins {
		r := j.ok()
		if r.Member == r.Leader {
			leader = r
			ids = append([]string{r.Member}, ids...)
		} else {
			ids = append(ids, r.Member)
		}
	}
	w.assign(leader)
	for _, id := range ids[1:] {
		w.sync(SyncRequest{Group: "g", Generation: leader.Generation, Member: id}).ok()
	}
	if s := w.state("g"); s != Stable {
		w.t.Fatalf("the group is %v", s)
	}
	return ids, leader.Generation
}

// assign sends the sync of the leader. The assignment of each member contains its id.
func (w *world) assign(leader JoinResult) *call[SyncResult] {
	req := SyncRequest{Group: "g", Generation: leader.Generation, Member: leader.Member}
	for _, m := range leader.Members {
		req.Assignments = append(req.Assignments, Assignment{m.ID, []byte("for " + m.ID)})
	}
	return w.sync(req)
}
