package balancer

import (
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
)

// successorsByTopic caches successorsOf for one image. It has only the topics that were asked for.
type successorsByTopic struct {
	mu       sync.Mutex
	img      *metadata.Image
	unwanted []int32
	topics   map[string][]int32
}

// Successor returns the node that should take a partition over from its leader (multiraft.Config.Successor). It returns
// -1 unless that is the partition's first replica.
func (b *Balancer) Successor(raftGroup uint64, leader int32) int32 {
	img := b.Image()
	ref, ok := img.Groups.Get(raftGroup)
	if !ok || ref.Partition.Replicas[0].Node != leader {
		return -1
	}

	c := &b.successors
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.img != img {
		c.img = img
		c.unwanted = unwantedLeaders(img)
		c.topics = map[string][]int32{}
	}
	if c.topics[ref.Topic.Name] == nil {
		c.topics[ref.Topic.Name] = successorsOf(img, ref.Topic, c.unwanted)
	}
	return c.topics[ref.Topic.Name][ref.Partition.Index]
}

// successorsOf returns placement.Successors for a topic, without the unwanted nodes. It looks at no other topic and at no
// current leader, so that followers agree even if one of them has not heard the latest news.
func successorsOf(img *metadata.Image, t *metadata.Topic, unwanted []int32) []int32 {
	replicas := make([][]int32, len(t.Partitions))
	for i, p := range t.Partitions {
		for j, r := range p.Replicas {
			if j == 0 || !slices.Contains(unwanted, r.Node) {
				replicas[i] = append(replicas[i], r.Node)
			}
		}
	}

	rack := func(id int32) string {
		if n := img.Nodes[id]; n != nil {
			return n.Rack
		}
		return ""
	}
	return placement.Successors(replicas, rack, t.Partitions[0].Group)
}
