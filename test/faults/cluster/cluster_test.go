// Package cluster tests servers as real processes: when leaders die, nothing acknowledged may be
// lost.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/oracle"
)

var serverBinary string

func TestMain(m *testing.M) {
	os.Exit(harness.RunTests(m, func(bin string) { serverBinary = bin }))
}

// cycles is how often a leader dies: CHRONIK_CLUSTER_CYCLES times, or a few.
func cycles(t *testing.T) int {
	s := os.Getenv("CHRONIK_CLUSTER_CYCLES")
	if s == "" {
		return long.Or(2, 10)
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 {
		t.Fatalf("CHRONIK_CLUSTER_CYCLES=%q is not a number from 1", s)
	}
	return n
}

const (
	topic      = "orders"
	partitions = 6
	bound      = 90 * time.Second // of every wait
)

// cluster is a set of running servers, with a client.
type cluster struct {
	*harness.Cluster
	admin *kadm.Client
}

func startCluster(t *testing.T, n int, flags ...string) *cluster {
	t.Helper()
	c := harness.StartForTest(t, bound, serverBinary, n, flags...)
	return &cluster{Cluster: c, admin: kadm.NewClient(c.ClientForTest(t))}
}

func (c *cluster) createTopic(t *testing.T, name string, partitions int32) {
	t.Helper()
	harness.Within(t, bound, func(ctx context.Context) error {
		for {
			_, err := c.admin.CreateTopic(ctx, partitions, 3, nil, name)
			if err == nil || errors.Is(err, kerr.TopicAlreadyExists) || ctx.Err() != nil { // it exists if an earlier answer was late
				return ctx.Err()
			}
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
				return fmt.Errorf("creating %s: %w", name, err)
			}
		}
	})
}

// leader waits until a running node leads the partition.
func (c *cluster) leader(t *testing.T, topic string, partition int32) *harness.Node {
	t.Helper()
	var last any
	for deadline := time.Now().Add(bound); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		m, err := c.admin.Metadata(ctx, topic)
		cancel()
		last = err
		if err == nil {
			p := m.Topics[topic].Partitions[partition]
			if n := c.Node(p.Leader); n != nil && n.Running() {
				return n
			}
			last = p
		}
	}
	t.Fatalf("no live leader of %s-%d: %v", topic, partition, last)
	return nil
}

// load is three servers, and an idempotent producer that writes to a topic.
type load struct {
	*cluster
	ledger *oracle.Ledger
	writer *oracle.Writer
}

func startLoad(t *testing.T) *load {
	t.Helper()
	l := &load{cluster: startCluster(t, 3), ledger: oracle.NewLedger()}
	l.createTopic(t, topic, partitions)
	var err error
	l.writer, err = l.ledger.StartWriter(oracle.Load{Brokers: l.Brokers(), Topic: topic, Partitions: partitions, Rate: 800})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// progress waits for n more acknowledged records.
func (l *load) progress(t *testing.T, n int) {
	t.Helper()
	harness.Within(t, bound, func(ctx context.Context) error { return l.ledger.Await(ctx, n) })
}

// finish stops the load and checks every acknowledged record: it is there once, at its offset, in
// order, and with the same bytes on all nodes.
func (l *load) finish(t *testing.T) {
	t.Helper()
	harness.Within(t, bound, l.ledger.AwaitEach)
	harness.Within(t, bound, l.writer.Stop)
	totals := l.ledger.Totals()
	t.Logf("%d records acknowledged, %d of unknown fate; longest gap of a partition %v", totals.Acked, totals.Unknown, totals.LongestGap)
	ctx, cancel := context.WithTimeout(t.Context(), 4*bound)
	defer cancel()
	if _, err := l.ledger.Verify(ctx, l.Brokers(), map[string]int32{topic: partitions}); err != nil {
		t.Fatal(err)
	}
	replicas := map[oracle.TP][]string{}
	for part := range int32(partitions) {
		for _, n := range l.Nodes {
			tp := oracle.TP{Topic: topic, Partition: part}
			replicas[tp] = append(replicas[tp], n.Dir)
		}
	}
	harness.Within(t, bound, func(ctx context.Context) error { return oracle.SameSegments(ctx, replicas) })
}

// TestLeaderKilledDuringProduceLosesNoAckedRecord kills the leader of a partition again and again
// under load, and restarts it.
func TestLeaderKilledDuringProduceLosesNoAckedRecord(t *testing.T) {
	t.Parallel()
	l := startLoad(t)
	l.progress(t, 1000)
	for i := range cycles(t) {
		victim := l.leader(t, topic, int32(i%partitions))
		victim.Kill()
		l.progress(t, 500)
		harness.Within(t, bound, victim.StartAndAwait)
		l.progress(t, 500)
	}
	l.finish(t)
}

// TestWholeClusterKilled kills all three servers at once. What was acknowledged must be there when
// they are back.
func TestWholeClusterKilled(t *testing.T) {
	t.Parallel()
	l := startLoad(t)
	for range long.Or(1, 3) {
		l.progress(t, 2000)
		for _, n := range l.Nodes {
			n.Kill()
		}
		harness.Within(t, bound, l.Start)
		l.progress(t, 500)
	}
	l.finish(t)
}

// TestTerminateHandsOverAndLosesNothing restarts the nodes one after the other, in an orderly way.
func TestTerminateHandsOverAndLosesNothing(t *testing.T) {
	t.Parallel()
	l := startLoad(t)
	l.progress(t, 1000)
	for _, n := range l.Nodes {
		ctx, cancel := context.WithTimeout(t.Context(), bound)
		if err := n.Terminate(ctx); err != nil {
			t.Fatalf("node %d did not stop in order: %v", n.ID, err)
		}
		cancel()
		l.progress(t, 500)
		harness.Within(t, bound, n.StartAndAwait)
		l.progress(t, 500)
	}
	l.finish(t)
}
