package journal

import "slices"

// Checkpoint is a state machine's request to store its state at an index, as in wal.Checkpoint.
type Checkpoint struct {
	Index, Term  uint64
	State, Local []byte
	Done         func(error) // may be nil
}

// Fail answers that the checkpoint won't be written.
func (cp Checkpoint) Fail(err error) {
	if cp.Done != nil {
		cp.Done(err)
	}
}

// Applied returns the index up to which raft has been told that entries are applied. Raft may read the committed
// entries above it at any time, so they are neither evicted nor checkpointed (rule 10). It trails the state machine,
// because the applier tells the shard through its inbox.
func (j *Writer) Applied() uint64 { return j.applied }

// SetApplied raises Applied. The caller then takes the checkpoints that are due.
func (j *Writer) SetApplied(index uint64) { j.applied = max(j.applied, index) }

// Defer keeps a checkpoint, and returns true, if it would allow the log to drop entries above Applied.
func (j *Writer) Defer(cp Checkpoint) (deferred bool) {
	if cp.Index <= j.applied {
		return false
	}

	j.checkpoints = append(j.checkpoints, cp)
	return true
}

// HasCheckpoints says whether any are deferred.
func (j *Writer) HasCheckpoints() bool { return len(j.checkpoints) > 0 }

// CheckpointDue says whether the first deferred checkpoint can be written now.
func (j *Writer) CheckpointDue() bool {
	return j.HasCheckpoints() && j.checkpoints[0].Index <= j.applied
}

// TakeCheckpoint removes the first deferred checkpoint.
func (j *Writer) TakeCheckpoint() Checkpoint {
	cp := j.checkpoints[0]
	j.checkpoints = slices.Delete(j.checkpoints, 0, 1)
	return cp
}

// FailCheckpoints answers the deferred checkpoints.
func (j *Writer) FailCheckpoints(err error) {
	for _, cp := range j.checkpoints {
		cp.Fail(err)
	}
	j.checkpoints = nil
}
