package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// This file has the shared code of the APIs that change the cluster's metadata.

// maxAdminWait bounds an admin request, even if the client allows more time.
const maxAdminWait = 5 * time.Minute

// adminContext bounds a request by four fifths of the client's timeout. The client gives up when its timeout ends, and
// the answer must arrive before that. With a timeout of zero or less the client does not want to wait for the result to
// show on all nodes, but committing the change still takes time, so RequestTimeout applies.
func (b *Broker) adminContext(ctx context.Context, millis int32) (context.Context, context.CancelFunc) {
	d := time.Duration(millis) * time.Millisecond * 4 / 5
	if millis <= 0 {
		d = b.env.RequestTimeout
	}
	return clock.WithTimeout(ctx, b.env.Clock, min(d, maxAdminWait))
}

// awaitTopics is like AwaitTopics, but only logs a timeout, because the client gets its response either
// way.
func (b *Broker) awaitTopics(ctx context.Context, index uint64, topics []string) {
	if ready, err := b.topicsReady(ctx, index, topics); err != nil {
		b.env.Logger.Warn("topics were created, but not every leader or node was ready in time", "topics", len(topics), "ready", ready, "index", index, "error", err)
	}
}

// AwaitTopics waits until the images of all healthy nodes have reached index and every partition of the topics has a
// live leader. It does not wait for a topic that has been deleted. If ctx ends first, the error says how many topics
// were ready.
func (b *Broker) AwaitTopics(ctx context.Context, index uint64, topics []string) error {
	if ready, err := b.topicsReady(ctx, index, topics); err != nil {
		return fmt.Errorf("%d of %d topics were ready on all nodes (metadata at %d): %w", ready, len(topics), index, err)
	}
	return nil
}

// topicsReady does the waiting for AwaitTopics. It returns how many of the topics were ready when ctx ended.
func (b *Broker) topicsReady(ctx context.Context, index uint64, topics []string) (ready int, err error) {
	if len(topics) == 0 {
		return 0, nil
	}
	// A partition that had a leader is not checked again. Otherwise, with thousands of topics, every change would cost
	// a check of all partitions.
	topic, part := 0, 0
	err = b.env.Cluster.Await(ctx, func() bool {
		img := b.env.Cluster.Image()
		if !b.imagesAt(img, index, request.Healthy) {
			return false
		}
		for ; topic < len(topics); topic, part = topic+1, 0 {
			t := img.Topics.At(topics[topic])
			for ; t != nil && part < len(t.Partitions); part++ {
				leader, _ := b.env.Cluster.Leader(t.Partitions[part].Group)
				if leader < 0 || !b.env.Cluster.Live(leader) {
					return false
				}
			}
		}
		return true
	})
	return topic, err
}

// imagesAt says whether the images of this node and of all nodes selected by counts have reached index.
func (b *Broker) imagesAt(img *metadata.Image, index uint64, counts func(request.Cluster, int32) bool) bool {
	if img.Index < index {
		return false
	}
	for id := range img.Nodes {
		if counts(b.env.Cluster, id) && b.env.Cluster.ImageIndex(id) < index {
			return false
		}
	}
	return true
}

// awaitImages waits until the images of all healthy nodes have reached index, or until ctx ends.
func (b *Broker) awaitImages(ctx context.Context, index uint64) {
	b.awaitImagesOf(ctx, index, request.Healthy)
}

// awaitPermissions is awaitImages for an authorization change. It waits for degraded nodes too, because
// they still serve connected clients. Only configsVisible ends the wait early, because the response
// tells the client that the change is in effect.
func (b *Broker) awaitPermissions(ctx context.Context, index uint64) {
	ctx, cancel := clock.WithTimeout(context.WithoutCancel(ctx), b.env.Clock, configsVisible)
	defer cancel()
	b.awaitImagesOf(ctx, index, request.Cluster.Live)
}

func (b *Broker) awaitImagesOf(ctx context.Context, index uint64, counts func(request.Cluster, int32) bool) {
	err := b.env.Cluster.Await(ctx, func() bool { return b.imagesAt(b.env.Cluster.Image(), index, counts) })
	if err != nil {
		b.env.Logger.Warn("a metadata change has not reached every live node in time", "index", index, "error", err)
	}
}
