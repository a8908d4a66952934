package multiraft

import (
	crand "crypto/rand"
	"fmt"
	"hash"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// TestRandomFaults runs a Raft group on one thread with random faults from one seed: message loss,
// reordering and repetition, cut links, power cuts, restarts, transfers, broken connections,
// membership changes, slow logs and appliers, checkpoints and snapshots. CHRONIK_SEEDS=first:count
// runs other seeds than the default ones. With every third seed entries are cached.
func TestRandomFaults(t *testing.T) {
	long.OneThread(t)
	first, count := uint64(1), long.Or[uint64](3, 24)
	if s := os.Getenv("CHRONIK_SEEDS"); s != "" {
		a, b, _ := strings.Cut(s, ":")
		var err1, err2 error
		first, err1 = strconv.ParseUint(a, 10, 64)
		count, err2 = strconv.ParseUint(b, 10, 64)
		if err1 != nil || err2 != nil {
			t.Fatalf("CHRONIK_SEEDS=%s, want first:count", s)
		}
	}
	var total tally
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { total.add(runMayhem(t, seed).tally) })
	}
	if t.Failed() {
		return
	}
	t.Logf("%+v", total)
	if count >= 24 && (total.acked == 0 || total.lost == 0 || total.cuts == 0 || total.snapshots == 0 || total.confs == 0 ||
		total.joints == 0 || total.reads == 0 || total.terms == 0 || total.asleep == 0 || total.forgot == 0) {
		t.Fatalf("the faults did not happen: %+v", total)
	}
}

// The same seed gives the same run.
func TestRandomFaultsRepeat(t *testing.T) {
	a, b := runMayhem(t, 5), runMayhem(t, 5)
	if a.tally != b.tally || a.trace.Sum64() != b.trace.Sum64() || !slices.Equal(a.hist, b.hist) {
		t.Fatalf("one seed, two runs: %+v and %+v", a.tally, b.tally)
	}
}

func runMayhem(t *testing.T, seed uint64) *mayhem {
	old := crand.Reader
	crand.Reader = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16), byte(seed >> 24)}) // raft's election jitter
	defer func() { crand.Reader = old }()
	m := newMayhem(t, seed)
	m.seen = func(from, to int32, env *transport.Envelope) {
		m.knowsTheOneBefore(from, env)
		fmt.Fprint(m.trace, from, to, env.Kind, env.Raft.GetType(), env.Raft.GetTerm(), env.Raft.GetIndex(), env.Raft.GetCommit(), len(env.Raft.GetEntries()), ";")
	}
	for range 5000 {
		m.act()
		m.check()
	}
	m.heal()
	return m
}

// knowsTheOneBefore checks that an append with a membership change says that the change before is
// committed.
func (m *mayhem) knowsTheOneBefore(from int32, env *transport.Envelope) {
	if env.Kind != transport.KindRaft || env.Raft.GetType() != raftpb.MsgApp || m.nodes[from].down {
		return
	}
	for _, e := range env.Raft.GetEntries() {
		if e.GetType() == raftpb.EntryNormal {
			continue
		}
		g := m.nodes[from].log.Group(testGroup)
		if term, err := g.Term(e.GetIndex()); err != nil || term != e.GetTerm() {
			return
		}
		for i := e.GetIndex() - 1; i >= g.FirstIndex(); i-- {
			es, err := g.Entries(i, i+1, 1)
			if err != nil {
				return
			}
			if es[0].GetType() != raftpb.EntryNormal {
				if env.Raft.GetCommit() < i {
					m.t.Errorf("node %d sends the change at %d with commit %d, and the change before is at %d", from, e.GetIndex(), env.Raft.GetCommit(), i)
				}
				return
			}
		}
	}
}

// tally counts what happened, so that the test fails if the faults did not happen.
type tally struct {
	proposed, acked, lost, unknown, cuts, snapshots, confs, joints, reads, terms, asleep, forgot int
}

func (a *tally) add(b tally) {
	a.proposed += b.proposed
	a.acked += b.acked
	a.lost += b.lost
	a.unknown += b.unknown
	a.cuts += b.cuts
	a.snapshots += b.snapshots
	a.confs += b.confs
	a.joints += b.joints
	a.reads += b.reads
	a.terms += b.terms
	a.asleep += b.asleep
	a.forgot += b.forgot
}

// mayhem is a cluster, the faults it has, and what is expected of it.
type mayhem struct {
	*cluster
	t     *testing.T
	rnd   *rand.Rand
	tally tally
	trace hash.Hash64 // of every message taken from the network

	boots map[int32]int
	links map[[2]int32]bool // the links that are cut
	slow  map[int32]int     // how slow log and applier of a node are, in eighths
	next  int
	open  map[string]int32 // proposals without an outcome, with the node on which they were made

	hist  []string       // all applied values, in order
	upTo  map[uint64]int // index -> length of hist
	last  uint64
	at    map[string]uint64 // value -> index
	gone  map[string]bool   // values that were reported to be in no log
	acked uint64            // the highest acknowledged index
	led   map[uint64]string // term -> its leader
}

