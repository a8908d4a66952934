package history

import (
	"cmp"
	"slices"
)

// maxCurrentLags bounds the lags in one node's answer.
const maxCurrentLags = 1000

// ReaderLag is a group's lag in a topic, in records. A share group has one for each node that leads partitions of the topic.
type ReaderLag struct {
	Reader
	Records int64
}

// currentLags returns the largest lags of the newest sample. It is called with mu held.
func (r *Recorder) currentLags() []ReaderLag {
	lags := make([]ReaderLag, 0, len(r.before.Lags))
	for reader, records := range r.before.Lags {
		lags = append(lags, ReaderLag{reader, records})
	}

	slices.SortFunc(lags, func(a, b ReaderLag) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic))
	})
	return lags[:min(len(lags), maxCurrentLags)]
}
