package partition

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"testing"
	"time"
	"uuid"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

const testGroup = 7

// cluster stands for a raft group: one log to which the test commits, and nodes that apply it when
// the test says so. It keeps multiraft's promises to a state machine. Everything runs on one
// thread, and nothing fails unless the test wants it.
type cluster struct {
	t            *testing.T
	filledFrom   int64 // the offset at which the last call of fill began
	clk          *clock.Sim
	cfg          TopicConfig
	limits       Limits
	join         func(JoinRequest, func(int64, error)) // ManagerConfig.Join
	nodes        []*node
	log          []*raftpb.Entry // committed, log[0] has index 2
	term         uint64
	leader       *node
	pending      []proposedEntry // proposed by the leader, not committed
	net          []message
	drop         func(env transport.Envelope) (copies int) // nil: one of each
	registering  func(*node, *Partition)                   // runs while a replica is registered; may be nil
	founders     []uint64                                  // replicas that initialised the Raft group; nil: all
	throttleable bool                                      // the Raft group commits without the replica that catches up
	unlisted     *node                                     // a member that the others' metadata lack
	addedAt      uint64                                    // raft index below which each replica is the only member that it knows
	removed      *node                                     // no member any more, but still in the followers' metadata
	removedAt    uint64                                    // raft index of that change
}

type proposedEntry struct {
	entry *raftpb.Entry
	bound []multiraft.Proposal
	by    *node
}

type message struct {
	to, from int
	env      transport.Envelope
}

// node is one replica: its disk, its checkpoint and its manager. It is the Host and the Replica of
// its partition.
type node struct {
	c         *cluster
	id        int
	fs        *vfs.Mem
	bad       map[string]byteRange // by file, the bytes that can't be read
	lines     slog.Handler         // gets the log from the next start on; may be nil
	restored  bool                 // ManagerConfig.Restored
	cp        wal.Checkpoint
	known     bool
	removed   bool
	m         *Manager
	p         *Partition
	applied   uint64
	places    map[uint64]extent.Location // by raft index
	queue     []multiraft.Proposal
	waiting   []proposedEntry
	ready     bool
	fatal     error
	unfit     bool
	fenced    bool
	stepsDown bool
	full      error
	lastCP    int
	holdCP    bool              // checkpoints wait in cps, until syncCP or a crash that happens to keep some
	cps       []checkpointWrite // in the order handed over
}

type checkpointWrite struct {
	cp   wal.Checkpoint
	done func(error)
}

func newCluster(t *testing.T, n int, change func(c *cluster)) *cluster {
	t.Helper()
	c := startCluster(t, n, change)
	t.Cleanup(c.stop)
	return c
}

// startCluster is newCluster for a caller that stops the cluster itself.
func startCluster(t *testing.T, n int, change func(c *cluster)) *cluster {
	t.Helper()
	c := &cluster{t: t, clk: clock.NewSim(time.UnixMilli(1_700_000_000_000)), term: 1}
	c.cfg = defaultTopicConfig(segment.Config{SegmentBytes: 4 << 10, RetentionBytes: -1, RetentionAge: -1})
	c.limits = Limits{DeltaChunkBytes: 1 << 10, MaintenanceInterval: time.Minute, Seals: index.Geometry{BlockBytes: 1, PageEntries: 8}}
	if change != nil {
		change(c)
	}
	for i := range n {
		nd := &node{c: c, id: i, fs: vfs.NewMem(uint64(i + 1))}
		nd.fs.SetNow(c.clk.Now)
		c.nodes = append(c.nodes, nd)
		nd.open()
	}
	return c
}

// unbuffered is for tests about files: each append reaches its file at once, and is flushed after a FlushInterval.
func unbuffered(c *cluster) { c.limits.BufferBytes = 1 }

// buffering is a choice of Limits.BufferBytes and Limits.PieceBytes.
type buffering struct{ pool, piece int64 }

