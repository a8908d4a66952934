package share

import (
	"slices"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// seatBudget is the number of seats up to which a group's members get every partition. A seat is the assignment of one
// partition to one member. Each costs memory, and work in every fetch of that member.
const seatBudget = 1024

// seatsFor returns the number of seats of a topic. As far as the budget allows, every member gets every partition, so
// that a burst in one partition reaches all idle members. In any case each member gets a partition, and each partition
// two members if there are two, so that one slow member stops no partition.
func seatsFor(members, partitions, budget int) int {
	return max(members, partitions*min(2, members), min(members*partitions, budget))
}

// assign spreads the seats of each topic evenly over its partitions and subscribers. Members keep partitions of their
// previous target as far as that is fair.
func assign(topics []Topic, subscribers map[string][]string, previous map[string]consumer.Assignment) map[string]consumer.Assignment {
	target := map[string]consumer.Assignment{}
	for _, t := range topics {
		ids, partitions := subscribers[t.Name], int(t.Ready)
		seats := seatsFor(len(ids), partitions, seatBudget/len(topics))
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
