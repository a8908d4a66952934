package partition

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"
	"uuid"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// manySeeds returns the seeds of a test whose runs are short: the usual number, or 100 times as many as CHRONIK_TEST_SEED has.
func manySeeds(usual uint64) testenv.SeedRange {
	seeds := testenv.Seeds(0, usual)
	if seeds.Chosen {
		seeds.Count *= 100
	}
	return seeds
}

const (
	soloLog  = testGroup // id of the replica's log
	otherLog = testGroup + 1
)

// solo is a replica with a real write-ahead log and real segments, on one thread. The test plays
// its Raft group: it writes entries, replaces those of an old leader, commits, flushes, and
// restarts. A second group shares the log, and only votes.
type solo struct {
	t        testing.TB
	disk     *vfs.Mem
	clk      *clock.Sim
	self     uint64
	limits   wal.Limits
	geometry index.Geometry
	buffers  buffering
	busyFrom int64 // wal.Options.ExtentBytes
	log      *wal.Log
	m        *Manager
	p        *Partition

	applied uint64
	checked int             // power cuts
	full    []*vfs.Injected // the partition's disk is full until the reserve is freed
	history
}

// history has the state of the log after each write of the test. All acknowledged writes are in
// states[acked] and in the later states.
type history struct {
	states    []logged
	acked     int
	committed uint64
	votes     [2]uint64 // of the other group: the term acknowledged last, and the last that was written
}

type logged struct {
	term, vote uint64
	entries    []*raftpb.Entry // from index 2 on
}

func (h *history) now() logged { return h.states[len(h.states)-1] }

func newSolo(t testing.TB, seed, self uint64, limits wal.Limits) *solo {
	s := &solo{t: t, disk: vfs.NewMem(seed), self: self, limits: limits, history: history{states: []logged{{term: 1}}, committed: 1}}
	s.buffers = drawBuffering(seed)
	s.busyFrom = 1
	if seed%7%3 == 2 { // Batches in extents are never buffered.
		s.busyFrom = 1 << 30
	}
	if rng := rand.New(rand.NewPCG(seed, 8)); seed%3 > 0 {
		s.geometry = index.Geometry{BlockBytes: 1 + rng.Int64N(600), PageEntries: 1 + rng.Int64N(3)}
	}
	s.open()
	if _, err := s.log.Create(otherLog, wal.Checkpoint{Index: 1, Term: 1}, nil); err != nil {
		t.Fatal(err)
	}
	s.work()
	return s
}

// open starts the node on its disk.
func (s *solo) open() {
	s.t.Helper()
	if err := s.tryOpen(func(err error) { s.t.Errorf("stopped: %v", err) }); err != nil {
		s.t.Fatal(err)
	}
	s.p, _ = s.m.Lookup("t", 0)
	s.applied = s.group().Checkpoint().Index
	s.committed = max(s.committed, s.applied) // a snapshot may be durable, although it was not installed
}

func (s *solo) tryOpen(stopped func(error)) (err error) {
	s.clk = clock.NewSim(time.UnixMilli(1_700_000_000_000))
	quiet := slog.New(slog.DiscardHandler)
	if s.log, err = wal.Open(wal.Options{FS: s.disk, Dir: "/wal", Clock: s.clk, FileBytes: 64 << 10, MaxBytes: 256 << 10,
		ExtentBytes: s.busyFrom, ExpireAfter: wal.DefaultExpireAfter, Checksum: record.Checksum,
		Limits: s.limits, OnFatal: stopped}); err != nil {
		return fmt.Errorf("opening the log: %w", err)
	}
	files := segment.NewFiles(s.disk, 64)
	files.SetReuse(s.log.Reuse)
	s.m, err = NewManager(ManagerConfig{
		FS: s.disk, Dir: "/topics", Clock: s.clk, Host: soloHost{&host{wal: s.log}, s}, Files: files, Logger: quiet,
		Configs: func(string) TopicConfig {
			return defaultTopicConfig(segment.Config{SegmentBytes: 3000, RetentionBytes: -1, RetentionAge: -1})
		},
		OnFatal: stopped, FreeReserve: s.freeReserve,
		Limits: Limits{
			ExtentSegment: 1, MaintenanceInterval: time.Minute, FlushInterval: time.Hour, Seals: s.geometry,
			BufferBytes: s.buffers.pool, PieceBytes: s.buffers.piece,
		},
	})
	if err != nil {
		return err
	}
	r := metadata.Replica{ID: s.self, Dir: uuid.UUID{byte(s.self)}}
	part := &metadata.Partition{Group: testGroup, Replicas: []metadata.Replica{r}}
	if err := s.m.Open(&metadata.Topic{Name: "t", Partitions: []*metadata.Partition{part}}, part, r); err != nil {
		return fmt.Errorf("opening the partition: %w", err)
	}
	return nil
}

