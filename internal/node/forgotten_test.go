package node

import (
	"errors"
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// deleted has weak references to the parts of a deleted replica.
type deleted struct {
	name      string
	partition weak.Pointer[partition.Partition]
	raft      weak.Pointer[multiraft.Replica]
	log       weak.Pointer[wal.Group]
}

func (d *deleted) kept() error {
	var kept []error
	if d.partition.Value() != nil {
		kept = append(kept, errors.New("its partition"))
	}
	if d.raft.Value() != nil {
		kept = append(kept, errors.New("its raft replica"))
	}
	if d.log.Value() != nil {
		kept = append(kept, errors.New("its log"))
	}
	if kept == nil {
		return nil
	}
	return fmt.Errorf("%s is still in memory: %w", d.name, errors.Join(kept...))
}

// Nothing refers to a deleted partition any more, also if clients were writing to it and reading
// from it.
func TestDeletedPartitionsLeaveMemory(t *testing.T) {
	long.Test(t)
	nodes := newTestCluster(t, 3, steady)
	startAll(nodes)
	defer stopAll(nodes)
	admin := client(t, nodes)
	var gone []deleted
	for round := range 3 {
		topic := fmt.Sprintf("t%d", round)
		createTopics(t, admin, 8, 3, topic)
		poll.NoError(t, bound, func() error { return allLed(nodes, topic) })
		c := client(t, nodes, kgo.DisableIdempotentWrite(), kgo.RecordRetries(0), kgo.ConsumeTopics(topic))
		for i := range 64 {
			c.Produce(testContext(t), &kgo.Record{Topic: topic, Partition: int32(i % 8), Value: make([]byte, 100_000)}, nil)
		}
		c.PollFetches(testContext(t))
		for _, n := range nodes {
			for i := range int32(8) {
				p, _ := n.core.Load().partitions.Lookup(topic, i)
				r, _ := n.core.Load().raft.Lookup(topic, i)
				gone = append(gone, deleted{
					fmt.Sprintf("%s-%d of node %d", topic, i, n.cfg.ID()), weak.Make(p), weak.Make(r), weak.Make(n.core.Load().env.WAL.Group(p.Group())),
				})
			}
		}
		if _, err := kadm.NewClient(admin).DeleteTopics(testContext(t), topic); err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	poll.NoError(t, bound, func() error {
		runtime.GC()
		for i := range gone {
			if err := gone[i].kept(); err != nil {
				return err
			}
		}
		return nil
	})
}
