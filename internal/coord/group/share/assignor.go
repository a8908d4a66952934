package share

import (
	"slices"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// seatBudget is the number of seats up to which a group's members get every partition. A seat is the assignment of one
// partition to one member. Each costs memory, and work in every fetch of that member.
const seatBudget = 256

// smallGroup is the number of subscribers up to which a topic uses its seatBudget. With 100 busy members, the further
// seats cost the brokers a third more CPU time per record.
const smallGroup = 32

// seatsFor returns the number of seats of a topic. Each member gets a partition, and each partition two members if there
// are two, so that one slow member stops no partition. In a small group every member gets every partition as far as the
// budget allows, so that a burst in one partition reaches all idle members.
func seatsFor(members, partitions, budget int) int {
	least := max(members, partitions*min(2, members))
	if members > smallGroup {
		return least
	}
	return max(least, min(members*partitions, budget))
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
				give(p, leastLoaded(load, holders[p]))
			}
		}
		level(holders, load)
		for p, members := range holders {
			for _, m := range members {
				target[ids[m]] = append(target[ids[m]], consumer.Partition{Topic: t.ID, Index: int32(p)})
			}
		}
	}
	for id, a := range target {
		target[id] = consumer.NewAssignment(a)
	}
	return target
}

// level moves seats to members that have at least two fewer than the seat's holder. The seats that others give up for a
// new member may all be in one partition, where it can take only one. A partition's first holder stays.
func level(holders [][]int, load []int) {
	for _, members := range holders {
		lowest := slices.Min(load)
		for i := len(members) - 1; i > 0; i-- {
			if load[members[i]] <= lowest+1 {
				continue
			}
			least := leastLoaded(load, members)
			if least >= 0 && load[least]+1 < load[members[i]] {
				load[members[i]]--
				load[least]++
				members[i] = least
			}
		}
	}
}

// leastLoaded returns the member with the fewest seats that is not in except, or -1.
func leastLoaded(load, except []int) int {
	least := -1
	for m := range load {
		if (least < 0 || load[m] < load[least]) && !slices.Contains(except, m) {
			least = m
		}
	}
	return least
}