// startsLater tries to start the node on a full disk, with a little more space each time. The
// leftovers of these starts must do no harm.
func (s *solo) startsLater() {
	full := *s
	for i := range int64(4) {
		s.disk.SetCapacity(s.disk.Used() + i*i*8<<10)
		_ = full.tryOpen(func(error) {}) // it may fail
		s.disk.Kill()
	}
	s.disk.SetCapacity(0)
}

// fill makes the disk full for the partition, but not for the log, whose files are made ahead.
func (s *solo) fill(skip int) {
	for _, f := range []vfs.Fault{{Ops: vfs.OpWrite | vfs.OpCreate | vfs.OpRename, Match: "/topics/*/*/*/*", Skip: skip}, {Ops: vfs.OpLink}} {
		f.Count, f.Err = -1, syscall.ENOSPC
		s.full = append(s.full, s.disk.Inject(f))
	}
}

func (s *solo) freeReserve() bool {
	there := len(s.full) > 0
	for _, f := range s.full {
		f.Remove()
	}
	s.full = nil
	return there
}

// soloHost is the Host of a replica without a Raft service.
type soloHost struct {
	*host
	s *solo
}

func (h soloHost) Register(o Registration) (Replica, error) {
	h.wal.Group(o.Log).SetPlacer(o.SM.(wal.Placer))
	return soloReplica{idleReplica{}, h.s}, nil
}

func (h soloHost) Save(log uint64, cp wal.Checkpoint, done func(error)) {
	h.host.Save(log, cp, done)
	for h.wal.Step() || h.wal.StepBackground() || h.wal.Ready() {
	}
}

func (h soloHost) Unregister(_ string, _ int32, done func()) error { done(); return nil }

type soloReplica struct {
	idleReplica
	s *solo
}

func (r soloReplica) Placed(index uint64) extent.Location { return r.s.group().Placed(index) }
func (r soloReplica) Status() multiraft.Status {
	return multiraft.Status{Applied: r.s.applied, LeaderNode: -1}
}

func (r soloReplica) CheckpointLocal(index, term uint64, state, local []byte, done func(error)) {
	r.s.log.Checkpoint(soloLog, wal.Checkpoint{Index: index, Term: term, State: state, Local: local}, done)
}

func (s *solo) group() *wal.Group { return s.log.Group(soloLog) }

// work lets the log and the partition do all that they have to do.
func (s *solo) work() {
	for s.log.Step() || s.log.StepBackground() || s.m.Step() || s.log.Ready() {
	}
}

// end returns the offset at which the entries up to an index end.
func (l logged) end(index uint64) (end int64) {
	for _, e := range l.entries[:index-1] {
		if !state.IsCommand(e.Data) {
			end, _ = lastOf(e.Data)
		}
	}
	return end
}

// setOffsets gives batches the offsets from end on, and returns the offset after them.
func setOffsets(batches []byte, end int64, epoch int32) int64 {
	for len(batches) > 0 {
		record.SetOffset(batches, end, epoch)
		h, _ := record.ParseHeader(batches)
		end, batches = h.LastOffset()+1, batches[h.Size():]
	}
	return end
}

