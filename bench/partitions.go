package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

// largestTopic is the number of partitions that restart gives to a topic. Kafka creates at most
// 10,000 in one request.
const largestTopic = 1000

// restart creates -partitions partitions, writes the first record to all of them at the same time,
// stops all servers, starts them, and measures the time until every partition has a leader, then
// the idle cluster.
func (b *bench) restart(ctx context.Context) error {
	if b.cluster == nil {
		return errors.New("needs to start the nodes itself")
	}
	began := time.Now()
	topics, err := b.manyTopics(ctx)
	if err != nil {
		return err
	}
	created := time.Since(began)
	b.printf("restart: %d partitions were created and led after %v", b.partitions, created.Round(time.Millisecond))
	first, err := b.firstRecords(ctx, topics)
	if err != nil {
		return err
	}
	b.printf("restart: a record to each of them at the same time: %v", first)
	started, err := b.restartAll(ctx, topics)
	if err != nil {
		return err
	}
	time.Sleep(b.duration) // for the work left over from the start
	cpu, elapsed, u, err := b.usage(func() error { time.Sleep(b.duration); return nil })
	if err != nil {
		return err
	}
	b.created = nil // the cluster ends with the workload, which is faster than deleting them
	b.report(fmt.Sprintf("restart (%d partitions, RF %d): created and led after %v; first record to each p99 %.0f ms; "+
		"all led %v after a restart of all servers; then idle: %.3f cores, RSS %.0f MB in all",
		b.partitions, b.replication, created.Round(time.Millisecond), first.at(.99), started.Round(time.Millisecond), cpu.Seconds()/elapsed.Seconds(), mb(u.RSS)),
		figure{name: "start", value: started.Seconds(), unit: "s", main: true, less: true}, cores(cpu, elapsed).asMain().named("idle"), memory(u),
		figure{name: "created in", value: created.Seconds(), unit: "s", less: true}, figure{
			name: "first record to each p99", value: first.at(.99), unit: "ms", less: true,
		})
	return nil
}

// restartAll stops all servers, starts them, and returns how long it took from then until every
// partition of the topics had a leader.
func (b *bench) restartAll(ctx context.Context, topics []string) (time.Duration, error) {
	began := time.Now()
	if err := stopServers(ctx, b.cluster); err != nil {
		return 0, err
	}
	b.printf("restart: all servers stopped after %v", time.Since(began).Round(time.Millisecond))
	began = time.Now()
	if err := startNodes(ctx, b.cluster); err != nil {
		return 0, err
	}
	err := b.awaitLeaders(ctx, isLed, topics...)
	return time.Since(began), err
}

// reopen produces -preload MB, restarts all servers, and measures the time until every partition
// has a leader.
func (b *bench) reopen(ctx context.Context) error {
	if b.cluster == nil || b.preload == 0 {
		return errors.New("needs to start the nodes itself, and -preload")
	}
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	if _, err := b.fill(ctx, topic, int64(b.preload)*1e6); err != nil {
		return err
	}
	started, err := b.restartAll(ctx, []string{topic})
	if err != nil {
		return err
	}
	_, _, u, err := b.usage(func() error { return nil })
	if err != nil {
		return err
	}
	b.report(fmt.Sprintf("reopen (%d MB in %d partitions, RF %d): all led %v after a restart of all servers; RSS %.0f MB in all",
		b.preload, b.partitions, b.replication,
		started.Round(time.Millisecond), mb(u.RSS)), figure{name: "start", value: started.Seconds(), unit: "s", main: true, less: true}, memory(u))
	return nil
}

func isLed(leader int32) bool { return leader >= 0 }

// manyTopics creates topics with -partitions partitions in all, and waits until all have leaders.
func (b *bench) manyTopics(ctx context.Context) (names []string, err error) {
	for left := b.partitions; left > 0; left -= largestTopic {
		topic, err := b.topic(ctx, min(left, largestTopic))
		if err != nil {
			return nil, err
		}
		names = append(names, topic)
	}
	return names, b.awaitLeaders(ctx, isLed, names...)
}

// firstRecords writes a record to each partition of manyTopics, all at the same time.
func (b *bench) firstRecords(ctx context.Context, topics []string) (*distribution, error) {
	cl, err := b.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	if err := cl.Ping(ctx); err != nil {
		return nil, err
	}
	lat, value := &distribution{}, payload(b.size)
	began := time.Now()
	var first kgo.FirstErrPromise
	for i := range b.partitions {
		promise := first.Promise()
		cl.Produce(ctx, &kgo.Record{Topic: topics[i/largestTopic], Partition: int32(i % largestTopic), Value: value}, func(r *kgo.Record, err error) {
			lat.add(time.Since(began))
			promise(r, err)
		})
	}
	return lat, errors.Join(cl.Flush(ctx), first.Err())
}

// stopServers lets all servers end at once, each after it has closed its files.
func stopServers(ctx context.Context, c *harness.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	errs := make([]error, len(c.Nodes))
	var wg sync.WaitGroup
	for i, n := range c.Nodes {
		wg.Go(func() {
			// How a server ends is its own affair: a JVM returns 143 after SIGTERM.
			if _ = n.Terminate(ctx); n.Running() {
				errs[i] = fmt.Errorf("server %d does not end when it is asked to:\n%s", n.ID, n.Tail())
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// awaitLeaders waits until right returns true for the leader of every partition, -1 if there is
// none.
func (b *bench) awaitLeaders(ctx context.Context, right func(leader int32) bool, topics ...string) error {
	cl, err := b.connect(kgo.MetadataMinAge(50 * time.Millisecond))
	if err != nil {
		return err
	}
	defer cl.Close()
	led := func(topics ...string) bool {
		m, err := kadm.NewClient(cl).Metadata(ctx, topics...)
		if err != nil || len(m.Topics) != len(topics) {
			return false
		}
		for _, t := range m.Topics {
			if t.Err != nil || len(t.Partitions) == 0 {
				return false
			}
			for _, p := range t.Partitions {
				if !right(p.Leader) {
					return false
				}
			}
		}
		return true
	}
	// Asking for one topic at a time leaves the servers the time that they need for elections.
	for next := 0; ; {
		for next < len(topics) && led(topics[next]) {
			next++
		}
		if next == len(topics) {
			if led(topics...) {
				return nil
			}
			next = 0 // a leader has gone again
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("partitions of topic %d of %d lack the right leader: %w", next+1, len(topics), ctx.Err())
		case <-time.After(100 * time.Millisecond):
		}
	}
}