// bufferings lead the small batches of the random tests through all states of a tail.
var bufferings = []buffering{
	{1 << 20, 256 << 10}, // Only a flush that is asked for writes them.
	{1 << 20, 6 << 10},   // The larger ones are written through, and pieces fill.
	{4 << 10, 64 << 10},  // The pool runs out, so that tails are written back.
	{1 << 20, 16 << 10},  // All are buffered, and pieces fill.
	{1, 256 << 10},       // None is buffered.
}

func drawBuffering(seed uint64) buffering { return bufferings[seed%uint64(len(bufferings))] }

func (b buffering) set(l *Limits) {
	l.BufferBytes = b.pool
	l.PieceBytes = b.piece
}

func (c *cluster) stop() {
	for _, nd := range c.nodes {
		nd.stop()
	}
}

func (c *cluster) topic() (*metadata.Topic, *metadata.Partition) {
	p := &metadata.Partition{Index: 0, Group: testGroup, Founders: c.founders}
	for i := range max(len(c.nodes), 1) {
		p.Replicas = append(p.Replicas, metadata.Replica{ID: uint64(100 + i), Node: int32(i), Dir: uuid.UUID{byte(i + 1)}})
	}
	return &metadata.Topic{Name: "t", Partitions: []*metadata.Partition{p}}, p
}

func (nd *node) tryOpen() error {
	m, err := NewManager(ManagerConfig{
		FS: nd.fs, Dir: "/data", Clock: nd.c.clk, Host: nd, Files: segment.NewFiles(badPages{nd.fs, nd}, 64), Logger: slog.New(cmp.Or(nd.lines, slog.DiscardHandler)),
		Configs:  func(string) TopicConfig { return nd.c.cfg },
		Writable: func(bool) error { return nd.full },
		OnFatal:  func(err error) { nd.fatal = err },
		Limits:   nd.c.limits,
		Join:     nd.c.join,
		Restored: nd.restored,
	})
	if err != nil {
		return err
	}
	nd.m = m
	topic, part := nd.c.topic()
	for len(part.Replicas) <= nd.id {
		i := len(part.Replicas)
		part.Replicas = append(part.Replicas, metadata.Replica{ID: uint64(100 + i), Node: int32(i), Dir: uuid.UUID{byte(i + 1)}})
	}
	return m.Open(topic, part, part.Replicas[nd.id])
}

func (nd *node) open() {
	nd.c.t.Helper()
	if err := nd.tryOpen(); err != nil {
		nd.c.t.Fatalf("node %d: %v", nd.id, err)
	}
	nd.p, _ = nd.m.Lookup("t", 0)
	nd.applied = max(nd.cp.Index, 1)
}

func (nd *node) stop() {
	if nd.m != nil {
		_ = nd.m.Close()
	}
	if nd.p != nil {
		_ = nd.p.Close()
	}
}

// crash cuts the power, or kills the process if kill is set, and starts the node again.
func (nd *node) crash(seed uint64, kill bool) {
	nd.c.t.Helper()
	nd.down(seed, kill)
	nd.open()
}

func (nd *node) down(seed uint64, kill bool) {
	if nd.c.leader == nd {
		nd.c.depose(false)
	}
	nd.failAll(multiraft.ErrUnknownOutcome)
	if kill {
		nd.fs.Kill()
	} else {
		nd.fs.Crash(seed)
	}
	nd.m.mu.Lock()
	nd.m.closed = true // its timers must not do anything any more
	nd.m.mu.Unlock()
	nd.p.role.Close()
	nd.m, nd.p = nil, nil
	nd.fatal, nd.places = nil, nil
	for _, w := range nd.cps[:int(seed%uint64(len(nd.cps)+1))] { // written, as the kernel happened to, and nobody was told
		if w.cp.Index >= nd.cp.Index {
			nd.cp = w.cp
		}
	}
	nd.cps = nil
}

func (nd *node) failAll(err error) {
	q, w := nd.queue, nd.waiting
	nd.queue, nd.waiting = nil, nil
	for _, f := range w {
		for _, p := range f.bound {
			p.Done(err)
		}
	}
	for _, p := range q {
		p.Done(err)
	}
}

// These methods implement Host.

func (nd *node) Create(group uint64, cp wal.Checkpoint) error {
	nd.cp, nd.known = cp, true
	return nil
}

