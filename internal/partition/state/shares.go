package state

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/share"
)

// ApplyShares applies a CommandShare. It calls applied after each operation with the lock held, so that the leader's
// queues never lag behind the groups.
func (m *Machine) ApplyShares(e *raftpb.Entry, applied func(*share.Op)) error {
	ops, err := share.DecodeOps(CommandBody(e.Data))
	if err != nil {
		return err
	}

	m.commit(e, Batches{}, func(s *State) {
		for i := range ops {
			s.shares.Apply(&ops[i])
			applied(&ops[i])
		}
	})
	return nil
}

// ShareView is the part of a Machine that the leader of share groups reads. A share.Queue refers to its applied group,
// so the machine's lock must guard the queues too. All methods but Lock need that lock, and its holder may call only
// those methods of the Machine that take none.
type ShareView struct{ m *Machine }

// ShareView returns the view for share groups.
func (m *Machine) ShareView() ShareView { return ShareView{m} }

// Lock takes the machine's lock. It must not be held over I/O.
func (v ShareView) Lock() { v.m.mu.Lock() }

// Unlock releases the machine's lock.
func (v ShareView) Unlock() { v.m.mu.Unlock() }

// Groups returns the applied share groups, to which the caller must apply no operation.
func (v ShareView) Groups() *share.State { return &v.m.applied.shares }

// Start returns the applied log start offset.
func (v ShareView) Start() int64 { return v.m.applied.Start }

// End returns the high watermark.
func (v ShareView) End() int64 { return v.m.applied.End }

// ProposedEnd is Machine.EndOffset.
func (v ShareView) ProposedEnd() int64 { return v.m.proposedEnd() }

// Index returns the Raft index of the last applied entry.
func (v ShareView) Index() uint64 { return v.m.applied.Index }

// Term returns the term of the last applied entry.
func (v ShareView) Term() uint64 { return v.m.applied.Term }

// PriorTerm returns the term of the applied entries before those of Term.
func (v ShareView) PriorTerm() uint64 { return v.m.priorTerm }
