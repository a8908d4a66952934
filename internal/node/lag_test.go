package node

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// sampleLags does on each node what watchLags does, as if the offsets had stood still for a while. It returns the lags of a
// group by topic.
func sampleLags(t *testing.T, nodes []*testNode, group string) map[string]groupLag {
	found := map[string]groupLag{}
	for _, n := range nodes {
		c := n.core.Load()
		c.lags(0)
		c.probeLags(t.Context(), c.env.Clock.Now().Add(time.Minute))
		for _, l := range c.lags(0).all {
			if l.group == group {
				found[l.topic] = l
			}
		}
	}
	return found
}

// The partitions have one replica each, so the coordinator holds only some of them.
func TestOnlyRecordsThatCanBeConsumedStallAGroup(t *testing.T) {
	nodes := newTestCluster(t, 2, quickGroups)
	startAll(nodes)
	ctx := testContext(t)
	c := client(t, nodes)

	const partitions = 2
	topics := []string{"marker", "aborted", "open", "trimmed", "committed", "future"}
	createTopics(t, c, partitions, 1, topics...)
	write := func(c *kgo.Client, topic string, at time.Time) {
		for p := range int32(partitions) {
			if err := c.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: p, Timestamp: at}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	transact := func(id string, topics ...string) *kgo.Client {
		producer := client(t, nodes, kgo.TransactionalID(id))
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for _, topic := range topics {
			write(producer, topic, time.UnixMilli(1))
		}
		return producer
	}

	write(c, "future", time.Now().Add(30*time.Minute))
	write(c, "trimmed", time.Now())
	transact("open", "open")
	abortErr := transact("aborts", "aborted", "committed").EndTransaction(ctx, kgo.TryAbort)
	commitErr := transact("commits", "marker", "committed").EndTransaction(ctx, kgo.TryCommit)

	offsets, trim := kadm.Offsets{}, kadm.Offsets{}
	for p := range int32(partitions) {
		for _, topic := range topics {
			offsets.AddOffset(topic, p, 0, -1)
		}
		offsets.AddOffset("marker", p, 1, -1)
		trim.AddOffset("trimmed", p, 1, -1)
	}
	_, trimErr := kadm.NewClient(c).DeleteRecords(ctx, trim)
	if err := errors.Join(abortErr, commitErr, trimErr, kadm.NewClient(c).CommitAllOffsets(ctx, "g", offsets)); err != nil {
		t.Fatal(err)
	}

	type state struct {
		lag           int64
		waits, stalls bool
	}
	want := map[string]state{
		"marker": {1, false, false}, "aborted": {2, false, false}, "trimmed": {0, false, false}, "open": {1, true, false},
		"committed": {4, true, true}, "future": {1, true, true},
	}
	poll.NoError(t, bound, func() error {
		lags := sampleLags(t, nodes, "g")
		for topic, s := range want {
			l := lags[topic]
			if l.sum != s.lag*partitions || (l.waited > 0) != s.waits || (l.stalled != 0) != s.stalls || l.waited > bound {
				return fmt.Errorf("%s has %+v, want %+v", topic, l, s)
			}
		}
		return nil
	})
	for _, n := range nodes {
		if fetched, _ := measured(t, n, "chronik_topic_fetched_bytes_total", "topic=future"); fetched > 0 {
			t.Errorf("probes count as %v bytes that clients have fetched", fetched)
		}
	}
}

func TestAStalledGroupKeepsItsSeriesUnlessItIsAbandoned(t *testing.T) {
	stalled, busy := groupLag{sum: 1, stalled: time.Hour}, groupLag{sum: 1e9}
	abandoned := groupLag{sum: 1, stalled: time.Hour, idle: 2 * abandonedAfter}
	if stalled.rank() <= busy.rank() || abandoned.rank() >= busy.rank() {
		t.Errorf("the ranks are %d, %d and %d", stalled.rank(), busy.rank(), abandoned.rank())
	}
}

func TestNoTwoUsersShareALabel(t *testing.T) {
	labels := map[string]string{}
	for _, user := range []string{"", "(others)", `"(others)"`, "\xff", `"\xff"`, "a\nb", "CN=a"} {
		label := userLabel(user)
		if other, taken := labels[label]; taken {
			t.Errorf("%q and %q have the label %s", user, other, label)
		}
		labels[label] = user
	}
}