// write queues entries of a term after the index keep. They replace the existing entries there.
func (s *solo) write(keep, term uint64, data ...[]byte) {
	old := s.now()
	st := logged{term: term, vote: term % 3, entries: append([]*raftpb.Entry(nil), old.entries[:keep-1]...)}
	end := st.end(keep)
	for _, d := range data {
		if !state.IsCommand(d) {
			end = setOffsets(d, end, int32(term))
		}
		st.entries = append(st.entries, &raftpb.Entry{Index: new(uint64(len(st.entries)) + 2), Term: new(term), Data: d})
	}
	// A write may be split into blocks, and a power cut may lose the last ones.
	s.states = append(s.states, logged{term: st.term, vote: st.vote, entries: old.entries})
	for n := int(keep); n <= len(st.entries); n++ {
		s.states = append(s.states, logged{term: st.term, vote: st.vote, entries: st.entries[:n]})
	}
	at := len(s.states) - 1
	s.log.Append(wal.Write{
		Group: soloLog, HardState: &raftpb.HardState{Term: new(term), Vote: new(st.vote), Commit: new(min(s.committed, keep))}, Entries: st.entries[keep-1:], Sync: true,
		Done: func(err error) {
			if err == nil {
				s.acked = max(s.acked, at)
			}
		},
	})
	s.votes[1]++
	vote := s.votes[1]
	s.log.Append(wal.Write{Group: otherLog, HardState: &raftpb.HardState{Term: new(vote), Commit: new(uint64(1))}, Sync: true, Done: func(err error) {
		if err == nil {
			s.votes[0] = vote
		}
	}})
}

// commit commits and applies everything up to an index that this replica has acknowledged.
func (s *solo) commit(index uint64) {
	s.t.Helper()
	s.committed = max(s.committed, index)
	if index <= s.applied {
		return
	}
	if err := s.p.Apply(s.now().entries[s.applied-1 : index-1]); err != nil {
		s.t.Fatalf("applying up to %d: %v", index, err)
	}
	s.applied = index
	s.group().SetApplied(index)
}

// flush has the partition flush, and give the log a checkpoint.
func (s *solo) flush() {
	s.m.Pinned(soloLog, 0)
	s.work()
}

// records returns what the log of segments must hold once everything up to index is applied: the
// batches from start on.
func (l logged) records(start int64, index uint64) (all []byte) {
	for _, e := range l.entries[:index-1] {
		if end, _ := lastOf(e.Data); !state.IsCommand(e.Data) && end > start {
			all = append(all, e.Data...)
		}
	}
	return all
}

// check opens the disk as a power cut has left it, and compares it with the history: what was
// acknowledged is there, terms and votes have not gone back, and the partition holds the committed
// records and no others.
func (s *solo) check(disk *vfs.Mem, where string) {
	s.t.Helper()
	r := &solo{t: s.t, disk: disk, self: s.self, geometry: s.geometry, buffers: s.buffers, busyFrom: s.busyFrom, history: s.history}
	defer func() {
		if s.t.Failed() {
			s.t.Fatalf("%s", where)
		}
	}()
	r.verified(where)
	if s.checked++; s.checked%4 == 0 {
		r.startsLater()
	}
	r.open()
	r.matches(where)
	r.commit(s.committed)
	r.holds(where)
	r.scrubbed(where)
	r.close()
}

// verified has the offline check read the partition's files, which are sound.
func (s *solo) verified(where string) {
	s.t.Helper()
	log, err := wal.Verify(s.disk, "/wal")
	if err != nil || log.Corrupt != nil {
		s.t.Fatalf("%s: the offline check of the log: %v, %v", where, err, log.Corrupt)
	}
	for _, g := range log.Groups {
		if g.Group != soloLog {
			continue
		}
		plan := s.planOf(g.Checkpoint)
		m := plan.Manifest
		for _, row := range m.Rows {
			if row.Unindexed == nil {
				continue
			}
			found, err := plan.Survey(row, true, func(int64) error { return nil })
			if err != nil || len(found.Faults) > 0 {
				s.t.Fatalf("%s: the offline check of an older segment: %v, %+v", where, err, found.Faults)
			}
		}
		list, err := segment.Inspect(s.disk, fmt.Sprintf("/topics/t/0.%d/%016x", soloLog, m.Generation), m)
		if err != nil || slices.ContainsFunc(list, func(x segment.Inspected) bool { return len(x.Damage) > 0 }) {
			s.t.Fatalf("%s: the offline check of the segments: %v, %+v", where, err, list)
		}
	}
}

