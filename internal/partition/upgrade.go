package partition

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/segment/manifest"
)

// upgradeFiles returns the manifest for a checkpoint of an earlier release, which has none.
func upgradeFiles(p *Partition, st *state, isNew bool, numbers []uint64) (*manifest.Manifest, error) {
	_, err := chooseGeneration(st, isNew, p.self, numbers)
	return nil, errors.Join(err, errors.ErrUnsupported)
}

// chooseGeneration returns the number of the generation that holds the records of a checkpoint's
// state:
//
//   - A new partition has generation 0.
//   - A state that this replica has written names its generation.
//   - Another replica's state is a snapshot that was installed just before the node stopped. If its
//     records were fetched as a full copy, they are in the generation numbered by the snapshot's
//     index. If they were fetched as a delta, they are in the generation that was in use. Its
//     number is below the snapshot's index, and it is the only such one, because a catch-up removes
//     all others. A generation with a higher number belongs to a later catch-up that did not
//     finish.
//
// With an error it returns the number under which lost segments can be restored or repaired.
func chooseGeneration(st *state, isNew bool, self uint64, numbers []uint64) (uint64, error) {
	switch {
	case isNew && (len(numbers) == 0 || slices.Contains(numbers, 0)):
		return 0, nil
	case isNew:
		return 0, fmt.Errorf("generation %d without a checkpoint", numbers[0])
	case st.replica == self:
		if slices.Contains(numbers, st.generation) || st.end == st.start {
			return st.generation, nil
		}
		return st.generation, fmt.Errorf("generation %d is missing", st.generation)
	case slices.Contains(numbers, st.index):
		return st.index, nil
	}
	older := slices.DeleteFunc(slices.Clone(numbers), func(n uint64) bool { return n > st.index })
	switch {
	case len(older) == 1:
		return older[0], nil
	case len(older) == 0 && st.end == st.start:
		return 0, nil
	}
	return 0, fmt.Errorf("none of %d generations is the one of the snapshot at index %d", len(numbers), st.index)
}
