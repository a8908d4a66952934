package main

import (
	"context"
	"errors"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/volume"
)

func (b *bench) quietBesideCatchUp(ctx context.Context) error {
	return b.measureCatchUp(ctx, "quiet topic beside a catch-up", false)
}

func (b *bench) quietBesideLoadedCatchUp(ctx context.Context) error {
	return b.measureCatchUp(ctx, "quiet topic beside a catch-up under load", true)
}

// measureCatchUp measures a quiet topic while the last node catches up on another topic. If loaded is set, a bulk
// producer keeps writing to that topic. The volume's figures are those of the last node.
func (b *bench) measureCatchUp(ctx context.Context, what string, loaded bool) error {
	nodes := len(b.volumes)
	if nodes < 3 || b.replication != nodes {
		return errors.New("needs three nodes or more, and as many replicas")
	}

	return b.withQuietAndBulk(ctx, func(ctx context.Context, quiet, bulk *fleet) error {
		if err := b.leaveLastNodeBehind(ctx, quiet.topic, bulk.topic); err != nil {
			return err
		}
		if loaded {
			stop := bulk.start(ctx)
			defer stop()
		}

		var lags []int64 // in bytes, at both ends of the window
		w, err := quiet.observe(ctx, b.volumes[nodes-1:], func(ctx context.Context) (int64, error) {
			copied, err := b.awaitLogBytes(ctx, bulk.topic, nodes)
			if err != nil {
				return 0, err
			}

			whole, err := b.awaitLogBytes(ctx, bulk.topic, 1)
			lags = append(lags, whole-copied)
			return copied, err
		})
		if err != nil {
			return err
		}

		if lags[1] <= 0 {
			b.printf("WARNING: the node caught up before the end, so raise -preload")
		}

		figures := []figure{
			p50(w.acks), p99(w.acks), throughput(w.bytes, w.elapsed).named("catch-up"), w.share("which is", w.bytes),
			{name: "lag from", value: mb(lags[0]), unit: "MB", less: true},
			{name: "to", value: mb(lags[1]), unit: "MB", less: true},
		}
		if loaded {
			appended := w.bytes + lags[1] - lags[0]
			figures = append(figures, throughput(appended, w.elapsed).named("bulk load"))
		}
		b.reportWindow(what, w, figures...)
		return nil
	})
}

// leaveLastNodeBehind kills the last node, produces a backlog that is not in the page cache, and starts the node again.
// It returns with all volumes throttled, as soon as the node responds.
func (b *bench) leaveLastNodeBehind(ctx context.Context, quietTopic, backlogTopic string) error {
	last := len(b.volumes) - 1
	node := b.cluster.Nodes[last]
	node.Kill()

	survivors := *b
	survivors.brokers = b.brokers[:last]
	isSurvivor := func(leader int32) bool { return leader >= 0 && int(leader) != node.ID }
	if err := survivors.awaitLeaders(ctx, isSurvivor, quietTopic, backlogTopic); err != nil {
		return err
	}

	if _, err := survivors.fill(ctx, backlogTopic, b.backlogBytes(1, volume.MaxDirtyBytes)); err != nil {
		return err
	}
	if err := b.volumes.flush(ctx); err != nil {
		return err
	}
	if err := b.evict(); err != nil {
		return err
	}

	// The node's recovery is not measured, so its own volume is throttled last.
	if err := b.volumes[:last].limit(b.limits); err != nil {
		return err
	}
	if err := node.Start(); err != nil {
		return err
	}
	if _, err := b.awaitLogBytes(ctx, backlogTopic, node.ID); err != nil {
		return err
	}
	return b.volumes[last].SetLimits(b.limits)
}

// awaitLogBytes is logBytes for a node that may be starting or overloaded.
func (b *bench) awaitLogBytes(ctx context.Context, topic string, node int) (int64, error) {
	var bytes int64
	err := poll.Every(100*time.Millisecond).For(2*time.Minute).Retry(ctx, func() (err error) {
		bytes, err = b.logBytes(ctx, topic, int32(node))
		return err
	})
	return bytes, err
}
