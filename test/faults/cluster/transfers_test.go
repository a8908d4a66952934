package cluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/oracle"
)

// TestTransfersAreWholeWhateverDies moves money between accounts of two topics while the leader of
// a partition and the coordinator of a transaction are killed by turns. Readers of committed
// records must never see half a transfer.
func TestTransfersAreWholeWhateverDies(t *testing.T) {
	t.Parallel()
	const tellers = 3
	c := startCluster(t, 3)
	accounts := map[string]int32{"savings": 3, "loans": 3}
	for name, partitions := range accounts {
		c.createTopic(t, name, partitions)
	}
	bank := oracle.StartBank(c.Brokers(), accounts, tellers)
	closed := false
	defer func() {
		if !closed {
			ctx, cancel := context.WithCancel(context.Background())
			cancel()
			_ = bank.Close(ctx)
		}
	}()
	harness.Within(t, bound, bank.AwaitEach)
	for i := range cycles(t) {
		var victim *harness.Node
		if i%2 == 0 {
			victim = c.leader(t, "savings", int32(i/2%3))
		} else {
			victim = c.coordinator(t, oracle.TellerID(i/2%tellers))
		}
		victim.Kill()
		harness.Within(t, bound, bank.AwaitEach)
		harness.Within(t, bound, victim.StartAndAwait)
		harness.Within(t, bound, bank.AwaitEach)
	}
	closed = true
	harness.Within(t, bound, bank.Close)
	harness.Within(t, bound, func(ctx context.Context) error {
		committed, uncertain, err := bank.Audit(ctx)
		t.Logf("%d transfers committed, %d of unknown fate", committed, uncertain)
		return err
	})
}

// coordinator waits until a running node coordinates the transactions of an id.
func (c *cluster) coordinator(t *testing.T, id string) (found *harness.Node) {
	t.Helper()
	harness.Within(t, bound, func(ctx context.Context) error {
		for {
			one, cancel := context.WithTimeout(ctx, 15*time.Second)
			at := c.admin.FindTxnCoordinators(one, id)[id]
			cancel()
			if at.Err == nil {
				if found = c.Node(at.NodeID); found != nil && found.Running() {
					return nil
				}
			}
			select {
			case <-time.After(20 * time.Millisecond):
			case <-ctx.Done():
				return fmt.Errorf("no live coordinator of %s: %v: %w", id, at, ctx.Err())
			}
		}
	})
	return found
}
