package partition

import (
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/migrate"
)

// Summary is a checkpoint's description of a partition, for tools that read a data directory.
type Summary migrate.Checkpoint

// Summarize reads the state in a checkpoint. An empty one is that of a new partition.
func Summarize(encoded []byte) (Summary, error) {
	s, err := state.Decode(encoded)
	return summaryOf(&s, len(encoded) == 0), err
}

func summaryOf(s *state.State, isNew bool) Summary {
	return Summary{New: isNew, Writer: s.Replica, Generation: s.Generation, Index: s.Index, Start: s.Start, End: s.End}
}

// Directory returns which of the generations gens the replica self uses at its next start. If that generation is
// missing from gens, ok is false, and gen is its number. copied says that gen is the full copy of an installed
// snapshot. self is 0 if it is unknown: then the replica may or may not have written the checkpoint's state.
func (s *Summary) Directory(self uint64, gens []uint64) (gen uint64, copied, ok bool) {
	gen, copied, err := migrate.Generation(migrate.Checkpoint(*s), self, gens)
	if err != nil && self == 0 && s.Writer != 0 {
		return s.Directory(s.Writer, gens)
	}
	return gen, copied, err == nil
}
