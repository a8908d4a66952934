package consumer

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
)

// Names of the assignors.
const (
	Uniform = "uniform"
	Range   = "range"
)

// problem is the input of an assignor. It does not depend on the order in which the members joined.
type problem struct {
	topics  []Topic // the existing topics to which members subscribe, in order of names
	members []subscriber
}

// subscriber is a member in a problem.
type subscriber struct {
	id       string
	instance string
	topics   []int      // indexes into problem.topics, in order
	had      Assignment // the previous target; a classic leader may have put invalid partition indexes into it
	// has is the subset of had that the member already owns. The assignor prefers to keep these over
	// partitions that the member has not received yet.
	has Assignment
}

// problem returns the group's problem, with the members in order of ids.
func (g *Group) problem(topics *Topics) *problem {
	p := &problem{members: make([]subscriber, len(g.ids))}
	at := map[string]int{}
	for _, name := range g.subscribed() {
		if t := topics.Named(name); t != nil {
			at[name] = len(p.topics)
			p.topics = append(p.topics, *t)
		}
	}
	for i, id := range g.ids {
		r, s := &g.rows[i], &p.members[i]
		s.id, s.had, s.has = id, r.target, r.target
		if !r.target.Equal(r.assigned) {
			s.has = r.target.intersect(r.assigned)
		}
		if r.member.Instance != nil {
			s.instance = *r.member.Instance
		}
		if subscribesAsPrevious(g.rows, i) {
			s.topics = p.members[i-1].topics
			continue
		}
		for _, name := range g.topicsOf(r.member) {
			if t, ok := at[name]; ok {
				s.topics = append(s.topics, t)
			}
		}
	}
	return p
}

// assign returns the target of each member. The targets may be parts of one array.
func assign(assignor string, p *problem) []Assignment {
	if assignor == Range {
		return assignRange(p)
	}
	for i := range p.members {
		if !slices.Equal(p.members[i].topics, p.members[0].topics) {
			return assignUnequal(p)
		}
	}
	return assignEqual(p)
}

// assignRange gives each subscriber of a topic a range of the topic's partitions. Topics with the
// same number of partitions and the same subscribers are divided in the same way, so that records
// with equal keys are consumed by one member. Static members come first, in order of their instance
// ids.
func assignRange(p *problem) []Assignment {
	order := make([]int, len(p.members))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int {
		x, y := &p.members[a], &p.members[b]
		switch {
		case (x.instance == "") != (y.instance == ""):
			if x.instance != "" {
				return -1
			}
			return 1
		default:
			return cmp.Or(cmp.Compare(x.instance, y.instance), cmp.Compare(x.id, y.id))
		}
	})
	subscribers := make([][]int, len(p.topics))
	for _, m := range order {
		for _, t := range p.members[m].topics {
			if len(subscribers[t]) < int(p.topics[t].Partitions) { // Further members get none.
				subscribers[t] = append(subscribers[t], m)
			}
		}
	}
	out := make([]Assignment, len(p.members))
	for t, members := range subscribers {
		total := int(p.topics[t].Partitions)
		next := 0
		for i, m := range members {
			n := total / len(members)
			if i < total%len(members) {
				n++
			}
			for ; n > 0; n-- {
				out[m] = append(out[m], Partition{p.topics[t].ID, int32(next)})
				next++
			}
		}
	}
	for i := range out {
		out[i] = NewAssignment(out[i])
	}
	return out
}

// assignEqual is the uniform assignor for members that all subscribe to the same topics. The
// numbers of partitions of any two members differ by at most one. Within that, each member keeps
// its previous partitions.
func assignEqual(p *problem) []Assignment {
	out := make([]Assignment, len(p.members))
	if len(p.members) == 0 {
		return out
	}
	all := numberPartitions(p.topics, p.members[0].topics)
	// Each member gets the least number of partitions, and some members get one more.
	least, more := all.total/len(out), all.total%len(out)
	budget := make(Assignment, len(out)*(least+1))
	taken := make([]bool, all.total)
	for i := range p.members {
		out[i], budget = budget[:0:least+1], budget[least+1:]
		for _, previous := range [...]Assignment{p.members[i].has, p.members[i].had} {
			for _, q := range previous {
				n, exists := all.number(q)
				if !exists || taken[n] {
					continue
				}
				switch {
				case len(out[i]) < least:
				case len(out[i]) == least && more > 0:
					more--
				default:
					continue
				}
				taken[n] = true
				out[i] = append(out[i], q)
			}
		}
	}
	// The other partitions are given to one member after the other, so that each topic is spread
	// over the members.
	hasCapacity := func(i int) bool { return len(out[i]) < least || len(out[i]) == least && more > 0 }
	at := 0
	for _, t := range all.topics {
		for i := range t.Partitions {
			if taken[t.first+int(i)] {
				continue
			}
			for !hasCapacity(at) {
				at = (at + 1) % len(out)
			}
			if len(out[at]) == least {
				more--
			}
			out[at] = append(out[at], Partition{t.ID, i})
			at = (at + 1) % len(out)
		}
	}
	for i := range out {
		out[i] = NewAssignment(out[i])
	}
	return out
}

// numbering numbers the partitions of some topics from 0 on, in the order of an Assignment.
type numbering struct {
	topics []numberedTopic // in order of ids
	total  int
}

// numberedTopic is a topic with the number of its first partition.
type numberedTopic struct {
	*Topic
	first int
}

// numberPartitions numbers the partitions of the topics with the given indexes.
func numberPartitions(topics []Topic, indexes []int) (n numbering) {
	for _, t := range indexes {
		n.topics = append(n.topics, numberedTopic{Topic: &topics[t]})
	}
	slices.SortFunc(n.topics, func(a, b numberedTopic) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	for i := range n.topics {
		n.topics[i].first = n.total
		n.total += int(n.topics[i].Partitions)
	}
	return n
}

// number returns the number of a partition, and whether the topics have this partition.
func (n *numbering) number(p Partition) (int, bool) {
	at := sort.Search(len(n.topics), func(i int) bool {
		return bytes.Compare(n.topics[i].ID[:], p.Topic[:]) >= 0
	})
	if at == len(n.topics) {
		return 0, false
	}
	t := n.topics[at]
	return t.first + int(p.Index), t.ID == p.Topic && p.Index >= 0 && p.Index < t.Partitions
}
