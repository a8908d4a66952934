package diagnose

import (
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// damageAdvice is the advice for corrupt records.
const damageAdvice = "Nodes repair them from other replicas, if there are any. If this persists, check their logs: " +
	"docs/data-corruption.md has the steps."

// damage names the replicas with known corruption, and is empty if there are none. It leaves out topics
// that the user may not describe.
func (o *Overview) damage() string {
	var replicas client.Named
	for _, n := range o.nodes {
		for _, t := range o.held[n.ID] {
			for _, p := range t.Partitions {
				if adminapi.Has(&p.UnknownTags, adminapi.DamagedTag) && o.topic(t.Topic) != nil {
					replicas = append(replicas, fmt.Sprintf("%s on node %d", client.PartitionName(t.Topic, p.Partition), n.ID))
				}
			}
		}
	}
	if len(replicas) == 0 {
		return ""
	}
	return fmt.Sprintf("%s corrupt records: %s", replicas.Counted("replica has", "replicas have"), replicas)
}

// lastIntact names the corrupt partitions whose only intact replica is on a node, or on any node if node is -1.
// A replica counts as intact only if its node has described its disks.
func (o *Overview) lastIntact(node int32) (names client.Named) {
	damaged := map[record.TopicPartition][]int32{}
	for _, n := range o.nodes {
		for _, t := range o.held[n.ID] {
			for _, p := range t.Partitions {
				if adminapi.Has(&p.UnknownTags, adminapi.DamagedTag) {
					of := record.TopicPartition{Topic: t.Topic, Partition: p.Partition}
					damaged[of] = append(damaged[of], n.ID)
				}
			}
		}
	}
	for i := range o.topics {
		t := &o.topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			var healthy []int32
			repairs := false
			for _, id := range p.ISR {
				if slices.Contains(damaged[record.TopicPartition{Topic: *t.Topic, Partition: p.Partition}], id) {
					repairs = true
				} else if _, described := o.held[id]; described {
					healthy = append(healthy, id)
				}
			}
			if repairs && len(healthy) == 1 && (node < 0 || healthy[0] == node) {
				names = append(names, client.PartitionName(*t.Topic, p.Partition))
			}
		}
	}
	return names
}
