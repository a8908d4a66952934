package tier

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// MaxHold is the longest time for which a backup pauses writes.
const MaxHold = 750 * time.Millisecond

// cutTicks is the number of ticks without a request after which a node drops its cuts.
const cutTicks = 2 * pinRequestTicks

// Proposals pauses and resumes the Raft proposals of all partitions of a node. *multiraft.Service implements it.
type Proposals interface {
	Hold(hold int64, done func())
	Release()
}

var errNotHeld = errors.New("the write pause timed out")

// holder is a node's part in fixing a backup's point in time. It pauses the node's proposals, and makes sure that the
// pause and the partitions' cuts expire if the controller fails.
type holder struct {
	clock     clock.Clock
	proposals Proposals
	endCuts   func() // drops the cuts of all partitions

	mu sync.Mutex
	// holding identifies the current hold, or is 0. The node chooses it at random, so that the cuts of a duplicated
	// request can't be mistaken for the earlier ones.
	holding int64
	attempt int64     // the last Request.Attempt for which partitions may keep cuts, or 0
	askedAt time.Time // when a request last renewed the cuts
}

// hold stops the proposals until release, or for limit, and returns the hold's id.
func (h *holder) hold(ctx context.Context, limit time.Duration) (int64, error) {
	id := objformat.Nonce()
	held := make(chan struct{})
	h.mu.Lock()
	h.holding = id
	h.proposals.Hold(id, func() { close(held) })
	h.mu.Unlock()
	h.clock.AfterFunc(min(limit, MaxHold), func() { _ = h.release(id) }) // This fails if already released.
	_, err := clock.Recv(h.clock, ctx, held)
	return id, err
}

// release ends a hold. It fails unless the hold has lasted until now.
func (h *holder) release(id int64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.holding != id {
		return errNotHeld
	}
	h.holding = 0
	h.proposals.Release()
	return nil
}

// renew records that a backup attempt still needs the cuts, which postpones their expiry.
func (h *holder) renew(attempt int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.attempt = attempt
	h.askedAt = h.clock.Now()
}

// end ends the cuts, unless another attempt has asked for them since.
func (h *holder) end(attempt int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.attempt == attempt {
		h.endCuts()
	}
}

// expire ends the cuts if no request has renewed them for the duration after.
func (h *holder) expire(after time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.attempt != 0 && h.clock.Now().Sub(h.askedAt) >= after {
		h.attempt = 0
		h.endCuts()
	}
}

// endCuts ends the cuts of all partitions, and the requests that could bring them back.
func (s *Service) endCuts() {
	s.mu.Lock()
	for _, j := range s.jobs {
		if j.pin != nil && j.pin.step.NeedsCut() {
			j.pin = nil
		}
	}
	s.mu.Unlock()
	for _, p := range s.Partitions.Partitions() {
		p.Tier().EndCut(partition.AnyHold)
	}
}