// scrubbed scrubs all files, which must be sound.
func (s *solo) scrubbed(where string) {
	s.t.Helper()
	l := s.p.current()
	for c := l.Scrub(0, math.MaxInt64); ; {
		out, err := c.Step(1 << 20)
		if err != nil || out.Damage != nil {
			s.t.Fatalf("%s: the scrubber finds %+v, %v", where, out.Damage, err)
		}
		if out.Done {
			return
		}
	}
}

// matches finds the state in the history that the log has now. The history continues from there.
func (s *solo) matches(where string) {
	s.t.Helper()
	if hs := s.log.Group(otherLog).HardState(); hs.GetTerm() < s.votes[0] || s.log.Group(otherLog).Damage() != nil {
		s.t.Fatalf("%s: the other group is back in term %d of %d, damage %+v", where, hs.GetTerm(), s.votes[0], s.log.Group(otherLog).Damage())
	}
	g := s.group()
	if d := g.Damage(); d != nil {
		s.t.Fatalf("%s: the log is damaged: %+v", where, d)
	}
	var why error
	for k := len(s.states) - 1; k >= s.acked; k-- {
		if why = s.states[k].is(g); why == nil {
			s.states = s.states[:k+1]
			return
		}
	}
	s.t.Fatalf("%s: the log is in none of the states %d to %d: %v", where, s.acked, len(s.states)-1, why)
}

func (l logged) is(g *wal.Group) error {
	hs, cp := g.HardState(), g.Checkpoint().Index
	if hs.GetTerm() != l.term || hs.GetVote() != l.vote && l.vote != 0 {
		return fmt.Errorf("hard state %+v, want term %d, vote %d", hs, l.term, l.vote)
	}
	if last := uint64(len(l.entries)) + 1; g.LastIndex() != last {
		return fmt.Errorf("the last entry is %d, want %d", g.LastIndex(), last)
	}
	for i := cp + 1; i <= g.LastIndex(); i++ {
		es, err := g.Entries(i, i+1, 1<<20)
		if want := l.entries[i-2]; err != nil || es[0].GetTerm() != want.GetTerm() || !bytes.Equal(es[0].Data, want.Data) {
			return fmt.Errorf("entry %d is another one (%w)", i, err)
		}
	}
	return nil
}

// holds compares the partition's records with those that are committed.
func (s *solo) holds(where string) {
	s.t.Helper()
	l := s.p.current()
	if d := s.p.Damage(); len(d) > 0 {
		s.t.Fatalf("%s: damage %+v", where, d)
	}
	start, want := s.p.LogStart(), s.now().end(s.applied)
	if l.State().End != want || s.p.HighWatermark() != want {
		s.t.Fatalf("%s: the log ends at %d, the high watermark is %d, want %d", where, l.State().End, s.p.HighWatermark(), want)
	}
	var got []byte
	for off := start; off < want; {
		b, _, err := l.Read(segment.Request{Offset: off, Limit: want, MaxBytes: 1 << 20})
		if err != nil || len(b) == 0 {
			s.t.Fatalf("%s: reading at %d: %v", where, off, err)
		}
		got = append(got, b...)
		off, _ = lastOf(b)
	}
	if all := s.now().records(start, s.applied); !bytes.Equal(got, all) {
		s.t.Fatalf("%s: from %d to %d the log holds %d other bytes, want %d", where, start, want, len(got), len(all))
	}
}

func lastOf(b []byte) (end int64, err error) {
	err = record.Each(b, func(h record.Header, _ []byte) error { end = h.LastOffset() + 1; return nil })
	return end, err
}

// close ends the process without writing anything.
func (s *solo) close() {
	s.m.mu.Lock()
	s.m.closed = true
	s.m.mu.Unlock()
	s.p.role.Close()
}

