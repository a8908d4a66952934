package partition

import (
	"errors"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// Without a tombstone, only the log start tells a replica that it has missed a deletion.
func TestAnErasureWaitsForAReplicaThatHasMissedTheTrim(t *testing.T) {
	c := newRealCluster(t, 3, 1, func(o *wal.Options, _ *Limits, _ *TopicConfig) { o.ExpireAfter = 10 * time.Second })
	for range 30 {
		c.mustProduce(0, batchSpec{records: 1, ts: time.Now().UnixMilli()})
	}
	c.converge(0)

	late, others := c.nodes[2], c.nodes[:2]
	late.stop()
	c.mustDelete(0)
	_, leader := c.leader(0)
	logStart := leader.LogStart()
	searched := time.Now()

	for _, n := range others { // So the late replica can't catch up.
		n.stop()
	}
	late.start()
	p := late.part(0)
	poll.Until(t, patience, "the replica is open", p.Opened)

	var err error
	poll.Until(t, patience, "the erasure ends or waits", func() bool {
		err = p.Erase(-1, logStart, searched, true)
		return err == nil || errors.Is(err, ErrEraseBehind)
	})
	if err == nil {
		t.Fatalf("the erasure is done, but the log starts at %d instead of %d", p.LogStart(), logStart)
	}

	for _, n := range others {
		n.start()
	}
	poll.Until(t, patience, "the erasure ends", func() bool { return p.Erase(-1, logStart, searched, true) == nil })
}
