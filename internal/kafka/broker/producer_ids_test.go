package broker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// leaderless is the controller of a cluster whose metadata has no leader.
type leaderless struct{ request.Controller }

func (leaderless) AllocateProducerIDs(ctx context.Context, _ int64) (int64, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

func TestAProducerGetsAnErrorBeforeItsRequestTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clientTimeout = 30 * time.Second
		ctx, cancel := context.WithTimeout(t.Context(), clientTimeout)
		defer cancel()

		ids := newProducerIDs(&request.Env{Config: request.Config{Clock: clock.System{}, Controller: leaderless{}}})
		if _, err := ids.allocate(ctx); err == nil || ctx.Err() != nil {
			t.Errorf("the allocation ends with %v, and the client's request with %v", err, ctx.Err())
		}
	})
}