const mayhemNodes = 4 // three voters, and one that membership changes may add

func newMayhem(t *testing.T, seed uint64) *mayhem {
	m := &mayhem{t: t, trace: fnv.New64a(), rnd: rand.New(rand.NewPCG(seed, 77)), boots: map[int32]int{}, links: map[[2]int32]bool{}, slow: map[int32]int{},
		open: map[string]int32{}, upTo: map[uint64]int{}, last: 1, at: map[string]uint64{}, gone: map[string]bool{}, led: map[uint64]string{}}
	c := &cluster{t: t, clock: clock.NewSim(time.Unix(1_700_000_000, 0)), nodes: map[int32]*simNode{}, noLog: map[int32]bool{}, noApply: map[int32]bool{}}
	m.cluster = c
	c.walOf = func(o *wal.Options) {
		o.FileBytes, o.MaxBytes, o.CacheBytes, o.ExtentBytes = 64<<10, 256<<10, 32<<10, 4<<10
	}
	c.tune = func(cfg *Config) {
		cfg.MaxEntryBytes, cfg.MaxUnappliedBytes, cfg.PrefetchBytes, cfg.MaxInflightBytes = 8<<10, 64<<10, 8<<10, 32<<10
		cfg.MaxAppendBacklog = 48 << 10
		cfg.PeerVersion = func(int32) uint32 { return transport.ProtocolVersion }
		cfg.OnFence = func(r *Replica, err error) { t.Errorf("replica %d fenced: %v", r.ID(), err) }
	}
	if seed%3 == 0 {
		c.cacher = &cacheAll{}
	}
	m.upTo[1] = 0
	for id := int32(1); id <= mayhemNodes; id++ {
		c.order = append(c.order, id)
		if id <= 3 {
			c.conf = &raftpb.ConfState{Voters: append(c.conf.GetVoters(), replicaOf(id))}
		}
	}
	for _, id := range c.order {
		c.nodes[id] = &simNode{id: id, c: c, fs: vfs.NewMem(seed*10 + uint64(id)), dir: "/log"}
		m.boot(id)
	}
	t.Cleanup(func() {
		for _, id := range c.order {
			c.stop(id)
		}
	})
	return m
}

// boot starts a node from its disk.
func (m *mayhem) boot(id int32) {
	m.t.Helper()
	m.boots[id]++
	m.start(id)
	n := m.nodes[id]
	if n.log.Group(testGroup) == nil {
		cp := wal.Checkpoint{}
		if id <= 3 {
			cp = wal.Checkpoint{Index: 1, Term: 1, ConfState: m.conf, State: (&listSM{index: 1, term: 1}).encode()}
		}
		if _, err := n.log.Create(testGroup, cp, nil); err != nil {
			m.t.Fatal(err)
		}
	}
	if n.log.Group(testGroup).Forgot() != 0 {
		m.tally.forgot++
	}
	sm := &listSM{replaceStage: true, onApply: m.applied, onInstall: m.installed}
	if state := n.log.Group(testGroup).Checkpoint().State; len(state) > 0 {
		sm.decode(state)
		m.installed(sm.index, sm.applied)
	}
	n.sm[testGroup] = sm
	if _, err := n.svc.Register(RegisterOptions{Topic: "t", Partition: testGroup, Group: testGroup, Replica: replicaOf(id),
		Members: m.members(), SM: sm, Cacher: m.cacher}); err != nil {
		m.t.Fatal(err)
	}
	m.connect(id)
}

// applied checks an entry that a replica applies. All replicas must apply the same entry at an
// index, each proposal once, and none that was reported as lost.
func (m *mayhem) applied(index uint64, values []string) {
	if index <= m.last {
		from, ok := m.upTo[index-1]
		if !ok || !slices.Equal(m.hist[from:m.upTo[index]], values) {
			m.t.Errorf("entry %d holds %q here, %q elsewhere", index, values, m.hist[from:m.upTo[index]])
		}
		return
	}
	if index != m.last+1 {
		m.t.Errorf("entry %d is applied before %d was anywhere", index, m.last+1)
	}
	for _, v := range values {
		if m.at[v] != 0 {
			m.t.Errorf("%s is applied at %d and at %d", v, m.at[v], index)
		}
		if m.gone[v] {
			m.t.Errorf("%s is applied at %d although it was said to be in no log", v, index)
		}
		m.at[v] = index
	}
	m.hist = append(m.hist, values...)
	m.last, m.upTo[index] = index, len(m.hist)
}

func (m *mayhem) installed(index uint64, values []string) {
	n, ok := m.upTo[index]
	if !ok || !slices.Equal(m.hist[:n], values) {
		m.t.Errorf("a state at %d of %d values, want %d", index, len(values), n)
	}
}

