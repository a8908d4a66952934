package partition

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// TestRandomCompactionDamageAndRepair does at random what can happen to the replicas of a compacted
// partition. Everything is small: files, chunks, and the number of keys. A consumer of any replica
// must find the last committed record of each key, and no other. In the end all damage is repaired.
func TestRandomCompactionDamageAndRepair(t *testing.T) { runSeeds(t, runCompacted) }

// runSeeds runs a history for each seed. With CHRONIK_TEST_DURATION it goes on with further seeds for a quarter of that
// time, because four tests share it. Those seeds are new in each run, unless CHRONIK_TEST_SEED gives the first.
func runSeeds(t *testing.T, run func(t *testing.T, seed uint64)) {
	long.OneThread(t)
	duration := testenv.Duration(0)
	until := time.Now().Add(duration / 4)

	seeds := testenv.Seeds(0, long.Or[uint64](1, 6))
	if duration > 0 && !seeds.Chosen {
		seeds.First = uint64(until.Unix()) * 1000
	}

	for seed := seeds.First; seed < seeds.First+seeds.Count || time.Now().Before(until); seed++ {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { run(t, seed) }) {
			return
		}
	}
}

// compactedRun is a partition with three replicas, and what consumers must find in it.
type compactedRun struct {
	t     *testing.T
	c     *cluster
	x     *coordinator
	rng   *rand.Rand
	steps []string
	// unscrubbed lets readers be the first to find damage, until finish.
	unscrubbed bool

	records   []written
	deleted   int64 // clients or retention have deleted the records below this offset
	sequences map[int64]int32
	open      map[int64][]int // records of each producer's open transaction
	passes    [3]*Clean
	copies    [3]*copying
}

type written struct {
	offset  int64
	key     string
	value   string // "": a tombstone
	aborted bool   // or not committed yet
}

// copying is a snapshot whose records a replica fetches.
type copying struct {
	snap   *raftpb.Snapshot
	result *stageResult
}

type operation struct {
	weight int
	do     func(h *compactedRun)
}

var operations = []operation{
	{50, (*compactedRun).write}, {10, (*compactedRun).writeInTransaction}, {8, (*compactedRun).endTransaction},
	{6, (*compactedRun).applySome}, {8, (*compactedRun).wait}, {10, (*compactedRun).compact},
	{3, (*compactedRun).flipBits}, {1, (*compactedRun).loseFile}, {2, (*compactedRun).changeOffset},
	{2, (*compactedRun).copyFromLeader}, {2, (*compactedRun).crash}, {1, (*compactedRun).changeLeader}, {1, (*compactedRun).deleteRecords},
	{3, (*compactedRun).checkOne},
}

func runCompacted(t *testing.T, seed uint64) { newCompactedRun(t, seed).run(operations) }

func newCompactedRun(t *testing.T, seed uint64) *compactedRun {
	h := &compactedRun{t: t, rng: newRand(seed), x: &coordinator{number: 1}, sequences: map[int64]int32{}, open: map[int64][]int{}}
	h.c = newCluster(t, 3, func(c *cluster) {
		c.join = h.x.join
		c.cfg.Segment.SegmentBytes = 1 << (9 + h.rng.IntN(4))
		c.cfg.Compaction = Compaction{Enabled: true, Only: seed%2 == 1, DeleteRetention: time.Duration(h.rng.IntN(3)) * 5 * time.Second}
		c.limits.DeltaChunkBytes = 512 << h.rng.IntN(4)
		c.limits.MaintenanceInterval = 10 * time.Second
		drawBuffering(seed).set(&c.limits)
	})
	h.c.drop = func(transport.Envelope) (copies int) { return min(1, h.rng.IntN(20)) + h.rng.IntN(20)/19 }
	h.c.elect(0, false)
	return h
}

func (h *compactedRun) run(operations []operation) {
	total := 0
	for _, op := range operations {
		total += op.weight
	}
	for range 1000 {
		for _, nd := range h.c.nodes {
			h.install(nd)
		}
		n := h.rng.IntN(total)
		for _, op := range operations {
			if n -= op.weight; n < 0 {
				op.do(h)
				break
			}
		}
	}
	h.finish()
}

