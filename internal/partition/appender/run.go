package appender

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/state"
)

// A follower gets many small entries to apply at a time. A write to a file costs far more than a copy of a few
// kilobytes, so the batches of consecutive entries, a run, are appended to the segment in one piece.

// runBytes is the largest size of a run of several entries.
const runBytes = 128 << 10

var runBuffers = sync.Pool{New: func() any { return new([runBytes]byte) }}

// RunLength returns how many of the first entries can be appended together, at least one.
func (a *Appender) RunLength(entries []*raftpb.Entry) int {
	if len(entries) == 1 {
		return 1
	}

	size := 0
	for i, e := range entries {
		size += len(e.Data)
		if size > runBytes || !a.mayJoinRun(e) {
			return max(i, 1)
		}
	}
	return len(entries)
}

// mayJoinRun reports whether an entry has batches that must be copied to a segment. Those in an extent need no copy.
func (a *Appender) mayJoinRun(e *raftpb.Entry) bool {
	return len(state.BatchData(e)) > 0 && a.cfg.Placed(e.GetIndex()).File == nil
}

// Append appends the batches of one entry, or of a run that RunLength has allowed. It returns the bytes that it has
// written.
func (a *Appender) Append(run []*raftpb.Entry, x Expected) (bytes int, err error) {
	if len(run) == 1 {
		return a.appendData(run[0].GetIndex(), run[0].Data, x)
	}

	buf := runBuffers.Get().(*[runBytes]byte)
	defer runBuffers.Put(buf)
	joined := buf[:0]
	for _, e := range run {
		joined = append(joined, e.Data...)
	}
	return a.appendData(run[0].GetIndex(), joined, x)
}
