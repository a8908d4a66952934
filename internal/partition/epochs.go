package partition

import (
	"context"
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/reader"
)

// EpochEnd is a leader epoch and the offset after its last record.
type EpochEnd = reader.EpochEnd

// EpochEnd answers OffsetForLeaderEpoch (KIP-320). It returns the largest leader epoch that is not
// above epoch, and the offset after its last record, or (-1, -1) without an error if there is none.
// A current leader epoch of -1 means that the client names none. As in Kafka, but unlike in Fetch,
// any other negative value counts as an old epoch.
//
// A client that is told that its epoch does not exist resets its position as its reset policy says.
// So EpochEnd first waits until a quorum confirms that there was no later leader, as long as ctx
// allows. Errors: those of Fetch.
func (p *Partition) EpochEnd(ctx context.Context, currentLeaderEpoch, epoch int32) (int32, int64, error) {
	if currentLeaderEpoch < noEpoch {
		return noEpoch, noOffset, fmt.Errorf("%w: %d", ErrFencedLeaderEpoch, currentLeaderEpoch)
	}
	if err := p.reader.MayRead(currentLeaderEpoch, false); err != nil {
		return noEpoch, noOffset, err
	}

	if term := p.machine.Leading(); term != notLeading && epoch > int32(term) {
		if err := p.Confirm(ctx); err != nil {
			return noEpoch, noOffset, err
		}
	}

	term := p.machine.Leading() // It may have changed during the wait.
	if term == notLeading {
		return noEpoch, noOffset, p.role.NotLeader()
	}
	return p.reader.EpochEnd(epoch, term, p.offsets.HighWatermark())
}
