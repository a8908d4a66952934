package ops

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/metadata"
)

// damageAdvice is the advice for damaged records.
const damageAdvice = "Nodes repair them from other replicas. If this stays, look at their logs: docs/damage.md has the steps."

// damage names the replicas with known damage, and is empty if there are none. It leaves out topics
// that the user may not describe, and nodes of an earlier release.
func (o *Overview) damage() string {
	var replicas Named
	for _, n := range o.nodes {
		for _, t := range o.held[n.ID] {
			for _, p := range t.Partitions {
				p.UnknownTags.Each(func(tag uint32, _ []byte) {
					if tag == metadata.DamagedTag && o.topic(t.Topic) != nil {
						replicas = append(replicas, fmt.Sprintf("%s on node %d", PartitionName(t.Topic, p.Partition), n.ID))
					}
				})
			}
		}
	}
	if len(replicas) == 0 {
		return ""
	}
	return fmt.Sprintf("%s damaged records: %s", replicas.counted("replica has", "replicas have"), replicas)
}
