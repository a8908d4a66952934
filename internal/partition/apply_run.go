package partition

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"
)

// A follower gets many small entries to apply at a time. A write to a file costs far more than a copy of a few
// kilobytes, so the batches of consecutive entries, a run, are appended to the segment in one piece.

// runBytes is the largest size of a run of several entries.
const runBytes = 128 << 10

var runBuffers = sync.Pool{New: func() any { return new([runBytes]byte) }}

// runLength returns how many of the first entries are applied together, at least one.
func (p *Partition) runLength(entries []raftpb.Entry) int {
	if len(entries) == 1 || p.leading.Load() != 0 {
		return 1
	}
	size := 0
	for i := range entries {
		e := &entries[i]
		size += len(e.Data)
		hasBatches := e.Type == raftpb.EntryNormal && len(e.Data) > 0 && !isCommand(e.Data)
		if !hasBatches || size > runBytes || p.placed(e.Index, 0).File != nil {
			return max(i, 1)
		}
	}
	return len(entries)
}

// applyRun applies a run, and returns the bytes that it has appended. The state advances entry by entry, as on a replica
// that applies them singly.
func (p *Partition) applyRun(run []raftpb.Entry) (bytes int, err error) {
	if len(run) == 1 {
		return p.applyEntry(&run[0])
	}
	buf := runBuffers.Get().(*[runBytes]byte)
	defer runBuffers.Put(buf)
	joined := raftpb.Entry{Index: run[0].Index, Term: run[0].Term, Data: buf[:0]}
	for i := range run {
		joined.Data = append(joined.Data, run[i].Data...)
	}
	if bytes, err = p.appendBatches(&joined); err != nil {
		return 0, err
	}
	headers := p.entryHeaders
	for i := range run {
		count := 0
		for size := 0; size < len(run[i].Data); count++ {
			size += headers[count].Size()
		}
		p.commitState(&run[i], headers[:count], nil)
		headers = headers[count:]
	}
	return bytes, nil
}
