package consumer

import (
	"cmp"
	"slices"
)

// maxSteps limits the work for one assignment. The assignment that is found by then is used, even
// if it could be more balanced.
const maxSteps = 20_000_000

// assignUnequal is the uniform assignor for members whose subscriptions differ:
//
//  1. Members keep their previous partitions.
//  2. Each other partition goes to the subscriber with the fewest partitions.
//  3. Partitions move from a member to one that has at least two fewer, if necessary along a chain
//     of members, until there is no such chain any more.
//
// The result is as balanced as possible. It is an optimal semi-matching (Harvey, Ladner, Lovász,
// Tamir, 2006), which is one without cost-reducing chains.
func assignUnequal(p *problem) []Assignment {
	u := newUnequal(p)
	u.keepPrevious()
	u.assignRest()
	u.balance()

	out := make([]Assignment, len(p.members))
	for m := range out {
		for t, parts := range u.has[m] {
			for _, i := range parts {
				out[m] = append(out[m], Partition{p.topics[t].ID, i})
			}
		}
		out[m] = NewAssignment(out[m])
	}
	return out
}

// unequal is the working state of assignUnequal. Members and topics are indexes into the problem's lists.
type unequal struct {
	p           *problem
	subscribers [][]int           // the subscribing members, by topic
	owner       [][]int           // the owning member, by topic and partition; -1: none
	has         []map[int][]int32 // the assigned partitions, by member and topic
	load        []int             // the number of assigned partitions, by member
	steps       int               // the work so far; see maxSteps

	// These fields are the state of one search (findChain).
	via       []link // how the search has reached each member; from is -1 if it has not
	topicSeen []bool // by topic
}

// link is the last step of a chain of members: the member before, and the topic of which it gives a
// partition.
type link struct{ from, topic int }

func newUnequal(p *problem) *unequal {
	u := &unequal{
		p:           p,
		subscribers: make([][]int, len(p.topics)),
		owner:       make([][]int, len(p.topics)),
		has:         make([]map[int][]int32, len(p.members)),
		load:        make([]int, len(p.members)),
		via:         make([]link, len(p.members)),
		topicSeen:   make([]bool, len(p.topics)),
	}

	for t := range p.topics {
		u.owner[t] = slices.Repeat([]int{-1}, int(p.topics[t].Partitions))
	}
	for m := range p.members {
		u.has[m] = map[int][]int32{}
		for _, t := range p.members[m].topics {
			u.subscribers[t] = append(u.subscribers[t], m)
		}
	}
	return u
}

// give assigns partition i of topic t to member m.
func (u *unequal) give(m, t int, i int32) {
	u.owner[t][i] = m
	u.has[m][t] = append(u.has[m][t], i)
	u.load[m]++
}

// keepPrevious gives members their previous partitions of topics to which they still subscribe.
func (u *unequal) keepPrevious() {
	for m := range u.p.members {
		s := &u.p.members[m]
		byID := make(map[TopicID]int, len(s.topics))
		for _, t := range s.topics {
			byID[u.p.topics[t].ID] = t
		}

		// Owned partitions come first, because balance moves the last ones first.
		for _, q := range slices.Concat(s.has, s.had) {
			t, subscribed := byID[q.Topic]
			valid := subscribed && q.Index >= 0 && int(q.Index) < len(u.owner[t])
			if valid && u.owner[t][q.Index] < 0 {
				u.give(m, t, q.Index)
			}
		}
	}
}

// assignRest gives each other partition to the subscriber with the fewest partitions. It begins
// with the topics that have the fewest subscribers.
func (u *unequal) assignRest() {
	order := indexesBelow(len(u.p.topics))
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(len(u.subscribers[a]), len(u.subscribers[b])) })

	for _, t := range order {
		for i, owner := range u.owner[t] {
			if owner >= 0 || len(u.subscribers[t]) == 0 {
				continue
			}

			best := u.subscribers[t][0]
			for _, m := range u.subscribers[t] {
				if u.load[m] < u.load[best] {
					best = m
				}
			}
			u.give(best, t, int32(i))
		}
	}
}

// balance moves partitions as long as that makes the loads more equal.
func (u *unequal) balance() {
	order := indexesBelow(len(u.p.members))
	for moved := true; moved && u.steps < maxSteps; {
		moved = false
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(u.load[b], u.load[a]) })
		for _, m := range order {
			for u.steps < maxSteps && u.unload(m) {
				moved = true
			}
		}
	}
}

// unload moves a partition away from m, if that makes the loads more equal. That requires a chain (findChain) to
// a member with at least two partitions fewer than m. One partition then moves along each link of the chain.
func (u *unequal) unload(m int) bool {
	if u.load[m] < 2 {
		return false
	}
	end := u.findChain(m)
	if u.load[m]-u.load[end] < 2 {
		return false
	}

	for to := end; to != m; to = u.via[to].from {
		from := u.via[to].from
		t := u.via[to].topic

		parts := u.has[from][t]
		last := parts[len(parts)-1]
		u.has[from][t] = parts[:len(parts)-1]
		u.load[from]--
		u.give(to, t, last)
	}
	return true
}

// findChain searches breadth-first for chains of members that begin with m. Each member of a chain subscribes to a
// topic of which the one before has a partition. findChain returns the reachable member with the fewest partitions,
// which may be m itself, and leaves the chain to it in u.via.
func (u *unequal) findChain(m int) (end int) {
	via := u.via
	topicSeen := u.topicSeen
	for i := range via {
		via[i].from = -1
	}
	clear(topicSeen)

	end = m
	queue := []int{m}
	for len(queue) > 0 {
		from := queue[0]
		queue = queue[1:]
		for _, t := range u.p.members[from].topics {
			u.steps++
			if topicSeen[t] || len(u.has[from][t]) == 0 {
				continue
			}
			topicSeen[t] = true

			for _, to := range u.subscribers[t] {
				u.steps++
				if to == m || via[to].from >= 0 {
					continue
				}
				via[to] = link{from, t}
				queue = append(queue, to)
				if u.load[to] < u.load[end] {
					end = to
				}
			}
		}
	}
	return end
}
