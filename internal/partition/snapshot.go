package partition

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// Snapshot implements multiraft.StateMachine. Of a state that does not fit into a message, it returns a description.
func (p *Partition) Snapshot() (index, term uint64, data []byte, err error) {
	if p.role.Closed() {
		return 0, 0, nil, multiraft.ErrStopped
	}
	applied := p.machine.Snapshot(p.manager.cfg.Clock.Now(), p.manager.cfg.Limits.SnapshotBytes)
	if applied.Encode != nil {
		return applied.Index, applied.Term, applied.Encode(), nil
	}

	cp, _, err := p.manager.cfg.Host.Checkpoint(p.logID) // from memory; the log has all entries after it
	if cp.Index < applied.Index {
		p.upkeep.saveDurably() // A new replica ignores a snapshot from before it became a member.
	}

	switch {
	case err != nil:
		return 0, 0, nil, err
	case len(cp.State) == 0:
		return 0, 0, nil, errors.New("partition: a large state has no checkpoint yet")
	case len(cp.State) <= p.manager.cfg.Limits.SnapshotBytes:
		return cp.Index, cp.Term, cp.State, nil
	}
	p.server.Offer(cp.Index, cp.State)
	return cp.Index, cp.Term, state.Describe(cp.State), nil
}

// Stage implements multiraft.StateMachine. It fetches the records that a snapshot describes. If the
// snapshot has only a description of the state, it fetches the state first.
func (p *Partition) Stage(snap *raftpb.Snapshot, source multiraft.Peer, done func(error)) {
	target, large := state.DecodeDescription(snap.Data)
	var listed int64
	if large {
		target.TakeState = func(b []byte) error {
			st, err := state.DecodeSnapshot(&raftpb.Snapshot{Metadata: snap.Metadata, Data: b})
			if err != nil {
				return err
			}
			snap.Data, listed = b, st.Listed()
			return nil
		}
	} else {
		st, err := state.DecodeSnapshot(snap)
		if err != nil {
			done(err)
			return
		}
		target = catchup.Target{Index: st.Index, Start: st.Start, End: st.End}
		listed = st.Listed()
	}
	if b := p.manager.cfg.Bucket; b != nil && b.Usable() {
		target.Listed = func() int64 { return listed }
	}
	target.HasLed = p.machine.HasLed()
	p.stager.Begin(target, source, done)
}
