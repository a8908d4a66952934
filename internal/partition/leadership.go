package partition

import (
	"context"
	"fmt"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// LeaderEpoch returns the leader's term, -1 if no leader is known here. It is never the term of a
// candidate.
func (p *Partition) LeaderEpoch() int32 { return p.role.LeaderEpoch() }

// Leading returns the term in which this replica leads and serves, 0 if it does not.
func (p *Partition) Leading() uint64 { return p.machine.Leading() }

// LeaderReady implements multiraft.StateMachine.
func (p *Partition) LeaderReady(term uint64) {
	serving := p.machine.BeginTerm(term, !p.manager.choosing(p))
	if serving {
		p.logger.Info("leading", "term", term, "end", p.offsets.HighWatermark())
		p.wakeAll()
	}
}

// LeaderLost implements multiraft.StateMachine. It forgets the batches that were prepared and not
// applied.
func (p *Partition) LeaderLost(term uint64) {
	p.machine.EndTerm(term)
	p.ReleaseDelayed()
	p.tier.EndCut(AnyHold)
	p.wakeAll()
}

// Barrier calls done with nil once a quorum has confirmed that this replica leads and everything
// committed before the call is applied here, or with an error. It does not block. done is called
// once, on any goroutine, and must not block.
func (p *Partition) Barrier(done func(error)) { p.role.Barrier(done) }

// Confirm waits until a quorum has confirmed that this replica leads, and everything committed
// before the call is applied here.
func (p *Partition) Confirm(ctx context.Context) error {
	r := p.role.Raft()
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