func (nd *node) Save(_ uint64, cp wal.Checkpoint, done func(error)) {
	nd.cp = cp
	done(nil)
}

func (nd *node) Register(o Registration) (Replica, error) {
	nd.unfit, nd.fenced = o.Ineligible, false
	if nd.c.registering != nil {
		nd.c.registering(nd, o.SM.(*Partition))
	}
	return replicaOf{nd}, nil
}

func (nd *node) Unregister(_ string, _ int32, done func()) error {
	if nd.c.leader == nd {
		nd.c.depose(false)
	}
	err := nd.p.Close()
	done()
	return err
}

func (nd *node) Remove(group uint64, done func(error)) {
	nd.removed = true
	done(nil)
}

func (nd *node) Checkpoint(group uint64) (wal.Checkpoint, bool, error) {
	if nd.removed {
		return wal.Checkpoint{}, false, ErrUnknownPartition
	}
	return nd.cp, nd.known, nil
}

type raftEntry = *raftpb.Entry

// withData returns an entry that differs from e only in its data.
func withData(e raftEntry, data []byte) raftEntry {
	return &raftpb.Entry{Type: e.Type, Term: e.Term, Index: e.Index, Data: data}
}

type replicaOf struct{ nd *node }

func (r replicaOf) Enqueue(p multiraft.Proposal) {
	if r.nd.c.leader != r.nd {
		p.Done(&multiraft.NotLeaderError{LeaderNode: -1})
		return
	}
	r.nd.queue = append(r.nd.queue, p)
}

func (r replicaOf) ReadIndex(done func(error)) {
	if r.nd.c.leader != r.nd || !r.nd.ready {
		done(&multiraft.NotLeaderError{LeaderNode: -1})
		return
	}
	done(nil)
}

func (r replicaOf) Status() multiraft.Status {
	c := r.nd.c
	st := multiraft.Status{Term: c.term, LeaderNode: -1, Applied: r.nd.applied, ConfIndex: c.removedAt}
	if c.leader != nil {
		st.Leader, st.LeaderNode = uint64(100+c.leader.id), int32(c.leader.id)
		st.IsLeader = c.leader == r.nd
		st.Ready = st.IsLeader && r.nd.ready
	}
	return st
}

func (r replicaOf) SetIneligible(ineligible bool) { r.nd.unfit = ineligible }

func (r replicaOf) StepDown() { r.nd.stepsDown = true }

func (replicaOf) RequestCommit() {}

func (r replicaOf) Fence(error) { r.nd.fenced = true }

func (r replicaOf) Placed(index uint64) extent.Location { return r.nd.places[index] }

func (r replicaOf) Peers() (out []multiraft.Peer) {
	for _, nd := range r.nd.c.nodes {
		if c := r.nd.c; nd != r.nd && nd != c.unlisted && (nd != c.removed || r.nd != c.leader) {
			out = append(out, r.nd.c.peer(r.nd.id, nd.id))
		}
	}
	return out
}

func (r replicaOf) ID() uint64 { return uint64(100 + r.nd.id) }

func (r replicaOf) MemberIDs() (ids []uint64) {
	if r.nd.applied < r.nd.c.addedAt {
		return []uint64{r.ID()}
	}
	for _, nd := range r.nd.c.nodes {
		if c := r.nd.c; nd != c.removed || r.nd.applied < c.removedAt {
			ids = append(ids, replicaOf{nd}.ID())
		}
	}
	return ids
}

func (r replicaOf) CheckpointLocal(index, term uint64, state, local []byte, done func(error)) {
	nd := r.nd
	nd.cps = append(nd.cps, checkpointWrite{wal.Checkpoint{Index: index, Term: term, State: state, Local: local}, done})
	nd.lastCP++
	if !nd.holdCP {
		nd.syncCP(len(nd.cps))
	}
}

// syncCP makes the first n checkpoints that the partition has given to the log durable. Like the
// log it refuses those that are below the latest.
func (nd *node) syncCP(n int) {
	cps := nd.cps[:n]
	nd.cps = nd.cps[n:]
	for _, w := range cps {
		var err error
		if w.cp.Index >= nd.cp.Index {
			nd.cp = w.cp
		} else {
			err = wal.ErrOutOfOrder
		}
		if w.done != nil {
			w.done(err)
		}
	}
}

