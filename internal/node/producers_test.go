package node

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// If there is no memory for another idempotent producer, its client tries again until others have
// expired, and loses no record. Known producers are not affected.
func TestANewProducerWaitsForRoom(t *testing.T) {
	n := newTestNode(t, 1, func(c *config.Node) {
		c.Kafka = map[string]string{config.ProducerExpiryCheck: "100"}
	})
	n.tune = &Tuning{Partitions: func(c *partition.ManagerConfig) { c.Limits.ProducerBytes = 1 }}
	n.start()
	nodes := []*testNode{n}
	first, second := client(t, nodes), client(t, nodes)
	createTopics(t, first, 1, 1, "t")
	produce := func(c *kgo.Client) int64 {
		t.Helper()
		r, err := c.ProduceSync(testContext(t), &kgo.Record{Topic: "t", Value: []byte("v")}).First()
		if err != nil {
			t.Fatal(err)
		}
		return r.Offset
	}
	if at := produce(first); at != 0 {
		t.Fatalf("at %d", at)
	}
	done := make(chan int64, 1)
	go func() {
		r, err := second.ProduceSync(testContext(t), &kgo.Record{Topic: "t", Value: []byte("v")}).First()
		if err != nil {
			r.Offset = -2
		}
		done <- r.Offset
	}()
	manager := n.core.Load().partitions
	poll.NoError(t, bound, func() error {
		if f := manager.Producers(); f.Refused == 0 {
			return errors.New("no producer was refused")
		}
		return nil
	})
	if at := produce(first); at != 1 {
		t.Fatalf("the known producer's record is at %d", at)
	}
	alter(t, nodes, "", set(config.ProducerExpiry, "1"))
	select {
	case at := <-done:
		if at != 2 {
			t.Fatalf("the new producer's record is at %d", at)
		}
	case <-time.After(time.Minute):
		t.Fatal("the new producer still waits")
	}
	if f := manager.Producers(); f.Forgotten == 0 {
		t.Errorf("figures: %+v", f)
	}
}
