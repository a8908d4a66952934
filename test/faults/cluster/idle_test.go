package cluster

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/retried"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
	"github.com/chronik-go/chronik/test/support/harness"
)

// idleFor returns how long the cluster idles, and with how many partitions: CHRONIK_TEST_DURATION
// and 1,000, or a few seconds and fewer.
func idleFor() (time.Duration, int32) {
	if duration := testenv.Duration(0); duration > 0 {
		return duration, 1000
	}
	return 5 * time.Second, 100
}

// TestIdleClusterElectsNobody lets three servers with many partitions idle, and checks by their
// metrics that there is no election and no new term. Every minute it logs what idling costs. A
// cluster that elects leaders while it idles would do so under load as well.
func TestIdleClusterElectsNobody(t *testing.T) {
	long.Test(t)
	length, count := idleFor()
	c := startCluster(t, 3)
	c.createTopic(t, "idle", count)
	for p := range count {
		c.leader(t, "idle", p)
	}
	if testenv.Duration(0) == 0 {
		idlesOnce(t, c, length)
		return
	}
	before := settled(t, c)
	use := usageOf(t, c)
	began, told := time.Now(), time.Now()
	for time.Since(began) < length {
		time.Sleep(min(time.Second, length)) // the test is about time that passes
		if time.Since(told) < time.Minute {
			continue
		}
		told = time.Now()
		now := usageOf(t, c)
		t.Logf("%v: %v, %s", time.Since(began).Round(time.Second), elections(t, c), cost(use, now, time.Since(began)))
	}
	after := elections(t, c)
	t.Logf("%d partitions idle for %v: leaderships taken %v, then %v; %s", count, length, before, after, cost(use, usageOf(t, c), time.Since(began)))
	if after != before {
		t.Errorf("leaderships taken and terms of all nodes were %v and are %v: somebody was elected while nothing happened", before, after)
	}
}

// idlesOnce requires one period without an election. On a busy machine the nodes may get no CPU
// time for as long as an election takes, and they log that. Elections after that do not count. A
// cluster that elects leaders without a reason has no such period.
func idlesOnce(t *testing.T, c *cluster, length time.Duration) {
	t.Helper()
	const tries, most = 12, 60
	for i, all := 0, 0; i < tries && all < most; all++ {
		stood := stoodStill(t, c)
		before := settled(t, c)
		time.Sleep(length) // the test is about time that passes
		after := elections(t, c)
		if after == before {
			return
		}
		t.Logf("leaderships taken and terms of all nodes were %v and are %v", before, after)
		retried.Report(t.Name())
		if stoodStill(t, c) == stood {
			i++
		}
	}
	t.Errorf("somebody was elected in each of so many times %v, while nothing happened", length)
}

// stoodStill returns how often the nodes have logged that they got no CPU time.
func stoodStill(t *testing.T, c *cluster) (times int) {
	t.Helper()
	for _, n := range c.Nodes {
		b, err := os.ReadFile(n.LogFile)
		if err != nil {
			t.Fatal(err)
		}
		times += strings.Count(string(b), "this node stalled")
	}
	return times
}

// counts is the sum of what the nodes count about elections.
type counts struct{ taken, terms float64 }

func (n counts) String() string { return fmt.Sprintf("%.0f (terms %.0f)", n.taken, n.terms) }

// settled waits until the elections of the start are over, which is when the counts are the same
// for two seconds.
func settled(t *testing.T, c *cluster) counts {
	t.Helper()
	last, since := elections(t, c), time.Now()
	for end := time.Now().Add(bound); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if now := elections(t, c); now != last {
			last, since = now, time.Now()
		} else if time.Since(since) > 2*time.Second {
			return now
		}
	}
	t.Fatalf("elections do not end: %v", last)
	return last
}

func elections(t *testing.T, c *cluster) (sum counts) {
	t.Helper()
	for _, n := range c.Nodes {
		sum.taken += metric(t, n, "chronik_leaderships_taken_total")
		sum.terms += metric(t, n, "chronik_raft_terms")
	}
	return sum
}

func metric(t *testing.T, n *harness.Node, name string) float64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	all, err := n.Metrics(ctx)
	if err != nil {
		t.Fatalf("node %d: %v", n.ID, err)
	}
	value, ok := all[name]
	if !ok {
		t.Fatalf("node %d has no metric %s", n.ID, name)
	}
	return value
}

func usageOf(t *testing.T, c *cluster) harness.Usage {
	t.Helper()
	var pids []int
	for _, n := range c.Nodes {
		pids = append(pids, n.PID())
	}
	u, err := harness.UsageOf(pids...)
	if err != nil {
		t.Skipf("what processes use can't be read here: %v", err)
	}
	return u
}

func cost(from, to harness.Usage, d time.Duration) string {
	return fmt.Sprintf("%.3f cores and %.0f MB for all three", (to.CPU-from.CPU).Seconds()/d.Seconds(), float64(to.RSS)/1e6)
}
