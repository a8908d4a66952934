package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// joins adds a server to a cluster with -preload MB in -partitions partitions, and measures the
// effect of the moves on a producer of -rate records a second, until the new server holds its
// share.
func (b *bench) joins(ctx context.Context) error {
	if b.cluster == nil || b.preload == 0 {
		return errors.New("needs -preload, and servers that the benchmark has started")
	}
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	if _, err := b.fill(ctx, topic, int64(b.preload)*1e6); err != nil {
		return err
	}
	cl, err := b.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	before, err := b.acknowledgements(ctx, cl, topic, func(passed time.Duration) bool { return passed >= b.duration })
	if err != nil {
		return err
	}
	began := time.Now()
	added, err := b.cluster.Add()
	if err != nil {
		return err
	}
	if err := errors.Join(added.Start(), added.AwaitReady(ctx)); err != nil {
		return err
	}
	share := 3 * int(b.partitions) / len(b.cluster.Nodes) * 9 / 10
	settled := make(chan error, 1)
	go func() {
		for {
			held, _ := b.replicasOn(ctx, topic, int32(added.ID)) // an error says that the others do not know the new server yet
			if held >= share || ctx.Err() != nil {
				settled <- ctx.Err()
				return
			}
			time.Sleep(500 * time.Millisecond)
		}
	}()
	var took time.Duration
	during, err := b.acknowledgements(ctx, cl, topic, func(time.Duration) bool {
		if took == 0 && len(settled) > 0 {
			took = time.Since(began)
		}
		return took > 0
	})
	if err := errors.Join(err, <-settled); err != nil {
		return err
	}
	b.report(fmt.Sprintf("joins (a server joins a cluster with %d MB, %d/s, %s): holds its share after %v; meanwhile %v; before: %v",
		b.preload, b.rate, b.params(),
		took.Round(100*time.Millisecond), during, before),
		p99(during), figure{name: "before", value: before.at(.99), unit: "ms", less: true}, figure{name: "settled in", value: took.Seconds(), unit: "s", less: true})
	return nil
}

// replicasOn returns how many replicas of a topic a server holds, without those that are on their
// way.
func (b *bench) replicasOn(ctx context.Context, topic string, node int32) (n int, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	cl, err := b.connect()
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	topics, err := kadm.NewClient(cl).ListTopics(ctx, topic)
	if err != nil {
		return 0, err
	}
	for _, p := range topics[topic].Partitions {
		for _, id := range p.ISR {
			if id == node {
				n++
			}
		}
	}
	return n, nil
}
