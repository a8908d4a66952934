package cleaner

import (
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
)

// Of returns a function that lists a manager's partitions for a Cleaner.
func Of(m *partition.Manager) func() []Partition {
	return func() []Partition {
		all := m.Partitions()
		out := make([]Partition, len(all))
		for i, p := range all {
			out[i] = adapter{p}
		}
		return out
	}
}

type adapter struct{ *partition.Partition }

// Clean implements Partition.
func (a adapter) Clean(keys *compact.OffsetMap, now time.Time) (Pass, error) {
	c, err := a.Partition.Clean(keys, now)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Name implements Partition.
func (a adapter) Name() string { return fmt.Sprintf("%s-%d", a.Topic(), a.Index()) }
