package remote

import (
	"context"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

const (
	// maxLeftovers is enough for four hours of failed deletions at four objects a second. Further objects, and those of a
	// process that has crashed, are left to the bucket's lifecycle rule.
	maxLeftovers = 1 << 16
	// stopSweepTimeout bounds the deletions for which a stopping node waits.
	stopSweepTimeout = time.Second
)

// leftovers has the ids of the objects that may still be in the bucket, because their upload or deletion has failed.
type leftovers struct {
	mu  sync.Mutex
	ids []uint64
}

func (l *leftovers) add(ids ...uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	room := maxLeftovers - len(l.ids)
	l.ids = append(l.ids, ids[:min(len(ids), room)]...)
}

func (l *leftovers) takeAll() []uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()

	ids := l.ids
	l.ids = nil
	return ids
}

// sweepRegularly deletes the leftovers until ctx ends. Each waits for a whole interval first, because the bucket may
// still complete an upload that this node has given up.
func (s *Service) sweepRegularly(ctx context.Context) {
	for ctx.Err() == nil {
		ids := s.leftovers.takeAll()
		_ = clock.Sleep(ctx, s.cfg.Clock, s.cfg.Limits.SweepInterval) // After ctx has ended, sweep only puts the ids back.
		s.sweep(ctx, ids)
	}
}

// sweepAtStop deletes the leftovers after ctx has ended, which has also interrupted the transfers.
func (s *Service) sweepAtStop(ctx context.Context) {
	ctx, cancel := clock.WithTimeout(context.WithoutCancel(ctx), s.cfg.Clock, stopSweepTimeout)
	defer cancel()

	s.sweep(ctx, s.leftovers.takeAll())
}

// sweep deletes objects one at a time, and puts back those that are left. It gives up after a few failures in a row, so
// that a bucket that is down gets few requests.
func (s *Service) sweep(ctx context.Context, ids []uint64) {
	var failed []uint64
	streak := 0
	for len(ids) > 0 && streak < failuresToOpen && ctx.Err() == nil {
		timely, cancel := clock.WithTimeout(ctx, s.cfg.Clock, deleteTimeout)
		err := s.cfg.Store.Delete(timely, objectName(s.cfg.Node, ids[0]))
		cancel()

		if err == nil {
			streak = 0
		} else {
			streak++
			failed = append(failed, ids[0])
		}
		ids = ids[1:]
	}

	// The failed ones go last, so that objects that can never be deleted do not block the others.
	s.leftovers.add(ids...)
	s.leftovers.add(failed...)
}