func (h *compactedRun) note(format string, args ...any) {
	h.steps = append(h.steps, fmt.Sprintf(format, args...))
}

func (h *compactedRun) fail(format string, args ...any) {
	h.t.Helper()
	for _, nd := range h.c.nodes {
		if nd.p != nil {
			l := nd.p.current()
			h.t.Logf("node %d: [%d, %d), stable %d, segments at %v, %+v, cleaned by all to %d, damage %+v", nd.id, nd.p.LogStart(), nd.p.HighWatermark(),
				nd.p.LastStable(), nd.bases(0, 1<<40), l.State(), nd.p.checker.Cleaned.ByAll(), nd.p.Damage())
		}
	}
	h.t.Logf("steps: %s", strings.Join(h.steps, "\n"))
	h.t.Fatalf(format, args...)
}

// follower returns a random replica that does not lead and fetches no snapshot.
func (h *compactedRun) follower() *node {
	for range 10 {
		if nd := h.c.nodes[h.rng.IntN(3)]; nd != h.c.leader && h.copies[nd.id] == nil {
			return nd
		}
	}
	return nil
}

// commit has the leader propose and apply what clients have sent.
func (h *compactedRun) commit() {
	h.c.propose(false)
	h.c.commit()
	h.c.leader.apply()
	h.deleted = max(h.deleted, h.c.leader.p.LogStart())
}

func (h *compactedRun) key() string {
	if h.rng.IntN(4) == 0 {
		return fmt.Sprint("u", h.rng.IntN(300))
	}
	return fmt.Sprint("k", h.rng.IntN(6))
}

func (h *compactedRun) value() string { return fmt.Sprintf("%0*d", 10+h.rng.IntN(120), len(h.records)) }

// produce writes a batch with a record for each key. producer 0 has no sequence.
func (h *compactedRun) produce(producer int64, transactional bool, keys ...string) {
	b := record.NewBuilder()
	if producer > 0 {
		b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = producer, 0, h.sequences[producer], transactional
		h.sequences[producer] += int32(len(keys))
	}
	from := len(h.records)
	for _, key := range keys {
		r := written{key: key, aborted: transactional}
		var value []byte
		if transactional || h.rng.IntN(5) > 0 {
			r.value = h.value()
			value = []byte(r.value)
		}
		b.Add(1_700_000_000_000, []byte(key), value)
		h.records = append(h.records, r)
	}
	batch, err := b.Build()
	if err != nil {
		h.t.Fatal(err)
	}
	r := &result{}
	if transactional {
		h.c.leader.p.Write(WriteRequest{Records: batch, Transaction: &Transaction{ID: "id"}}, r.done)
	} else {
		h.c.leader.p.Produce(batch, r.done)
	}
	h.commit()
	if r.n != 1 || r.res.Err != nil {
		h.fail("produce: %+v", r)
	}
	for i := range keys {
		h.records[from+i].offset = r.res.BaseOffset + int64(i)
	}
}

func (h *compactedRun) write() {
	keys := make([]string, 1+h.rng.IntN(3))
	for i := range keys {
		keys[i] = h.key()
	}
	h.produce([]int64{0, 0, 100, 101}[h.rng.IntN(4)], false, keys...)
}

func (h *compactedRun) writeInTransaction() {
	producer := 200 + h.rng.Int64N(3)
	h.x.number = int64(len(h.steps)+len(h.records)) + 1
	h.open[producer] = append(h.open[producer], len(h.records))
	h.produce(producer, true, h.key())
}

func (h *compactedRun) endTransaction() { h.end(200+h.rng.Int64N(3), h.rng.IntN(2) == 0) }

func (h *compactedRun) end(producer int64, commit bool) {
	list, ok := h.open[producer]
	if !ok {
		return
	}
	h.c.leader.p.EndTransaction(0, Ending{ProducerID: producer, Commit: commit, CoordinatorEpoch: 1}, func(_ int64, err error) {
		if err != nil {
			h.fail("ending a transaction: %v", err)
		}
	})
	h.commit()
	for _, i := range list {
		h.records[i].aborted = !commit
	}
	delete(h.open, producer)
}

