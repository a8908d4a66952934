package share

import (
	"slices"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// assign gives each subscriber of a topic at least one of its partitions, and each partition at
// least two subscribers if there are two. So one slow member stops no partition. Members keep
// partitions of their previous target as far as that is fair.
func assign(topics []Topic, subscribers map[string][]string, previous map[string]consumer.Assignment) map[string]consumer.Assignment {
	target := map[string]consumer.Assignment{}
	for _, t := range topics {
		ids, partitions := subscribers[t.Name], int(t.Ready)
		seats := max(len(ids), partitions*min(2, len(ids)))
		holders, load := make([][]int, partitions), make([]int, len(ids))
		free := func(p int) bool { return len(holders[p]) < (seats+partitions-1-p)/partitions }
		give := func(p, m int) {
			holders[p], load[m] = append(holders[p], m), load[m]+1
			target[ids[m]] = append(target[ids[m]], consumer.Partition{Topic: t.ID, Index: int32(p)})
		}
		// The first pass keeps one existing member on each partition, so that consumption continues
		// until the others receive their new assignments.
		for round := range 2 {
			for p := range partitions {
				for m, id := range ids {
					if free(p) && (round > 0 || len(holders[p]) == 0) && load[m] < seats/len(ids) && !slices.Contains(holders[p], m) &&
						previous[id].Has(consumer.Partition{Topic: t.ID, Index: int32(p)}) {
						give(p, m)
					}
				}
			}
		}
		for p := range partitions {
			for free(p) {
				least := -1
				for m := range ids {
					if (least < 0 || load[m] < load[least]) && !slices.Contains(holders[p], m) {
						least = m
					}
				}
				give(p, least)
			}
		}
	}
	for id, a := range target {
		target[id] = consumer.NewAssignment(a)
	}
	return target
}
