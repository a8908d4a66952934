package migrate

import (
	"fmt"
	"slices"
)

// Checkpoint is what the state in a checkpoint says about a replica's files.
type Checkpoint struct {
	New        bool   // the partition has no state yet
	Writer     uint64 // id of the replica that wrote it
	Generation uint64 // the generation that this replica was using
	Index      uint64
	Start, End int64
}

// Generation returns which of the generations on the disk holds the records of a checkpoint, for
// the replica self:
//
//   - A new partition has generation 0.
//   - A state that this replica has written names its generation.
//   - Another replica's state is a snapshot that was installed just before the node stopped. If its
//     records were fetched as a full copy, they are in the generation numbered by the snapshot's
//     index, and copied is set: see Read. If they were fetched as a delta, they are in
//     the generation that was in use. Its number is below the snapshot's index, and it is the only
//     such one, because a catch-up removes all others. A generation with a higher number belongs to
//     a later catch-up that did not finish.
//
// With an error it returns the number under which lost segments can be restored.
func Generation(c Checkpoint, self uint64, numbers []uint64) (number uint64, copied bool, err error) {
	switch {
	case c.New && (len(numbers) == 0 || slices.Contains(numbers, 0)):
		return 0, false, nil
	case c.New:
		return 0, false, fmt.Errorf("generation %d without a checkpoint", numbers[0])
	case c.Writer == self && (slices.Contains(numbers, c.Generation) || c.End == c.Start):
		return c.Generation, false, nil
	case c.Writer == self:
		return c.Generation, false, fmt.Errorf("generation %d is missing", c.Generation)
	case slices.Contains(numbers, c.Index):
		return c.Index, true, nil
	}

	// The snapshot's records were fetched as a delta.
	older := slices.DeleteFunc(slices.Clone(numbers), func(n uint64) bool { return n > c.Index })
	switch {
	case len(older) == 1:
		return older[0], false, nil
	case len(older) == 0 && c.End == c.Start:
		return 0, false, nil
	}
	return 0, false, fmt.Errorf("none of %d generations is the one of the snapshot at index %d", len(numbers), c.Index)
}
