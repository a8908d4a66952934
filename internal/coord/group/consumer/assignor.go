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
	topicIndex := map[string]int{}
	for _, name := range g.subscribed() {
		if t := topics.Named(name); t != nil {
			topicIndex[name] = len(p.topics)
			p.topics = append(p.topics, *t)
		}
	}

	for i, id := range g.ids {
		r := &g.rows[i]
		s := &p.members[i]
		s.id = id
		s.had = r.target
		s.has = r.target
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
			if t, ok := topicIndex[name]; ok {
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
	order := indexesBelow(len(p.members))
	slices.SortFunc(order, func(a, b int) int { return compareForRange(&p.members[a], &p.members[b]) })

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
			quota := total / len(members)
			if i < total%len(members) {
				quota++
			}
			for range quota {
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

// compareForRange orders static members by their instance ids, and then the others by their member ids.
func compareForRange(a, b *subscriber) int {
	switch {
	case a.instance != "" && b.instance == "":
		return -1
	case a.instance == "" && b.instance != "":
		return 1
	}
	return cmp.Or(cmp.Compare(a.instance, b.instance), cmp.Compare(a.id, b.id))
}

// indexesBelow returns the numbers from 0 to n-1.
func indexesBelow(n int) []int {
	list := make([]int, n)
	for i := range list {
		list[i] = i
	}
	return list
}

// assignEqual is the uniform assignor for members that all subscribe to the same topics. The
// numbers of partitions of any two members differ by at most one. Within that, each member keeps
// its previous partitions.
func assignEqual(p *problem) []Assignment {
	out := make([]Assignment, len(p.members))
	if len(p.members) == 0 {
		return out
	}

	// Each member gets quota partitions. extra is the number of members that may still get one more.
	all := numberPartitions(p.topics, p.members[0].topics)
	quota := all.total / len(out)
	extra := all.total % len(out)
	taken := make([]bool, all.total)
	hasCapacity := func(m int) bool { return len(out[m]) < quota || (len(out[m]) == quota && extra > 0) }
	give := func(m int, partition Partition) {
		if len(out[m]) == quota {
			extra--
		}
		out[m] = append(out[m], partition)
	}

	// Members keep their previous partitions, first those that they own already. All targets share one array.
	array := make(Assignment, len(out)*(quota+1))
	for m := range p.members {
		out[m] = array[: 0 : quota+1]
		array = array[quota+1:]
		for _, previous := range [...]Assignment{p.members[m].has, p.members[m].had} {
			for _, partition := range previous {
				n, exists := all.number(partition)
				if exists && !taken[n] && hasCapacity(m) {
					taken[n] = true
					give(m, partition)
				}
			}
		}
	}

	// The other partitions are assigned round-robin, so that each topic is spread over the members.
	next := 0
	for _, t := range all.topics {
		for i := range t.Partitions {
			if taken[t.first+int(i)] {
				continue
			}
			for !hasCapacity(next) {
				next = (next + 1) % len(out)
			}
			give(next, Partition{t.ID, i})
			next = (next + 1) % len(out)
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
	exists := t.ID == p.Topic && p.Index >= 0 && p.Index < t.Partitions
	return t.first + int(p.Index), exists
}
