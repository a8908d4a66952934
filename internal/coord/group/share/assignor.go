package share

import (
	"slices"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// slotBudget is the number of slots up to which a group's members get every partition. A slot is the assignment of one
// partition to one member. Each costs memory, and work in every fetch of that member.
const slotBudget = 256

// smallGroup is the number of subscribers up to which a topic uses its slotBudget. With 100 busy members, the further
// slots cost the brokers a third more CPU time per record.
const smallGroup = 32

// slotsFor returns the number of slots of a topic. Each member gets a partition, and each partition two members if
// there are two, so that one slow member stops no partition. In a small group every member gets every partition as far
// as the budget allows, so that a burst in one partition reaches all idle members.
func slotsFor(members, partitions, budget int) int {
	least := max(members, partitions*min(2, members))
	if members > smallGroup {
		return least
	}
	return max(least, min(members*partitions, budget))
}

// assign spreads the slots of each topic evenly over its partitions and subscribers. Members keep partitions of their
// previous target as far as that is fair.
func assign(topics []Topic, subscribers map[string][]string, previous map[string]consumer.Assignment) map[string]consumer.Assignment {
	target := map[string]consumer.Assignment{}
	for _, t := range topics {
		ids := subscribers[t.Name]
		a := newTopicAssignment(len(ids), int(t.Ready), slotBudget/len(topics))

		a.keepPrevious(func(member, partition int) bool {
			return previous[ids[member]].Has(consumer.Partition{Topic: t.ID, Index: int32(partition)})
		})
		a.fill()
		a.level()

		for p, members := range a.holders {
			for _, m := range members {
				target[ids[m]] = append(target[ids[m]], consumer.Partition{Topic: t.ID, Index: int32(p)})
			}
		}
	}

	for id, partitions := range target {
		target[id] = consumer.NewAssignment(partitions)
	}
	return target
}

// topicAssignment is the assignment of one topic while it is computed. A member is identified by its index among the
// topic's subscribers.
type topicAssignment struct {
	slots   int     // of all partitions together
	holders [][]int // the members of each partition
	load    []int   // the number of partitions of each member
}

func newTopicAssignment(members, partitions, budget int) topicAssignment {
	return topicAssignment{
		slots:   slotsFor(members, partitions, budget),
		holders: make([][]int, partitions),
		load:    make([]int, members),
	}
}

// hasFreeSlot reports whether a partition can get another member. If the slots can't be divided evenly, the first
// partitions have one more than the others.
func (a *topicAssignment) hasFreeSlot(partition int) bool {
	partitions := len(a.holders)
	capacity := (a.slots + partitions - 1 - partition) / partitions
	return len(a.holders[partition]) < capacity
}

func (a *topicAssignment) add(partition, member int) {
	a.holders[partition] = append(a.holders[partition], member)
	a.load[member]++
}

// keepPrevious gives members the partitions that they had before, up to a fair share for each member. The first pass
// keeps one existing member on each partition, so that consumption continues until the others receive their new
// assignments. The second pass keeps as many more as fit.
func (a *topicAssignment) keepPrevious(had func(member, partition int) bool) {
	for pass := range 2 {
		for p := range a.holders {
			for m := range a.load {
				wantsMember := a.hasFreeSlot(p) && (pass > 0 || len(a.holders[p]) == 0)
				belowFairShare := a.load[m] < a.slots/len(a.load)
				if wantsMember && belowFairShare && !slices.Contains(a.holders[p], m) && had(m, p) {
					a.add(p, m)
				}
			}
		}
	}
}

// fill gives each free slot to the member that has the fewest.
func (a *topicAssignment) fill() {
	for p := range a.holders {
		for a.hasFreeSlot(p) {
			a.add(p, leastLoaded(a.load, a.holders[p]))
		}
	}
}

// level moves slots to members that have at least two fewer than the slot's holder. That is necessary because the slots
// that others give up for a new member may all be in one partition, of which the new member can take only one. A
// partition's first holder stays.
func (a *topicAssignment) level() {
	for _, members := range a.holders {
		lowest := slices.Min(a.load)
		for i := len(members) - 1; i > 0; i-- {
			from := members[i]
			if a.load[from] <= lowest+1 {
				continue
			}

			to := leastLoaded(a.load, members)
			if to >= 0 && a.load[to]+1 < a.load[from] {
				a.load[from]--
				a.load[to]++
				members[i] = to
			}
		}
	}
}

// leastLoaded returns the member with the fewest slots that is not in except, or -1.
func leastLoaded(load, except []int) int {
	least := -1
	for m := range load {
		if (least < 0 || load[m] < load[least]) && !slices.Contains(except, m) {
			least = m
		}
	}
	return least
}
