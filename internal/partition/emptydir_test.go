package partition

import (
	"path"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// For a lost directory, docs/damage.md has the operator create an empty one. The replica must take
// no part of it for trimmed or compacted.
func TestRandomEmptiedDirectories(t *testing.T) {
	runSeeds(t, func(t *testing.T, seed uint64) {
		newCompactedRun(t, seed).run(append(slices.Clone(operations), operation{1, (*compactedRun).loseDirectory}))
	})
}

// loseDirectory replaces a stopped replica's directory by the empty one that `log verify` names.
func (h *compactedRun) loseDirectory() {
	nd, name, _ := h.flushedFile()
	if nd == nil {
		return
	}
	files, self := nd.p.store, nd.p.self
	h.restart(nd, true, func() {
		s, err := Summarize(nd.cp.State)
		if err != nil {
			h.t.Fatal(err)
		}
		gen, _, _ := s.Directory(self, nil)
		if err := errJoin(nd.fs.RemoveAll(files.Dir()), vfs.MkdirAllSync(nd.fs, files.Path(gen))); err != nil {
			h.t.Fatal(err)
		}
	})
	h.note("%d has lost %s: %+v", nd.id, path.Dir(name), nd.p.Damage())
}