// These methods do the work of raft, when a test calls them.

func (c *cluster) lastIndex() uint64 { return uint64(len(c.log)) + 1 }

// elect makes a node the leader of a new term. The entries that the former leader had in flight are
// kept or lost.
func (c *cluster) elect(i int, keep bool) {
	c.t.Helper()
	c.depose(keep)
	c.term++
	nd := c.nodes[i]
	c.leader = nd
	c.log = append(c.log, &raftpb.Entry{Index: new(c.lastIndex() + 1), Term: new(c.term)})
	nd.apply()
	nd.p.LeaderReady(c.term)
	nd.ready = true
}

func (c *cluster) depose(keep bool) {
	old := c.leader
	c.leader = nil
	if old == nil {
		return
	}
	old.ready = false
	old.p.LeaderLost(c.term)
	q := old.queue
	old.queue = nil
	for _, p := range q {
		p.Done(&multiraft.NotLeaderError{LeaderNode: -1})
	}
	if keep {
		c.commit()
	} else {
		for _, f := range c.pending {
			for _, p := range f.bound {
				p.Done(&multiraft.NotLeaderError{LeaderNode: -1})
			}
		}
	}
	c.pending = nil
}

// propose makes entries of everything that is queued. With abort the first entry is refused, as
// raft may do, and prepared again.
func (c *cluster) propose(abort bool) {
	nd := c.leader
	for nd != nil && len(nd.queue) > 0 {
		data, bound, taken := nd.p.Prepare(c.term, nd.queue, 1<<20)
		if taken == 0 {
			c.t.Fatal("Prepare took nothing")
		}
		rest := nd.queue[taken:]
		if len(data) > 0 && abort {
			nd.p.Abort()
			nd.queue = append(append([]multiraft.Proposal(nil), bound...), rest...)
			abort = false
			continue
		}
		nd.queue = rest
		if len(data) > 0 {
			e := &raftpb.Entry{Index: new(c.lastIndex() + uint64(len(c.pending)) + 1), Term: new(c.term), Data: data}
			c.pending = append(c.pending, proposedEntry{entry: e, bound: bound, by: nd})
		}
	}
}

// commit commits the proposed entries. Nothing is applied yet.
func (c *cluster) commit() { c.commitN(len(c.pending)) }

func (c *cluster) commitN(n int) {
	for _, f := range c.pending[:n] {
		// Followers get copies: nobody shares a buffer across nodes.
		f.entry = withData(f.entry, append([]byte(nil), f.entry.Data...))
		c.log = append(c.log, f.entry)
		f.by.waiting = append(f.by.waiting, f)
	}
	c.pending = c.pending[n:]
}

func (nd *node) tryApply(upTo uint64) error {
	ents := nd.c.log[nd.applied-1 : upTo-1]
	if len(ents) == 0 {
		return nil
	}
	if err := nd.p.Apply(ents); err != nil {
		return err
	}
	nd.applied = upTo
	for len(nd.waiting) > 0 && nd.waiting[0].entry.GetIndex() <= upTo {
		f := nd.waiting[0]
		nd.waiting = nd.waiting[1:]
		for _, p := range f.bound {
			p.Done(nil)
		}
	}
	return nil
}

func (nd *node) apply() {
	nd.c.t.Helper()
	if err := nd.tryApply(nd.c.lastIndex()); err != nil {
		nd.c.t.Fatalf("node %d: %v", nd.id, err)
	}
}

// flow proposes, commits, and applies on all nodes.
func (c *cluster) flow() {
	c.t.Helper()
	c.propose(false)
	c.commit()
	for _, nd := range c.nodes {
		if nd.p != nil {
			nd.apply()
		}
	}
}

