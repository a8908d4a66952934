package wal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// modelGroup is the expected state of a group after each of its operations: states[k] is the state
// after the first k.
type modelGroup struct {
	states []groupState
	acked  int // after a crash the group must have states[acked] or a later one
}

type groupState struct {
	exists, removed bool
	hs              *raftpb.HardState
	cp              Checkpoint
	entries         []*raftpb.Entry // above cp.Index
}

func (s groupState) last() uint64 { return s.cp.Index + uint64(len(s.entries)) }

// model drives a log and a model of it with the same random operations.
type model struct {
	rng    *rand.Rand
	l      *Log
	groups []*modelGroup
	past   map[int]map[uint64]*raftpb.Entry // for each group: entries that it has had, and may still have
	ops    int
	uneven bool // the first groups get most operations, so that the others have few records in the log
}

func (m *model) cur(i int) groupState {
	g := m.groups[i]
	s := g.states[len(g.states)-1]
	s.hs = newHardState(s.hs.GetTerm(), s.hs.GetVote(), s.hs.GetCommit()) // The caller changes it.
	return s
}

// push adds the state after one more operation, and returns a Done that records it as acknowledged.
func (m *model) push(i int, s groupState) func(error) {
	g := m.groups[i]
	g.states = append(g.states, s)
	k := len(g.states) - 1
	return func(err error) {
		if err == nil {
			g.acked = max(g.acked, k)
		}
	}
}

// halfKept is a Placer that keeps most data, in files of at most 30 KiB.
type halfKept struct{}

// Times stands in for timestamps with a value that tells entries apart.
func (halfKept) Times(data []byte) extent.Times {
	return extent.Times{First: int64(crc32.Checksum(data, castagnoli))}
}

func (k halfKept) Place(data []byte, times extent.Times, size int64) Placement {
	switch {
	case times != k.Times(data):
		panic("Place got the times of other data")
	case data[0] < 50:
		return NotKept
	case size > 0 && size+int64(len(data)) > 30<<10:
		return AnotherFile
	case len(data)%2 == 0:
		return ThisFileUnread
	}
	return ThisFile
}

func (m *model) op() {
	m.ops++
	if m.rng.IntN(30) == 0 {
		m.l.opt.Clock.(*clock.Sim).Advance(time.Second)
	}
	i := m.rng.IntN(len(m.groups))
	if m.uneven {
		i = m.rng.IntN(1 + m.rng.IntN(1+i))
	}
	id := uint64(i + 1)
	s := m.cur(i)
	if !s.exists {
		cp := Checkpoint{Index: uint64(m.rng.IntN(3)), Term: 1, State: []byte(fmt.Sprint("create", m.ops))}
		n := groupState{exists: true, hs: newHardState(cp.Term, 0, cp.Index), cp: cp}
		g, err := m.l.Create(id, cp, m.push(i, n))
		if err != nil {
			panic(err)
		}
		if i%3 > 0 {
			g.SetPlacer(halfKept{})
		}
		return
	}
	switch p := m.rng.IntN(100); {
	case p < 2:
		m.l.Remove(id, m.push(i, groupState{removed: true}))
	case p < 12 && len(s.entries) > 0:
		k := 1 + m.rng.IntN(len(s.entries))
		s.cp = Checkpoint{Index: s.entries[k-1].GetIndex(), Term: s.entries[k-1].GetTerm(), State: []byte(fmt.Sprint("cp", m.ops)),
			ConfState: &raftpb.ConfState{Voters: []uint64{id, uint64(m.ops)}}}
		s.entries = s.entries[k:]
		m.l.Group(id).SetApplied(s.cp.Index)
		done := m.push(i, s)
		if m.rng.IntN(2) == 0 {
			done = nil
		}
		m.l.Checkpoint(id, s.cp, done)
	case p < 15:
		s.hs.Term = new(s.hs.GetTerm() + 1)
		s.cp = Checkpoint{Index: s.last() + uint64(m.rng.IntN(5)), Term: s.hs.GetTerm(), State: []byte(fmt.Sprint("snap", m.ops))}
		s.hs.Commit = new(s.cp.Index)
		s.entries = m.newEntries(s.cp.Index+1, s.hs.GetTerm(), m.rng.IntN(3))
		m.parts(i, s, len(s.entries), 0)
		m.l.Append(Write{Group: id, HardState: s.hs, Install: &s.cp, Entries: s.entries, Sync: true, Done: m.push(i, s)})
	case p < 25:
		s.hs.Commit = new(s.cp.Index + uint64(m.rng.IntN(len(s.entries)+1)))
		m.push(i, s) // without Sync, Done acknowledges nothing
		m.l.Append(Write{Group: id, HardState: s.hs})
	default:
		w := Write{Group: id, Sync: m.rng.IntN(4) > 0}
		keep := len(s.entries)
		if keep > 0 && m.rng.IntN(8) == 0 { // a new term replaces the last entries
			keep = m.rng.IntN(keep + 1)
			s.hs.Term = new(s.hs.GetTerm() + 1)
			s.hs.Vote = new(uint64(m.rng.IntN(3)))
			s.hs.Commit = new(min(s.hs.GetCommit(), s.cp.Index+uint64(keep)))
			w.HardState = s.hs
		}
		w.Entries = m.newEntries(s.cp.Index+uint64(keep)+1, s.hs.GetTerm(), 1+m.rng.IntN(4))
		s.entries = append(append([]*raftpb.Entry(nil), s.entries[:keep]...), w.Entries...)
		m.parts(i, s, len(w.Entries), 1)
		done := m.push(i, s)
		if w.Sync {
			w.Done = done
		}
		m.l.Append(w)
	}
}

