package node

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

func TestShardsGrowWithTheCores(t *testing.T) {
	for cores, want := range map[int]int{1: 1, 2: 1, 3: 2, 4: 2, 8: 4, 32: 16, 64: 32, 192: 32} {
		if got := shardsFor(cores); got != want {
			t.Errorf("%d cores have %d shards, want %d", cores, got, want)
		}
	}
}

func TestOnlyLargeMachinesOffloadTheirPeers(t *testing.T) {
	for cores, want := range map[int]bool{2: false, 7: false, 8: true, 64: true} {
		if got := offloadsPeers(cores); got != want {
			t.Errorf("%d cores: %v", cores, got)
		}
	}
}

func withShards(shards int) *Tuning {
	return &Tuning{RaftGroups: func(c *multiraft.Config) { c.Shards = shards }}
}

// The load exceeds the admission window, so that turns pass between shards.
func TestNodesOfDifferentSizesKeepEveryPartitionInOrder(t *testing.T) {
	t.Parallel()
	const partitions, perRound = 48, 8
	padding := strings.Repeat("x", 16<<10)

	nodes := newTestCluster(t, 3)
	for i, shards := range []int{32, 5, 1} {
		nodes[i].tune = withShards(shards)
	}
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, partitions, 3, "orders")

	written := 0
	write := func() {
		var records []*kgo.Record
		for range perRound {
			for p := range int32(partitions) {
				records = append(records, &kgo.Record{Topic: "orders", Partition: p, Value: fmt.Append(nil, written, " ", padding)})
			}
			written++
		}
		if err := c.ProduceSync(longContext(t), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	write()
	nodes[2].stop()
	write()
	nodes[2].tune = withShards(16) // The node returns on a larger machine.
	nodes[2].start()
	nodes[1].stop()
	write()

	for p := range int32(partitions) {
		for offset, value := range consume(t, []*testNode{nodes[0], nodes[2]}, "orders", p, written) {
			if number, _, _ := strings.Cut(value, " "); number != strconv.Itoa(offset) {
				t.Fatalf("partition %d has record %s at offset %d", p, number, offset)
			}
		}
	}
}
