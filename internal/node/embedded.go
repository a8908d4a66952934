package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/cluster/controller"
)

// This file has the methods for a program that embeds a node. They stand in for Kafka requests and
// signals.

// CreateTopics creates topics, and returns once each of their partitions has a leader that all nodes know. The node
// must be ready.
func (n *Node) CreateTopics(ctx context.Context, topics []controller.NewTopic) error {
	c := n.core.Load()
	var errs []error
	var names []string
	var index uint64
	for i, res := range c.controller.CreateTopics(ctx, topics, false) {
		if res.Err != nil {
			errs = append(errs, fmt.Errorf("topic %s: %w", topics[i].Name, res.Err))
			continue
		}
		names, index = append(names, topics[i].Name), max(index, res.Index)
	}
	return errors.Join(append(errs, c.broker.AwaitTopics(ctx, index, names))...)
}

// Leader returns the node that leads a partition. It waits until up returns true for the leader. The node must be
// ready.
func (n *Node) Leader(ctx context.Context, topic string, partition int32, up func(node int32) bool) (leader int32, err error) {
	c, found := n.core.Load(), true
	err = c.view.Await(ctx, func() bool {
		t := c.view.Image().Topics.At(topic)
		if found = t != nil && partition >= 0 && int(partition) < len(t.Partitions); !found {
			return true
		}
		leader, _ = c.view.Leader(t.Partitions[partition].Group)
		return leader >= 0 && up(leader)
	})
	switch {
	case err != nil:
		return -1, fmt.Errorf("partition %d of topic %s has no leader: %w", partition, topic, err)
	case !found:
		return -1, fmt.Errorf("there is no partition %d of topic %s", partition, topic)
	}
	return leader, nil
}

// Kill closes the node as if its process had been killed: it transfers no leaderships, answers no in-flight
// request, and its connections break.
func (n *Node) Kill() error {
	n.cancel()
	n.wg.Wait()
	now, cancel := context.WithCancel(context.Background())
	cancel()
	if n.kafka.server != nil {
		_ = n.kafka.server.Shutdown(now) // interrupted connections are expected here
	}
	if n.client != nil {
		_ = n.client.Close() // this prevents leadership transfers
	}
	return n.Close(now)
}