// parts adds the states that are possible if the later blocks of a write are lost.
func (m *model) parts(i int, s groupState, n, least int) {
	for lost := n - least; lost > 0; lost-- {
		p := s
		p.entries = s.entries[:len(s.entries)-lost]
		p.hs = newHardState(s.hs.GetTerm(), s.hs.GetVote(), min(s.hs.GetCommit(), p.last()))
		m.push(i, p)
	}
}

// note remembers the entries that there are, for readBack.
func (m *model) note() {
	for i := range m.groups {
		s := m.cur(i)
		if !s.exists {
			delete(m.past, i)
			continue
		}
		if m.past[i] == nil {
			m.past[i] = map[uint64]*raftpb.Entry{}
		}
		for _, e := range s.entries {
			m.past[i][e.GetIndex()] = e
		}
		for k := range m.past[i] {
			if k > s.last() {
				delete(m.past[i], k)
			}
		}
	}
}

// readBack reads entries of a group while the log is written to, also those below the checkpoint.
func (m *model) readBack() error {
	i := m.rng.IntN(len(m.groups))
	s := m.cur(i)
	g := m.l.Group(uint64(i + 1))
	if !s.exists {
		return nil
	}
	if d := g.Damage(); d != nil {
		return fmt.Errorf("group %d: damage %v", i+1, *d)
	}
	if g.LastIndex() != s.last() {
		return fmt.Errorf("group %d: last %d, want %d", i+1, g.LastIndex(), s.last())
	}
	first := g.FirstIndex()
	if first > s.cp.Index+1 {
		return fmt.Errorf("group %d: first %d, checkpoint %d", i+1, first, s.cp.Index)
	}
	lo := first
	if n := s.last() + 1 - first; n > 0 {
		lo += uint64(m.rng.IntN(int(n)))
	}
	if m.rng.IntN(3) == 0 {
		g.Prefetch(iosched.CatchUp, lo, uint64(m.rng.IntN(30000)), nil)
	}
	for lo <= s.last() {
		es, err := g.Entries(lo, s.last()+1, uint64(m.rng.IntN(30000)))
		if errors.Is(err, raft.ErrCompacted) && lo <= s.cp.Index {
			return nil
		}
		if err != nil || len(es) == 0 {
			return fmt.Errorf("group %d: entries from %d of %d..%d, checkpoint %d: %d, %w", i+1, lo, first, s.last(), s.cp.Index, len(es), err)
		}
		for _, e := range es {
			w, known := m.past[i][e.GetIndex()]
			if e.GetIndex() != lo || known && (w.GetTerm() != e.GetTerm() || !bytes.Equal(w.Data, e.Data)) {
				return fmt.Errorf("group %d: entry %d of term %d (%d bytes), want %d of term %d (%d bytes); first %d last %d cp %d",
					i+1, e.GetIndex(), e.GetTerm(), len(e.Data), lo, w.GetTerm(), len(w.Data), first, s.last(), s.cp.Index)
			}
			if tm, err := g.Term(lo); err != nil || tm != e.GetTerm() {
				return fmt.Errorf("group %d: term of %d: %d %w, want %d", i+1, lo, tm, err, e.GetTerm())
			}
			lo++
		}
	}
	return nil
}

func (m *model) newEntries(from, term uint64, n int) []*raftpb.Entry {
	var es []*raftpb.Entry
	for j := range n {
		size := m.rng.IntN(200)
		if m.rng.IntN(10) == 0 {
			size = m.rng.IntN(20 << 10)
		}
		data := make([]byte, size)
		for k := range data {
			data[k] = byte(m.rng.Uint32())
		}
		if size == 0 {
			data = nil
		}
		es = append(es, &raftpb.Entry{Index: new(from + uint64(j)), Term: new(term), Data: data})
	}
	return es
}

