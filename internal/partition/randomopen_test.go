package partition

import (
	"fmt"
	"path"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
)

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

// openFile returns a flushed segment or index, or unfinished output, of one of the first two
// replicas. The file may not exist.
func (h *compactedRun) openFile() (nd *node, name string) {
	nd = h.c.nodes[h.rng.IntN(2)]
	l := nd.p.current()
	if _, err := l.Flush(); err != nil {
		h.fail("node %d flushes: %v", nd.id, err)
	}
	names, _ := nd.fs.List(l.Dir())
	for _, name := range names {
		if ext := path.Ext(name); (ext == ".tmp" || ext == ".cleaned") && h.rng.IntN(2) == 0 {
			return nd, path.Join(l.Dir(), name)
		}
	}
	base := int64(0)
	if bases := l.Bases(0, 1<<40); len(bases) > 0 {
		base = bases[min(h.rng.IntN(len(bases)*3/2), len(bases)-1)] // often the active one
	}
	ext := []string{"log", "log", "log", "index", "timeindex"}[h.rng.IntN(5)]
	return nd, path.Join(l.Dir(), fmt.Sprintf("%020d.%s", base, ext))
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

// removeOpenFile spares the active segment, whose loss may fence the replica.
func (h *compactedRun) removeOpenFile() {
	nd, name := h.openFile()
	if bases := nd.p.current().Bases(0, 1<<40); len(bases) == 0 || path.Base(name) >= fmt.Sprintf("%020d", bases[len(bases)-1]) {
		return
	}
	if nd.fs.Remove(name) == nil {
		h.note("%d has lost %s", nd.id, path.Base(name))
		h.scrubSometimes(nd)
	}
}

func (h *compactedRun) scrubSometimes(nd *node) {
	if h.rng.IntN(4) == 0 {
		nd.scrub()
	}
}