func (h *compactedRun) applySome() {
	if nd := h.follower(); nd != nil && nd.applied < h.c.lastIndex() {
		if err := nd.tryApply(nd.applied + 1 + h.rng.Uint64N(h.c.lastIndex()-nd.applied)); err != nil {
			h.fail("node %d applies: %v", nd.id, err)
		}
	}
}

func (h *compactedRun) wait() { h.c.advance(time.Duration(h.rng.IntN(8000)) * time.Millisecond) }

// compact continues a pass on one of the replicas, or begins one.
func (h *compactedRun) compact() {
	nd := h.c.nodes[h.rng.IntN(3)]
	if _, ok := nd.p.CleanState(h.c.clk.Now()); ok {
		h.pass(nd, 1+h.rng.IntN(60))
	}
}

func (h *compactedRun) pass(nd *node, steps int) {
	pass := h.passes[nd.id]
	if pass == nil {
		var err error
		if pass, err = nd.p.Clean(compact.NewOffsetMap(1<<12), h.c.clk.Now()); err != nil {
			return
		}
		h.passes[nd.id] = pass
	}
	for range steps {
		if done, err := pass.Step(1 << 10); done || err != nil {
			h.note("%d compacted to %d, tombstones %d, %v", nd.id, pass.Progress().To, pass.Progress().Tombstones, err)
			h.passes[nd.id] = nil
			return
		}
	}
}

// flushedFile returns a random file of a replica, all of which is on disk.
func (h *compactedRun) flushedFile() (nd *node, name string, size int64) {
	if nd = h.c.nodes[h.rng.IntN(3)]; h.copies[nd.id] != nil {
		return nil, "", 0
	}
	if nd == h.c.leader { // a replica with damage does not lead for long
		if h.changeLeader(); nd == h.c.leader {
			return nil, "", 0
		}
	}
	nd.p.upkeep.flush()
	rows := nd.rows()
	if len(rows) == 0 {
		return nil, "", 0
	}
	name = nd.fileOf(rows[h.rng.IntN(len(rows))], manifest.Log)
	info, err := nd.fs.Stat(name)
	if err != nil || info.Size == 0 {
		return nil, "", 0
	}
	return nd, name, info.Size
}

func (h *compactedRun) flipBits() {
	nd, name, size := h.flushedFile()
	if nd == nil {
		return
	}
	from := h.rng.Int64N(size)
	for at := from; at < min(size, from+1+h.rng.Int64N(2)*300); at++ {
		if err := nd.fs.FlipBit(name, at, 3); err != nil {
			h.t.Fatal(err)
		}
	}
	nd.scrub()
	h.note("%d is damaged in %s from %d on: %+v", nd.id, path.Base(name), from, nd.p.Damage())
}

// changeOffset changes one to three bits in a batch's offset, which no CRC covers.
func (h *compactedRun) changeOffset() {
	nd, name, size := h.flushedFile()
	if nd == nil {
		return
	}
	b := make([]byte, size)
	f, err := nd.fs.Open(name)
	if err != nil {
		h.t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.ReadAt(b, 0); err != nil {
		h.t.Fatal(err)
	}
	var starts []int64
	at := int64(0)
	_ = record.Each(b, func(_ record.Header, batch []byte) error {
		starts = append(starts, at)
		at += int64(len(batch))
		return nil
	})
	if len(starts) == 0 {
		return
	}
	at = starts[h.rng.IntN(len(starts))]
	for range 1 + h.rng.IntN(3) {
		if err := nd.fs.FlipBit(name, at+7-h.rng.Int64N(2), uint(h.rng.IntN(4))); err != nil {
			h.t.Fatal(err)
		}
	}
	nd.scrub()
	h.note("%d has another offset in %s at %d: %+v", nd.id, path.Base(name), at, nd.p.Damage())
}

// loseFile removes a segment's file while the node is stopped, or its seal.
func (h *compactedRun) loseFile() {
	nd, name, _ := h.flushedFile()
	if nd == nil {
		return
	}
	if h.rng.IntN(3) == 0 {
		name = strings.TrimSuffix(name, manifest.Log) + manifest.Seal
	}
	h.restart(nd, true, func() {
		if err := nd.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			h.t.Fatal(err)
		}
	})
	h.note("%d has lost %s: %+v", nd.id, path.Base(name), nd.p.Damage())
}

