package partition

import (
	"slices"

	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Summary is a checkpoint's description of a partition, for tools that read a data directory.
type Summary struct {
	New        bool   // the partition has no checkpoint yet
	Writer     uint64 // id of the replica that wrote it
	Generation uint64 // name of the writer's segments' directory, in hex
	Index      uint64
	Start, End int64
}

// Summarize reads the state in a checkpoint. An empty one is that of a new partition.
func Summarize(state []byte) (Summary, error) {
	s, err := decodeState(state)
	return Summary{New: len(state) == 0, Writer: s.replica, Generation: s.generation, Index: s.index, Start: s.start, End: s.end}, err
}

// Directory returns which of the generations gens the next start will use. path gives a
// generation's directory. Directory follows chooseGeneration, but does not know which replica this
// is. A checkpoint that another replica wrote is an installed snapshot: the generation is the one
// that was staged for its index or, if there is none, the older one. copied says that it is the
// staged one, a full copy.
func (s *Summary) Directory(fsys vfs.FS, path func(uint64) string, gens []uint64) (gen uint64, copied, ok bool) {
	if s.New {
		return 0, false, len(gens) == 0 || slices.Contains(gens, 0)
	}
	short := func(gen uint64) bool {
		rep, err := segment.VerifyDir(fsys, path(gen), -1, -1)
		return err == nil && rep.End < s.End
	}
	if slices.Contains(gens, s.Index) {
		if s.Generation != s.Index && slices.Contains(gens, s.Generation) && short(s.Index) && !short(s.Generation) {
			return s.Generation, false, true // entries have overtaken an unfinished copy
		}
		return s.Index, true, true
	}
	older := slices.DeleteFunc(slices.Clone(gens), func(g uint64) bool { return g > s.Index })
	switch {
	case slices.Contains(older, s.Generation):
		return s.Generation, false, true
	case len(older) == 1:
		return older[0], false, true
	}
	return s.Generation, false, s.Start == s.End
}
