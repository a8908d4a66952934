package partition

import (
	"path"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// TestRandomChangesBetweenChunks is TestRandomCompactionDamageAndRepair with a network that holds
// back the chunks of deltas, full copies and repairs. Between any two of them the source may trim
// its log, compact it, remove tombstones as release e197422 did, or give way to another source.
func TestRandomChangesBetweenChunks(t *testing.T) { runSeeds(t, runSlowFetches) }

// slowFetches is a compactedRun whose chunks arrive one by one.
type slowFetches struct {
	*compactedRun
	held []message
}

func runSlowFetches(t *testing.T, seed uint64) {
	s := &slowFetches{compactedRun: newCompactedRun(t, seed)}
	s.c.drop = s.hold
	s.c.cfg.Compaction.Only = false
	if seed%4 == 3 {
		s.c.cfg.Segment.RetentionBytes = 6 << 10
	}
	s.run([]operation{
		{25, (*compactedRun).write}, {3, (*compactedRun).writeInTransaction}, {6, (*compactedRun).endTransaction},
		{1, (*compactedRun).applySome}, {2, (*compactedRun).compact}, {1, (*compactedRun).crash},
		{int(seed % 2), (*compactedRun).flipBits}, {3, (*compactedRun).copyFromLeader}, {3, (*compactedRun).readAndCheckOne},
		{3, (*compactedRun).wait}, {6, (*compactedRun).removeTombstonesEarly},
		{1, (*compactedRun).changeSource}, {1, (*compactedRun).applyWhileCopying},
		{40, func(*compactedRun) { s.release() }}, {2, func(*compactedRun) { s.trim() }},
	})
}

// hold keeps the latest chunks back.
func (s *slowFetches) hold(env transport.Envelope) (copies int) {
	if env.Kind != transport.KindDeltaChunk {
		return 1
	}
	env.Body = slices.Clone(env.Body)
	s.held = append(s.held, message{to: int(env.To - 100), from: int(env.From - 100), env: env})
	s.held = s.held[max(0, len(s.held)-2*catchup.Window):]
	return 0
}

// release delivers one chunk, usually the oldest. Some are lost.
func (s *slowFetches) release() {
	if len(s.held) == 0 {
		s.c.advance(catchup.RetryInterval)
		return
	}
	i := 0
	if s.rng.IntN(10) == 0 {
		i = s.rng.IntN(len(s.held))
	}
	if s.rng.IntN(20) > 0 {
		s.c.net = append(s.c.net, s.held[i])
	}
	s.held = slices.Delete(s.held, i, i+1)
	s.c.settle()
}

// trim moves the log start close to an offset at which a fetch decides something: where a chunk
// ends, or where a replica's log does.
func (s *slowFetches) trim() {
	to := s.c.nodes[s.rng.IntN(3)].p.current().State().End
	if len(s.held) > 0 && s.rng.IntN(3) > 0 {
		chunk, _ := catchup.DecodeChunk(s.held[len(s.held)-1].env.Body)
		to = chunk.End
	} else if s.rng.IntN(10) > 0 {
		return
	}
	l := s.c.leader.p
	if to += s.rng.Int64N(5) - 1; to > l.LogStart() && to <= l.HighWatermark() {
		l.DeleteRecords(to, func(int64, error) {})
		s.commit()
		s.note("records below %d are deleted", to)
	}
}

// removeTombstonesEarly has a replica compact without regard to the others.
func (h *compactedRun) removeTombstonesEarly() {
	nd := h.c.leader
	if h.rng.IntN(2) == 0 {
		nd = h.c.nodes[h.rng.IntN(3)]
	}
	if _, ok := nd.p.CleanState(h.c.clk.Now()); ok && h.passes[nd.id] == nil {
		_, err := nd.tryCleanAlone()
		h.note("%d compacted alone: %+v, %v", nd.id, nd.p.current().State(), nd.p.health.Explain(err))
	}
}

// changeSource elects another leader, whose snapshot replaces those that are being fetched.
func (h *compactedRun) changeSource() {
	h.changeLeader()
	for id, x := range h.copies {
		if x != nil {
			snap, r := h.c.stage(id, h.c.leader.id)
			h.copies[id] = &copying{snap, r}
			h.note("%d fetches another snapshot", id)
		}
	}
}

// applyWhileCopying has a replica apply entries that lie below the snapshot that it fetches.
func (h *compactedRun) applyWhileCopying() {
	nd := h.c.nodes[h.rng.IntN(3)]
	if x := h.copies[nd.id]; x != nil && nd.applied+5 < x.snap.GetMetadata().GetIndex() {
		if err := nd.tryApply(nd.applied + 1 + h.rng.Uint64N(4)); err != nil {
			h.fail("node %d applies: %v", nd.id, err)
		}
	}
}

// readAndCheckOne is checkOne after a first read. A reader may be the first to find that damage
// below the log start hides the batches behind it.
func (h *compactedRun) readAndCheckOne() { h.readAndCheck(h.c.nodes[h.rng.IntN(3)]) }

func (h *compactedRun) readAndCheck(nd *node) {
	_, _ = nd.p.Fetch(FetchRequest{Offset: nd.p.LogStart(), MaxBytes: 1 << 20, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Follower: true, Committed: true})
	if len(nd.p.Damage()) == 0 {
		h.check(nd, "meanwhile")
	}
}

// TestRandomLossesOfOpenFiles cuts and removes files of two running replicas. Usually no scrub
// follows, so that readers, compaction, repairs and copies meet the loss first.
func TestRandomLossesOfOpenFiles(t *testing.T) {
	runSeeds(t, func(t *testing.T, seed uint64) {
		h := newCompactedRun(t, seed)
		h.unscrubbed = true
		h.run([]operation{
			{35, (*compactedRun).write}, {12, (*compactedRun).writeInTransaction}, {12, (*compactedRun).endTransaction},
			{4, (*compactedRun).applySome}, {6, (*compactedRun).wait}, {int(seed%3) * 5, (*compactedRun).compact},
			{5, (*compactedRun).cutOpenFile}, {2, (*compactedRun).removeOpenFile},
			{4, (*compactedRun).copyFromLeader}, {2, (*compactedRun).crash}, {2, (*compactedRun).changeLeader}, {1, (*compactedRun).deleteRecords},
			{3, (*compactedRun).checkOne},
		})
	})
}

// openFile returns any file of one of the first two replicas, also the unfinished output of a pass
// or a repair, or "".
func (h *compactedRun) openFile() (nd *node, name string) {
	nd = h.c.nodes[h.rng.IntN(2)]
	if names := filesOf(h.t, nd.p); len(names) > 0 {
		name = names[min(h.rng.IntN(len(names)*3/2), len(names)-1)] // often of the active segment
	}
	return nd, name
}

// cutOpenFile cuts a file at the start of a batch, or a little later.
func (h *compactedRun) cutOpenFile() {
	nd, name := h.openFile()
	f, err := nd.fs.OpenReadWrite(name)
	if err != nil {
		return
	}
	defer f.Close()
	size, _ := f.Size()
	b, starts := make([]byte, size), []int64{0}
	_, _ = f.ReadAt(b, 0)
	_ = record.Each(b, func(_ record.Header, batch []byte) error {
		starts = append(starts, starts[len(starts)-1]+int64(len(batch)))
		return nil
	})
	at := min(size, starts[h.rng.IntN(len(starts))]+h.rng.Int64N(2)*h.rng.Int64N(70))
	if err = f.Truncate(at); err == nil {
		err = f.Sync()
	}
	if err != nil {
		h.t.Fatal(err)
	}
	h.note("%d has %s cut at %d of %d", nd.id, path.Base(name), at, size)
	h.scrubSometimes(nd)
}

func (h *compactedRun) removeOpenFile() {
	nd, name := h.openFile()
	if name != "" && nd.fs.Remove(name) == nil {
		h.note("%d has lost %s", nd.id, path.Base(name))
		h.scrubSometimes(nd)
	}
}

func (h *compactedRun) scrubSometimes(nd *node) {
	if h.rng.IntN(4) == 0 {
		nd.scrub()
	}
}

// A directory that is lost while its node is stopped is repaired. The replica must take no part of
// it for trimmed or compacted.
func TestRandomLossesOfDirectories(t *testing.T) {
	runSeeds(t, func(t *testing.T, seed uint64) {
		newCompactedRun(t, seed).run(append(slices.Clone(operations), operation{1, (*compactedRun).loseDirectory}))
	})
}

// loseDirectory removes a stopped replica's directory.
func (h *compactedRun) loseDirectory() {
	nd, name, _ := h.flushedFile()
	if nd == nil {
		return
	}
	dir := nd.p.store.Dir()
	h.restart(nd, true, func() { must(h.t, nd.fs.RemoveAll(dir)) })
	h.note("%d has lost %s: %+v", nd.id, path.Dir(name), nd.p.Damage())
}