func (h *compactedRun) crash() {
	nd := h.c.nodes[h.rng.IntN(3)]
	kill := h.rng.IntN(2) == 0
	h.note("%d crashes, %v", nd.id, kill)
	h.restart(nd, kill, func() {})
}

func (h *compactedRun) restart(nd *node, kill bool, while func()) {
	h.passes[nd.id], h.copies[nd.id] = nil, nil
	nd.down(h.rng.Uint64(), kill)
	while()
	nd.open()
	nd.scrub() // the crash may have come before the list of damage was written
	if h.c.leader == nil {
		h.changeLeader()
	}
}

// changeLeader elects a sound replica, as a Raft group does.
func (h *compactedRun) changeLeader() {
	from := h.rng.IntN(3)
	for i := range 3 {
		nd := h.c.nodes[(from+i)%3]
		if nd != h.c.leader && len(nd.p.Damage()) == 0 && h.copies[nd.id] == nil {
			h.c.elect(nd.id, true)
			h.note("%d leads", nd.id)
			return
		}
	}
	for _, nd := range h.c.nodes { // only replicas that fetch a snapshot may be left
		if h.c.leader == nil && len(nd.p.Damage()) == 0 && h.copies[nd.id] != nil {
			h.note("%d gives up its snapshot", nd.id)
			h.restart(nd, true, func() {})
		}
	}
	if h.c.leader == nil {
		h.repairWithoutLeader()
		h.changeLeader()
	}
}

// repairWithoutLeader waits until one replica is sound. All may be damaged, if a restarted leader
// finds damage below a log start that it has yet to apply again. If that lasts, a Raft group elects
// a damaged replica, and all apply the committed entries.
func (h *compactedRun) repairWithoutLeader() {
	defer func(drop func(transport.Envelope) int) { h.c.drop = drop }(h.c.drop)
	h.c.drop = nil
	for second := range 900 {
		if slices.ContainsFunc(h.c.nodes, func(nd *node) bool { return len(nd.p.Damage()) == 0 }) {
			return
		}
		for _, nd := range h.c.nodes {
			if second >= 300 && h.copies[nd.id] == nil {
				nd.apply()
			}
		}
		h.c.advance(time.Second)
	}
	h.fail("no replica is sound")
}

func (h *compactedRun) copyFromLeader() {
	nd := h.follower()
	if nd == nil || nd.applied+20 > h.c.lastIndex() {
		return
	}
	snap, r := h.c.stage(nd.id, h.c.leader.id)
	h.copies[nd.id] = &copying{snap, r}
	h.note("%d fetches a snapshot", nd.id)
}

// install installs a snapshot whose records a replica has fetched.
func (h *compactedRun) install(nd *node) {
	x := h.copies[nd.id]
	if x == nil || x.result.n == 0 {
		return
	}
	h.copies[nd.id] = nil
	if x.result.err == nil {
		if err := nd.install(x.snap); err != nil {
			h.fail("node %d installs: %v", nd.id, err)
		}
	}
	h.note("%d has fetched a snapshot: %v", nd.id, x.result.err)
}

func (h *compactedRun) deleteRecords() {
	start, end := h.c.leader.p.LogStart(), h.c.leader.p.HighWatermark()
	if h.c.cfg.Compaction.Only || end <= start || h.rng.IntN(3) > 0 {
		return
	}
	to := start + h.rng.Int64N((end-start)/4+1)
	h.c.leader.p.DeleteRecords(to, func(_ int64, err error) {
		if err != nil {
			h.fail("deleting records: %v", err)
		}
	})
	h.commit()
	h.note("records below %d are deleted", to)
}

