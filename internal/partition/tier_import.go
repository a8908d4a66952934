package partition

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Import is a step of a restore. The leader replicates the records of the partition's origin through the Raft log, so
// the replicas agree, and the next leader continues after the last imported record. Clients are refused until the last
// step.
type Import struct {
	// From is the expected high watermark before the step. If the high watermark differs, the step has no effect.
	From int64
	// SkipTo moves the end of a log that has no records yet.
	SkipTo int64
	// Batches keep their offsets and epochs. Below Holes there may be gaps between them.
	Holes   int64
	Batches []byte `json:"-"`

	// Last ends the restore. The log then begins at Start, and has these share groups.
	Last   bool
	Start  int64
	Shares []byte
}

// Restoring reports whether the partition still lacks records of its origin.
func (t *Tier) Restoring() bool { return t.machine.Restoring() }

// RecoveryList returns the name of the object list that a recovery has chosen for this replica to import instead of the
// topic's origin, or "". The list is in the partition's own folder of the bucket.
func (t *Tier) RecoveryList() string { return t.recoveryList }

// emptyState returns the first state of a partition that has lost all replicas. It does not import
// its origin again, which may be gone.
func (t *Tier) emptyState(cp wal.Checkpoint) []byte {
	if !t.hasOrigin || t.recoveryList != "" {
		return nil
	}
	st := state.EmptyImported(cp.Index, cp.Term)
	return st.Encode()
}

// Import commits a step, if this replica leads in term.
func (t *Tier) Import(ctx context.Context, term uint64, step Import) error {
	head, err := json.Marshal(step)
	if err = cmp.Or(err, t.writable()); err != nil {
		return err
	}
	return t.propose(ctx, term, state.CommandImport, slices.Concat(head, []byte("\n"), step.Batches))
}

// decodeImport reads the entry of a state.CommandImport, and the share groups in it.
func decodeImport(e *raftpb.Entry) (step Import, groups share.State, err error) {
	head, batches, _ := bytes.Cut(state.CommandBody(e.Data), []byte("\n"))
	err = json.Unmarshal(head, &step)
	if err == nil && len(step.Shares) > 0 {
		groups, err = share.DecodeState(step.Shares)
	}
	if err != nil {
		return step, groups, fmt.Errorf("%w: %w", state.ErrCommand, err)
	}

	step.Batches = batches
	return step, groups, nil
}
