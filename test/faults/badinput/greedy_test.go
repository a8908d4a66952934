package badinput

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/test/support/harness"
)

// TestGreedyClientsHarmNobody gives a server little memory. One client creates topics without end,
// until it is told that there is no memory for more. Then a group of consumers subscribes to all of
// them by a regular expression. Meanwhile another client works as before.
func TestGreedyClientsHarmNobody(t *testing.T) {
	long.Test(t)
	t.Parallel()
	const limit = config.MinMemory
	args := alone(t, filepath.Join(t.TempDir(), "data"), "--memory-limit", config.FormatBytes(limit))
	s := &target{server: start(t, args...), addr: flagOf(args, "--kafka-addr")}
	s.awaitReady(t)
	s.unharmed(t)

	const each = 200 // partitions of a topic
	created, refusal := 0, ""
	for ; refusal == "" && created < 100; created++ {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.SetVersion(5)
		req.TimeoutMillis = 60_000
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = fmt.Sprintf("endless-%d", created), each, 1
		req.Topics = append(req.Topics, topic)
		answer := s.ask(t, req).(*kmsg.CreateTopicsResponse).Topics[0]
		if err := kerr.ErrorForCode(answer.ErrorCode); err == kerr.PolicyViolation && answer.ErrorMessage != nil {
			refusal = *answer.ErrorMessage
		} else if err != nil {
			t.Fatalf("topic %d: %v", created, err)
		}
	}
	if !strings.Contains(refusal, "--memory-limit") || !strings.Contains(refusal, "memory for") {
		t.Fatalf("after %d topics the client was told %q, and not what to do", created, refusal)
	}
	t.Logf("%d partitions; then: %s", (created-1)*each, refusal)

	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	var assigned atomic.Int64
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	for range 20 {
		consumer, err := kgo.NewClient(kgo.SeedBrokers(s.addr), kgo.ConsumeRegex(), kgo.ConsumeTopics(".*"), kgo.ConsumerGroup("everything"),
			kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, parts map[string][]int32) {
				for _, p := range parts {
					assigned.Add(int64(len(p)))
				}
			}))
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			defer consumer.Close()
			for ctx.Err() == nil {
				consumer.PollFetches(ctx)
			}
		})
	}
	s.unharmed(t) // while they join
	s.await(t, "the consumers get no partitions", func() bool { return assigned.Load() >= int64((created-1)*each) })
	cancel()
	all.Wait()
	u, err := harness.UsageOf(s.cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	if u.PeakRSS > limit {
		t.Errorf("the server used %d MiB of the %d it was given", u.PeakRSS>>20, limit>>20)
	}
	s.unharmed(t)
	s.terminate(t)
}