// checkOne reads one of the replicas that know of no damage.
func (h *compactedRun) checkOne() {
	if nd := h.c.nodes[h.rng.IntN(3)]; len(nd.p.Damage()) == 0 {
		h.check(nd, "meanwhile")
	}
}

// check compares the last record of each key that a consumer of committed records finds with the
// one that was written last.
func (h *compactedRun) check(nd *node, when string) {
	h.t.Helper()
	start, end := nd.p.LogStart(), nd.p.LastStable()
	want, replaced := map[string]written{}, map[string]bool{}
	for _, r := range h.records {
		if !r.aborted && r.offset >= start && r.offset < end {
			want[r.key] = r
		}
		replaced[r.key] = replaced[r.key] || r.offset >= end
	}
	got := map[string]written{}
	for at := start; at < end; {
		res, err := nd.p.Fetch(FetchRequest{Offset: at, MaxBytes: 1 << 20, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Follower: true, Committed: true})
		if err != nil && h.unscrubbed && len(nd.p.Damage()) > 0 {
			return
		} else if err != nil {
			h.fail("node %d, %s, at %d: %v", nd.id, when, at, err)
		}
		if len(res.Records) == 0 {
			break
		}
		if at, err = h.read(&res, start, got); err != nil {
			h.fail("node %d, %s: %v", nd.id, when, err)
		}
	}
	for key, r := range want {
		// A replica may have fetched records from one that has applied more, and so lack records
		// that were replaced there. After a restart it may have yet to apply that records were
		// deleted, and lack them already.
		if g, ok := got[key]; g != r && !replaced[key] && r.offset >= h.deleted && (ok || r.value != "") {
			h.fail("node %d, %s: key %s has %+v, want %+v", nd.id, when, key, g, r)
		}
		delete(got, key)
	}
	for key, r := range got {
		if r.value != "" {
			h.fail("node %d, %s: key %s has %+v, which was deleted or aborted", nd.id, when, key, r)
		}
	}
}

// read adds the committed records of an answer, and returns where the next one begins.
func (h *compactedRun) read(res *FetchResult, start int64, got map[string]written) (next int64, err error) {
	err = record.Each(res.Records, func(b record.Header, batch []byte) error {
		next = b.LastOffset() + 1
		for _, x := range res.Aborted {
			if b.IsTransactional() && x.ProducerID == b.ProducerID && x.First <= b.BaseOffset && b.BaseOffset < x.Last {
				return nil
			}
		}
		if b.IsControl() {
			return nil
		}
		return record.Records(batch, 1<<20, func(r record.Record) error {
			if offset := b.BaseOffset + int64(r.OffsetDelta); offset >= start {
				got[string(r.Key)] = written{offset: offset, key: string(r.Key), value: string(r.Value)}
			}
			return nil
		})
	})
	return next, err
}

// finish lets everything come to an end: transactions, copies and repairs. Then all replicas must
// hold the same, also after they have compacted as far as they can, and after a restart.
func (h *compactedRun) finish() {
	h.c.drop, h.unscrubbed = nil, false
	for id := int64(200); id < 203; id++ {
		h.end(id, true)
	}
	for i := 0; ; i++ {
		left := 0
		for _, nd := range h.c.nodes {
			if h.install(nd); h.copies[nd.id] == nil {
				nd.apply()
			}
			if len(nd.p.Damage()) == 0 {
				nd.scrub()
			}
			if left += len(nd.p.Damage()); h.copies[nd.id] != nil {
				left++
			}
		}
		if left == 0 {
			break
		}
		if i == 600 {
			h.fail("still damaged after ten minutes")
		}
		h.c.advance(time.Second)
	}
	for range 3 {
		for _, nd := range h.c.nodes {
			h.check(nd, "repaired")
			h.pass(nd, 1<<20)
		}
		h.c.advance(time.Minute)
	}
	for _, nd := range h.c.nodes {
		h.restart(nd, false, func() {})
		nd.apply()
		h.check(nd, "restarted")
	}
}
