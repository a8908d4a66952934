package partition

import (
	"context"
	"fmt"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// LeaderEpoch returns the leader's term, -1 if no leader is known here. It is never the term of a
// candidate.
func (p *Partition) LeaderEpoch() int32 {
	if term := p.leading.Load(); term != notLeading {
		return int32(term)
	}
	if status := p.Status(); status.Leader != 0 {
		return int32(status.Term)
	}
	return noEpoch
}

// Leading returns the term in which this replica leads and serves, 0 if it does not.
func (p *Partition) Leading() uint64 { return p.leading.Load() }

// LeaderReady implements multiraft.StateMachine.
func (p *Partition) LeaderReady(term uint64) {
	serving := p.beginTerm(term)
	if serving {
		p.logger.Info("leading", "term", term, "end", p.highWatermark.Load())
		p.wakeAll()
	}
}

// beginTerm takes up the leadership of a term, and reports whether the replica now serves clients.
func (p *Partition) beginTerm(term uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if term <= p.lostTerm || p.closed.Load() {
		return false
	}
	if p.tier.Restoring() {
		p.tier.importer.Store(term) // Tier.serve calls LeaderReady again after the restore.
		return false
	}
	if p.manager.choosing(p) {
		return false
	}

	p.overlay.reset(term, p.applied.end)
	p.early = nil // Batches with lower sequences may have gone to other leaders.
	p.leading.Store(term)
	return true
}

// LeaderLost implements multiraft.StateMachine. It forgets the batches that were prepared and not
// applied.
func (p *Partition) LeaderLost(term uint64) {
	p.mu.Lock()
	p.lostTerm = max(p.lostTerm, term)
	if p.leading.Load() <= term {
		p.leading.Store(notLeading)
	}
	if p.tier.importer.Load() <= term {
		p.tier.importer.Store(notLeading)
	}
	if p.overlay.term <= term {
		p.overlay.reset(notLeading, 0)
	}
	p.mu.Unlock()

	p.ReleaseDelayed()
	p.tier.EndCut(AnyHold)
	p.wakeAll()
}

// refusal says why this replica does not serve as leader, nil if it does.
func (p *Partition) refusal() error {
	switch {
	case p.closed.Load():
		return multiraft.ErrStopped
	case p.fault.Load() != nil:
		return fmt.Errorf("%w: %w", multiraft.ErrFenced, *p.fault.Load())
	case p.leading.Load() != notLeading:
		return nil
	}

	status := p.Status()
	err := &multiraft.NotLeaderError{Group: p.raftGroup, Term: status.Term, LeaderNode: status.LeaderNode}
	if status.IsLeader {
		err.LeaderNode = noNode // The leader is this replica, which is not ready yet.
	}
	return err
}

// leaderReplica returns the partition's member in the Raft group, or an error unless it serves as the leader.
func (p *Partition) leaderReplica() (Replica, error) {
	r := p.raft()
	if err := p.refusal(); err != nil {
		return nil, err
	}
	if r == nil {
		return nil, multiraft.ErrStopped
	}
	return r, nil
}

// stillLeads returns an error unless this replica has led in term without interruption up to now.
// Without an error, the caller may use the state of this replica's proposals that it has read.
func (p *Partition) stillLeads(term uint64) error {
	if p.leading.Load() == term {
		return nil
	}
	return p.notLeader()
}

// notLeader is the error for a leadership that has ended a moment ago.
func (p *Partition) notLeader() error {
	return &multiraft.NotLeaderError{Group: p.raftGroup, Term: p.Status().Term, LeaderNode: noNode}
}

// Barrier calls done with nil once a quorum has confirmed that this replica leads and everything
// committed before the call is applied here, or with an error. It does not block. done is called
// once, on any goroutine, and must not block.
func (p *Partition) Barrier(done func(error)) {
	r, err := p.leaderReplica()
	if err != nil {
		done(err)
		return
	}
	r.ReadIndex(done)
}

// Confirm waits until a quorum has confirmed that this replica leads, and everything committed
// before the call is applied here.
func (p *Partition) Confirm(ctx context.Context) error {
	r := p.raft()
	if r == nil {
		return multiraft.ErrStopped
	}

	done := make(chan error, 1)
	r.ReadIndex(func(err error) { done <- err })
	answer, err := clock.Recv(p.manager.cfg.Clock, ctx, done)
	if err != nil {
		return fmt.Errorf("waiting for a quorum to confirm the leader: %w", err)
	}
	return answer
}
