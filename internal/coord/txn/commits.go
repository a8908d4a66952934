package txn

import (
	"maps"
	"slices"
)

// Commits replays a partition of Topic to find the transactions that are committed but may still lack
// markers. It maps record keys to their producers.
type Commits map[string]int64

// Replay applies the next record of the log. Like a coordinator, it skips a record that it can't read.
func (c Commits) Replay(key, value []byte) {
	m, err := parseMetadata(value)
	if err != nil && value != nil {
		return
	}

	// The metadata of a tombstone is zero.
	if m.state == PrepareCommit {
		c[string(key)] = m.producer
	} else {
		delete(c, string(key))
	}
}

// Producers returns the producers of the committed transactions that may lack markers, in ascending order.
func (c Commits) Producers() []int64 { return slices.Sorted(maps.Values(c)) }