// check compares a reopened log with the model. Each group must be in its last acknowledged state
// or in a later one. check returns which one it is, so that the test can continue from there.
func (m *model) check(l *Log) ([]int, error) {
	at := make([]int, len(m.groups))
	for i, g := range m.groups {
		var why error
		at[i] = -1
		for k := len(g.states) - 1; k >= g.acked; k-- {
			err := sameState(l, uint64(i+1), g.states[k])
			if err == nil {
				at[i] = k
				break
			}
			why = fmt.Errorf("state %d of %d (acked %d): %w; later: %w", k, len(g.states)-1, g.acked, err, errors.Join(why))
		}
		if at[i] < 0 {
			return nil, fmt.Errorf("group %d: %w", i+1, why)
		}
	}
	return at, nil
}

func sameState(l *Log, id uint64, s groupState) error {
	g := l.Group(id)
	if (g != nil) != s.exists {
		return fmt.Errorf("exists: %v", g != nil)
	}
	if g == nil {
		return nil
	}
	if d := g.Damage(); d != nil {
		return fmt.Errorf("damage %+v", *d)
	}
	hs, cp := g.HardState(), g.Checkpoint()
	want := newHardState(s.hs.GetTerm(), s.hs.GetVote(), max(s.hs.GetCommit(), s.cp.Index))
	if !proto.Equal(hs, want) {
		return fmt.Errorf("hard state %v, want %v", hs, want)
	}
	if cp.Index != s.cp.Index || cp.Term != s.cp.Term || !bytes.Equal(cp.State, s.cp.State) || len(cp.ConfState.GetVoters()) != len(s.cp.ConfState.GetVoters()) {
		return fmt.Errorf("checkpoint %+v, want %+v", cp, s.cp)
	}
	if g.LastIndex() != s.last() || g.FirstIndex() > cp.Index+1 {
		return fmt.Errorf("%d..%d, want last %d", g.FirstIndex(), g.LastIndex(), s.last())
	}
	for _, e := range s.entries {
		got, err := g.Entries(e.GetIndex(), e.GetIndex()+1, 1)
		if err != nil || len(got) != 1 || got[0].GetTerm() != e.GetTerm() || !bytes.Equal(got[0].Data, e.Data) {
			return fmt.Errorf("entry %d: %v %w", e.GetIndex(), len(got), err)
		}
	}
	if t, err := g.Term(cp.Index); err != nil || t != cp.Term {
		return fmt.Errorf("term of the checkpoint: %d, %w", t, err)
	}
	return nil
}

func simOptions(fs vfs.FS) Options {
	return Options{FS: fs, Dir: "/data/wal", Clock: clock.NewSim(time.Unix(1e9, 0)),
		FileBytes: 64 << 10, MaxBytes: 256 << 10, CacheBytes: 16 << 10, ExtentBytes: 2 << 10, Tag: 7}
}

// TestAckedWritesSurviveAnyPowerCut runs random operations on a disk that can lose, tear and
// reorder everything that was not synced. It cuts the power at random moments, also during the
// log's calls of the file system. Acknowledged writes must survive. Others may survive completely.
// Nothing else may appear. The log then continues with what is left, so that the effects of several
// power cuts add up.
func TestAckedWritesSurviveAnyPowerCut(t *testing.T) {
	cuts, recycled, placed := 0, 0, uint64(0)
	seeds := testenv.Seeds(0, 15)
	for seed := range seeds.All() {
		c, r := crashRun(t, seed, &placed)
		cuts, recycled = cuts+c, recycled+r
	}
	t.Logf("%d power cuts, %d bytes in extents, %d old files written over", cuts, placed, recycled)
	if runs := int(seeds.Count); cuts < 5*runs || placed < seeds.Count*10_000 || recycled < runs {
		t.Errorf("only %d power cuts, %d bytes in extents and %d old files: nothing was tested", cuts, placed, recycled)
	}
}

