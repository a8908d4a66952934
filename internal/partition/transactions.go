package partition

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// Ending asks a partition to end a producer's transaction. Package state has the rules.
type Ending = state.Ending

// EndTransaction ends a producer's transaction in this partition, in the given term or, with 0, in
// any. done is called with the marker's offset once the marker is committed and applied here, with
// -1 and no error if the transaction had ended before, or with an error: those of Produce, and for
// markers with Number 0 also ErrInvalidProducerEpoch (the epoch is too low) and ErrTransaction (no
// transaction is open). It must not block.
func (p *Partition) EndTransaction(term uint64, e Ending, done func(offset int64, err error)) {
	r, err := p.role.Leader()
	if err != nil {
		done(-1, err)
		return
	}
	if e.Number != 0 && p.manager.recovering(p) { // the open transaction may be an earlier one, whose marker is lost
		done(-1, fmt.Errorf("%w: the partition is being recovered", multiraft.ErrOverloaded))
		return
	}
	p.role.Enqueue(r, &state.MarkerProposal{Ending: e, Term: term, Respond: done})
}

// OpenTransactions lists the transactions that are open here, the oldest first.
func (p *Partition) OpenTransactions() (open []ProducerState) {
	p.machine.ReadProducers(func(t *producers.Table) { open = t.OpenTransactions() })
	return open
}
