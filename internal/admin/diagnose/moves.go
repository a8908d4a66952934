package diagnose

import (
	"fmt"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Node returns a node, or nil if the overview does not list it.
func (o *Overview) Node(id int32) *Node { return o.node(id) }

// Lacks reports whether the cluster is known not to have a node. A node without this client's listener is not listed,
// but exists.
func (o *Overview) Lacks(id int32) bool {
	for _, gap := range o.agreement.gaps {
		if slices.Contains(gap.Lacking, id) || slices.Contains(gap.Differing, id) {
			return false
		}
	}
	return o.node(id) == nil && !o.ProxyMode()
}

// Draining reports whether a node is marked as draining, even if it is down or empty.
func (o *Overview) Draining(id int32) bool {
	n := o.node(id)
	return n != nil && n.Draining || o.placement.Nodes[id].Draining
}

// Drains returns the draining nodes that still hold replicas.
func (o *Overview) Drains() (ids []int32) {
	for _, n := range o.nodes {
		if o.Draining(n.ID) && n.Replicas > 0 {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// BytesOn returns the size of the partitions that have a replica on a node.
func (o *Overview) BytesOn(id int32) (bytes int64) {
	for _, t := range o.topics {
		for _, p := range t.Partitions {
			if slices.Contains(p.Replicas, id) {
				bytes += o.Bytes(*t.Topic, p.Partition)
			}
		}
	}
	return bytes
}

// Bytes returns the size of a partition's largest replica.
func (o *Overview) Bytes(topic string, partition int32) int64 {
	return o.bytes[record.TopicPartition{Topic: topic, Partition: partition}]
}

// ReassignmentRate returns the throttle for all reassignments in bytes per second, or 0 if there is none.
func (o *Overview) ReassignmentRate() int64 { return o.placement.ThrottledRate }

// ListedRate returns the lowest rate of Kafka's throttle, which applies to the replicas that topic configs list. It is
// math.MaxInt64 if no rate is set. known is false if the user may not describe the configs.
func (o *Overview) ListedRate() (rate int64, known bool) {
	rate = math.MaxInt64
	for _, name := range []string{config.LeaderThrottledRate, config.FollowerThrottledRate} {
		if n, ok := o.number(name); ok {
			rate = min(rate, n)
			known = true
		}
	}
	return rate, known
}

// Throttles describes each throttle that is set.
func (o *Overview) Throttles() []string {
	return slices.DeleteFunc([]string{o.reassignmentThrottle(), o.listedThrottle()}, func(s string) bool { return s == "" })
}

func (o *Overview) reassignmentThrottle() string {
	if o.ReassignmentRate() == 0 {
		return ""
	}

	end := "it is removed, or the next drain has ended"
	if o.placement.ThrottleEndsWithDrain {
		end = "the drain has ended"
	}
	return fmt.Sprintf("a throttle of %s limits all reassignments until %s", client.Rate(o.ReassignmentRate()), end)
}

func (o *Overview) listedThrottle() string {
	rate, _ := o.ListedRate()
	if rate == math.MaxInt64 {
		return ""
	}
	return fmt.Sprintf("a throttle of %s limits the replicas that topic configs list", client.Rate(rate))
}