// anyLimits returns limits small enough that each is reached within a few operations.
func anyLimits(rng *rand.Rand) Limits {
	return Limits{
		CommitExtents: 1, CommitBytes: 4 << 10,
		BlockBytes: 1<<10 + rng.Int64N(20<<10), DirBytes: 200 + rng.IntN(2000), SmallBody: 1 + rng.IntN(300), Vector: 3 + rng.IntN(20),
		ExtentHistory: rng.Int64N(40<<10) + 1, History: 1 + rng.Uint64N(40),
		SmallCarry: 1<<10 + rng.Int64N(16<<10), CarryBytes: 1<<10 + rng.Int64N(30<<10), CarryCount: 1 + rng.IntN(4),
		CacheTicket: 1 + rng.Int64N(4<<10), CacheSteps: 1 + rng.IntN(5), CacheStale: 2 + rng.IntN(20),
		ReadLeast: 4<<10 + rng.Int64N(8<<10), ReadMost: 5<<10 + rng.Int64N(40<<10),
	}
}

func crashRun(t *testing.T, seed uint64, placed *uint64) (cuts, recycled int) {
	rng := rand.New(rand.NewPCG(seed, 1))
	disk := vfs.NewMem(seed)
	m := &model{rng: rng}
	for range 2 + rng.IntN(6) {
		m.groups = append(m.groups, &modelGroup{states: []groupState{{}}})
	}
	for round := range 12 {
		// The disk is cloned during a file system call in this run, and checked at the end of the
		// run.
		var clone *vfs.Mem
		var past *model // the model when the disk was cloned
		left := rng.IntN(120)
		disk.SetHook(func(op vfs.Op, name string, delay time.Duration) {
			if left--; left == 0 {
				disk.SetHook(nil)
				clone = disk.CrashClone(rng.Uint64())
				past = &model{}
				for _, g := range m.groups {
					past.groups = append(past.groups, &modelGroup{states: append([]groupState(nil), g.states...), acked: g.acked})
				}
			}
		})
		o := simOptions(disk)
		o.Tag += 1 + uint64(round) // each start has its own
		if seed%3 > 0 {
			o.Limits = anyLimits(rng)
		}
		if seed%2 == 1 {
			o.ExpireAfter = time.Second
		}
		l, err := Open(o)
		if err != nil {
			t.Fatalf("seed %d round %d: open: %v", seed, round, err)
		}
		m.l = l
		at, err := m.check(l)
		if err != nil {
			t.Fatalf("seed %d round %d: %v", seed, round, err)
		}
		for i, g := range m.groups { // the model continues from the states that were found
			g.states = g.states[at[i] : at[i]+1]
			g.acked = 0
			if lg := l.Group(uint64(i + 1)); lg != nil && i%3 > 0 {
				lg.SetPlacer(halfKept{})
			}
		}
		m.past = map[int]map[uint64]*raftpb.Entry{}
		for range rng.IntN(150) {
			m.op()
			m.note()
			if rng.IntN(3) == 0 {
				if err := m.readBack(); err != nil {
					t.Fatalf("seed %d round %d: %v", seed, round, err)
				}
			}
			for rng.IntN(3) == 0 && l.Step() {
			}
			if rng.IntN(4) == 0 {
				l.StepBackground()
			}
			if rng.IntN(8) == 0 {
				recycled += recycleOld(t, disk, l, rng)
			}
			if l.expires() && rng.IntN(10) == 0 {
				l.Purge()
			}
		}
		if clone != nil {
			cuts++
			checkClone(t, past, clone, fmt.Sprintf("seed %d round %d", seed, round))
		}
		disk.SetHook(nil)
		*placed += l.Stats().ExtentBytes
		switch rng.IntN(4) {
		case 0:
			if err := l.Close(); err != nil {
				t.Fatalf("seed %d: close: %v", seed, err)
			}
			for _, g := range m.groups {
				if g.acked < len(g.states)-1 { // a clean stop makes everything durable
					g.acked = len(g.states) - 1
				}
			}
		case 1:
			disk.Kill()
		default:
			disk.Crash(rng.Uint64())
			cuts++
		}
	}
	return cuts, recycled
}

// recycleOld offers the log a file with old data, and returns 1 if the log takes it.
func recycleOld(t *testing.T, disk *vfs.Mem, l *Log, rng *rand.Rand) int {
	t.Helper()
	const name = "/data/old"
	f, err := disk.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(bytes.Repeat([]byte{0xAB}, 1000+rng.IntN(60_000)), 0); err != nil {
		t.Fatal(err)
	}
	if rng.IntN(2) == 0 {
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
	}
	if l.Reuse(name, time.Time{}) {
		return 1
	}
	return 0
}

func checkClone(t *testing.T, past *model, clone *vfs.Mem, where string) {
	t.Helper()
	l, err := Open(simOptions(clone))
	if err != nil {
		t.Fatalf("%s: open of the clone: %v", where, err)
	}
	defer l.Close()
	if _, err := past.check(l); err != nil {
		t.Fatalf("%s: clone: %v", where, err)
	}
}
