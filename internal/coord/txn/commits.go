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
	f, err := parseFacts(value)
	switch {
	case value != nil && err != nil:
	case f.state == PrepareCommit:
		c[string(key)] = f.producer
	default:
		delete(c, string(key))
	}
}

// Producers returns the producers of the committed transactions that may lack markers, in ascending order.
func (c Commits) Producers() []int64 { return slices.Sorted(maps.Values(c)) }