// settle runs background work and the network until both are idle.
func (c *cluster) settle() {
	c.t.Helper()
	for range 100_000 {
		busy := false
		for _, nd := range c.nodes {
			if nd.m != nil && nd.m.Step() {
				busy = true
			}
		}
		if len(c.net) > 0 {
			c.deliver()
			busy = true
		}
		if !busy && !c.anyReady() {
			return
		}
	}
	c.t.Fatal("does not settle")
}

func (c *cluster) anyReady() bool {
	for _, nd := range c.nodes {
		if nd.m != nil && nd.m.pending() {
			return true
		}
	}
	return len(c.net) > 0
}

func (c *cluster) deliver() {
	msg := c.net[0]
	c.net = c.net[1:]
	if to := c.nodes[msg.to]; to.p != nil {
		from := c.peer(msg.to, msg.from)
		from.Throttleable = c.throttleable
		to.p.Receive(msg.env, from)
	}
}

// advance moves the time on in small steps, and does after each what has become due.
func (c *cluster) advance(d time.Duration) {
	c.t.Helper()
	for most := max(100*time.Millisecond, d/600); d > 0; {
		step := min(d, most)
		c.clk.Advance(step)
		d -= step
		c.settle()
	}
}

// current returns the generation in use, for tests in which nothing closes or replaces it at the
// same time.
func (p *Partition) current() *store.Generation {
	defer p.store.Release()
	return p.store.Acquire()
}

type wire struct {
	c    *cluster
	from int
}

func (w wire) Send(to int32, env transport.Envelope) {
	n := 1
	if w.c.drop != nil {
		n = w.c.drop(env)
	}
	for range n {
		env.Body = append([]byte(nil), env.Body...)
		w.c.net = append(w.c.net, message{to: int(to), from: w.from, env: env})
	}
}

func (c *cluster) peer(self, other int) multiraft.Peer {
	return multiraft.NewPeer(int32(other), testGroup, uint64(100+self), uint64(100+other), wire{c, self})
}

// contents reads a node's complete log, also above the high watermark.
func (nd *node) contents() []byte {
	nd.c.t.Helper()
	return nd.from(nd.p.current().State().Start)
}

// from reads the log from an offset on. It reads several times, because one read may end with a
// segment, and segments begin at other offsets on every replica.
func (nd *node) from(off int64) []byte {
	nd.c.t.Helper()
	l := nd.p.current()
	var out []byte
	for off < l.State().End {
		b, _, err := l.Read(segment.Request{Offset: off, Limit: l.State().End, MaxBytes: 1 << 20})
		if err != nil {
			nd.c.t.Fatalf("node %d at %d: %v", nd.id, off, err)
		}
		out = append(out, b...)
		if off, err = store.EndOffset(b); err != nil {
			nd.c.t.Fatal(err)
		}
	}
	return out
}

// encoded returns a node's state without what may differ between replicas, such as which producers
// are in the archive.
func (nd *node) encoded() []byte {
	st := appliedState(nd.p)
	b := fmt.Appendln(nil, st.Index, st.Term, st.Start, st.End, st.Origin, st.Checksum)
	table := producersOf(nd.p)
	return table.AppendNewest(b, table.Len())
}

// encodedState returns the encoding of a partition's applied state.
func encodedState(p *Partition) []byte {
	return p.machine.Snapshot(p.manager.cfg.Clock.Now(), math.MaxInt).Encode()
}

// appliedState returns a copy of a partition's applied state.
func appliedState(p *Partition) state.State {
	st, err := state.Decode(encodedState(p))
	if err != nil {
		panic(err)
	}
	return st
}

// producersOf returns the applied producers of a partition on which no other goroutine works.
func producersOf(p *Partition) (table *producers.Table) {
	p.machine.ReadProducers(func(t *producers.Table) { table = t })
	return table
}

func (c *cluster) agree() {
	c.t.Helper()
	a := c.nodes[0]
	for _, b := range c.nodes[1:] {
		if string(a.contents()) != string(b.contents()) {
			c.t.Fatalf("logs of nodes 0 and %d differ", b.id)
		}
		if string(a.encoded()) != string(b.encoded()) {
			c.t.Fatalf("states of nodes 0 and %d differ", b.id)
		}
	}
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 1)) }

func (nd *node) Damaged(uint64) bool { return false }
