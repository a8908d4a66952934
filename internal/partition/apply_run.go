package partition

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// A follower gets many small entries to apply at a time. A write to a file costs far more than a copy of a few
// kilobytes, so the batches of consecutive entries, a run, are appended to the segment in one piece.

// runBytes is the largest size of a run of several entries.
const runBytes = 128 << 10

var runBuffers = sync.Pool{New: func() any { return new([runBytes]byte) }}

// runLength returns how many of the first entries are applied together, at least one.
func (p *Partition) runLength(entries []*raftpb.Entry) int {
	if len(entries) == 1 || p.leading.Load() != notLeading {
		return 1
	}

	size := 0
	for i := range entries {
		size += len(entries[i].Data)
		if size > runBytes || !p.mayJoinRun(entries[i]) {
			return max(i, 1)
		}
	}
	return len(entries)
}

// mayJoinRun reports whether an entry has batches that must be copied to a segment. Those in an extent need no copy.
func (p *Partition) mayJoinRun(e *raftpb.Entry) bool {
	hasBatches := e.GetType() == raftpb.EntryNormal && len(e.Data) > 0 && !isCommand(e.Data)
	return hasBatches && p.placed(e.GetIndex(), 0).File == nil
}

// applyRun applies a run, and returns the bytes that it has appended. The state advances entry by entry, as on a replica
// that applies them singly.
func (p *Partition) applyRun(run []*raftpb.Entry) (bytes int, err error) {
	if len(run) == 1 {
		return p.applyEntry(run[0])
	}

	buf := runBuffers.Get().(*[runBytes]byte)
	defer runBuffers.Put(buf)
	joined := &raftpb.Entry{Index: run[0].Index, Term: run[0].Term, Data: buf[:0]}
	for i := range run {
		joined.Data = append(joined.Data, run[i].Data...)
	}

	bytes, err = p.appendBatches(joined)
	if err != nil {
		return 0, err
	}

	headers := p.entryHeaders
	for i := range run {
		count := batchesInBytes(headers, len(run[i].Data))
		p.commitState(run[i], headers[:count], nil)
		headers = headers[count:]
	}
	return bytes, nil
}

// batchesInBytes returns how many of the first batches make up size bytes.
func batchesInBytes(headers []record.Header, size int) int {
	count := 0
	for size > 0 {
		size -= headers[count].Size()
		count++
	}
	return count
}