func (m *mayhem) live() (ids []int32) {
	for _, id := range m.order {
		if !m.nodes[id].down {
			ids = append(ids, id)
		}
	}
	return ids
}

func (m *mayhem) pick(ids []int32) int32 { return ids[m.rnd.IntN(len(ids))] }

// check checks what must hold at any moment.
func (m *mayhem) check() {
	for _, id := range m.live() {
		st := m.replica(id).Status()
		if !st.IsLeader {
			continue
		}
		who := fmt.Sprintf("node %d boot %d", id, m.boots[id])
		if was, ok := m.led[st.Term]; ok && was != who {
			m.t.Errorf("term %d is led by %s and by %s", st.Term, was, who)
		}
		if _, ok := m.led[st.Term]; !ok {
			m.led[st.Term] = who
			m.tally.terms++
		}
	}
	if m.t.Failed() {
		m.t.FailNow()
	}
}

// heal ends all faults. Then the Raft group must work, all replicas must have the same state, and
// no caller may be left waiting.
func (m *mayhem) heal() {
	clear(m.links)
	for _, id := range m.order {
		if m.nodes[id].down {
			m.boot(id)
		}
		sm := m.sm(id)
		m.nodes[id].svc.SetIneligible(false)
		m.replica(id).SetIneligible(false)
		sm.holdStage = false
		if done := sm.stageDone; done != nil {
			sm.stageDone = nil
			done(errPlanted)
		}
	}
	m.tick(40)
	want := []*raftpb.ConfChangeSingle{}
	for _, id := range m.order {
		want = append(want, confChange(raftpb.ConfChangeAddNode, replicaOf(id)))
	}
	var why error
	for done, tries := false, 0; !done; tries++ {
		if tries == 50 {
			m.t.Fatalf("the members can't be restored (%v); %s", why, m.describe())
		}
		// If there is still a joint configuration, it is left first. If there is none, raft refuses
		// this change.
		m.replica(m.mustLead()).ProposeConfChange(&raftpb.ConfChangeV2{}, func(error) {})
		m.tick(5)
		m.replica(m.mustLead()).ProposeConfChange(&raftpb.ConfChangeV2{Changes: want}, func(err error) { done, why = err == nil, err })
		m.tick(5)
	}
	l := m.leader()
	last := fmt.Sprint("v", m.next+1)
	m.next++
	m.open[last] = l
	ok := false
	m.replica(l).Enqueue(&RawProposal{Data: []byte(last + ":"), OnDone: func(err error) { ok = err == nil; m.settled(l, m.boots[l], last, err) }})
	for range 200 {
		m.tick(1)
		if ok && !slices.ContainsFunc(m.order, func(id int32) bool { return m.sm(id).index != m.sm(l).index }) {
			break
		}
	}
	m.check()
	if !ok {
		m.t.Fatalf("no progress after healing: %+v", m.replica(l).Status())
	}
	for _, id := range m.order {
		r := m.replica(id)
		if got := m.sm(id).list(); !slices.Equal(got, m.hist) {
			m.t.Errorf("node %d applied %d values up to %d, the group %d up to %d", id, len(got), r.AppliedIndex(), len(m.hist), m.last)
		}
		if b := m.nodes[id].svc.backlog.Load(); b != 0 {
			m.t.Errorf("node %d: %d bytes of backlog at rest", id, b)
		}
		if q, u := r.driver().queue.Bytes(), r.waiters.Unapplied(); q != 0 || u != 0 {
			m.t.Errorf("node %d: %d bytes queued, %d unapplied at rest", id, q, u)
		}
	}
	for v, id := range m.open {
		m.t.Errorf("%s, proposed on node %d, never ended", v, id)
	}
}

func (m *mayhem) mustLead() int32 {
	for range 100 {
		for _, id := range m.order {
			if m.replica(id).Status().Ready {
				return id
			}
		}
		m.tick(1)
	}
	m.t.Fatalf("no leader: %s", m.describe())
	return 0
}

// describe returns the state of each replica as text.
func (m *mayhem) describe() string {
	var b strings.Builder
	for _, id := range m.order {
		r := m.replica(id)
		st := r.driver().rn.Status()
		fmt.Fprintf(&b, "\nnode %d: %v term %d vote %d lead %d transferee %d commit %d applied %d told %d last %d first %d, "+
			"%s, installing %v, copying %v, change queued %v, %v", id,
			st.RaftState, st.GetTerm(), st.GetVote(), st.Lead, st.LeadTransferee,
			st.GetCommit(), r.AppliedIndex(), r.driver().journal.Applied(),
			m.nodes[id].log.Group(testGroup).LastIndex(), m.nodes[id].log.Group(testGroup).FirstIndex(), st.Config.String(),
			r.driver().catchUp.Installing(), r.driver().catchUp.Copying(), r.driver().queue.HasChange(), st.Progress)
	}
	return b.String()
}