// cuts returns the power cuts to try when the disk may keep or lose each of a number of unsynced
// changes: all combinations of up to five changes, and selected ones of more. A short run tries
// four.
func cuts(undecided int, rng *rand.Rand) (all []vfs.PowerCut) {
	if !testenv.Seeds(0, 1).Chosen {
		return []vfs.PowerCut{vfs.LoseUnsynced(), vfs.KeepUnsynced(), vfs.Choose(rng.Uint64()), vfs.RandomCut(rng.Uint64())}
	}
	if undecided <= 5 {
		for bits := range uint64(1) << undecided {
			all = append(all, vfs.Choose(bits))
		}
	} else {
		every := uint64(1)<<min(undecided, 63) - 1
		all = append(all, vfs.Choose(0), vfs.Choose(every))
		for i := range min(undecided, 63) {
			all = append(all, vfs.Choose(1<<i), vfs.Choose(every&^(1<<i)))
		}
	}
	return append(all, vfs.RandomCut(rng.Uint64()), vfs.RandomCut(rng.Uint64())) // sectors torn within files
}

// The power fails before each single operation of the file system, in all that can happen to an
// extent: it begins, is written, ends, becomes a segment, is cut after a change of leaders,
// continued by the segment, written over after its records were deleted, left by a follower that
// catches up, and emptied by a restart, which can itself be interrupted anywhere.
func TestThePowerMayFailAtEveryOperation(t *testing.T) {
	long.OneThread(t)
	seeds := testenv.Seeds(0, long.Or[uint64](1, 6))
	steps := 8
	if seeds.Chosen {
		steps = 30
	}

	total := 0
	for seed := range seeds.All() {
		total += everyCut(t, seed, steps, (*solo).tryCuts)
	}
	if t.Logf("%d power cuts", total); total < 100*int(seeds.Count) {
		t.Errorf("only %d power cuts", total)
	}
}

// The same for a partition that is too quiet for extents, so that its batches are buffered.
func TestThePowerMayFailAtEveryOperationOnBufferedRecords(t *testing.T) {
	long.OneThread(t)
	var buffered, written int
	for _, seed := range []uint64{5, 2, 16, 23} { // They have no extents, and each has another buffering.
		everyCut(t, seed, long.Or(12, 40), func(s *solo, rng *rand.Rand, where string) int {
			if s.m.Buffered() > 0 {
				buffered++
			} else {
				written++
			}
			return s.tryCuts(rng, where)
		})
	}
	if buffered < 20 || written < 20 {
		t.Errorf("only %d operations with buffered records, and %d without", buffered, written)
	}
}

// The same without the power cuts before each operation, so that there is time for many more orders
// of events.
func TestNoOrderOfEventsStopsTheLog(t *testing.T) {
	long.OneThread(t)
	for seed := range testenv.Seeds(0, long.Or[uint64](5, 150)).All() {
		if everyCut(t, seed, 60, nil); t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// tryCuts checks the disk after each of the power cuts that could happen now, and returns their
// number.
func (s *solo) tryCuts(rng *rand.Rand, where string) int {
	s.t.Helper()
	n := s.disk.Undecided()
	all := cuts(n, rng)
	for i, c := range all {
		s.check(s.disk.CrashCloneWith(c), fmt.Sprintf("%s, power cut %d of %d undecided", where, i, n))
	}
	return len(all)
}

// everyCut runs steps. It calls before, unless that is nil, before each operation of the file
// system, and returns the sum of the results.
func everyCut(t *testing.T, seed uint64, length int, before func(s *solo, rng *rand.Rand, where string) int) (total int) {
	s, rng := randomSolo(t, seed)
	steps := s.steps(rng)
	step, what := 0, ""
	cut := func(op vfs.Op, name string, _ time.Duration) {
		if before != nil && op&vfs.OpChanges != 0 {
			total += before(s, rng, fmt.Sprintf("seed %d, step %d (%s), before operation %b of %s", seed, step, what, op, name))
		}
	}
	s.disk.SetHook(cut)
	for step = range length {
		x := steps[rng.IntN(len(steps))]
		what = x.name
		x.do()
		s.holds(fmt.Sprintf("seed %d, step %d (%s)", seed, step, what))
	}
	s.disk.SetHook(nil)
	s.close()
	return total
}
