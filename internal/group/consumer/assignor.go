package consumer

import (
	"cmp"
	"slices"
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
	had      Assignment // its previous target; one from a classic leader may have any index
	// has are those of them that it has already. It keeps these rather than the others, which it would only have got.
	has Assignment
}

// problem returns the group's problem, with the members in order of ids.
func (g *Group) problem(topics *Topics) *problem {
	p := &problem{}
	at := map[string]int{}
	for _, name := range g.subscribed() {
		if t := topics.Named(name); t != nil {
			at[name] = len(p.topics)
			p.topics = append(p.topics, *t)
		}
	}
	for _, id := range g.ids {
		m := g.members[id]
		s := subscriber{id: id, had: g.target[id], has: g.target[id].intersect(g.Current(id).Assigned)}
		if m.Instance != nil {
			s.instance = *m.Instance
		}
		for _, name := range g.topicsOf(m) {
			if i, ok := at[name]; ok {
				s.topics = append(s.topics, i)
			}
		}
		p.members = append(p.members, s)
	}
	return p
}

// assign returns the target of each member.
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

// assignRange gives each subscriber of a topic a range of the topic's partitions. Topics with the same number of partitions and
// the same subscribers are divided in the same way, so that records with equal keys are consumed by one member. Static members
// come first, in order of their instance ids.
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
			subscribers[t] = append(subscribers[t], m)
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

// assignEqual is the uniform assignor for members that all subscribe to the same topics. The numbers of partitions of any two
// members differ by at most one. Within that, each member keeps its previous partitions.
func assignEqual(p *problem) []Assignment {
	out := make([]Assignment, len(p.members))
	if len(p.members) == 0 {
		return out
	}
	var all Assignment
	for _, t := range p.members[0].topics {
		for i := range p.topics[t].Partitions {
			all = append(all, Partition{p.topics[t].ID, i})
		}
	}
	all = NewAssignment(all)
	// Each member gets the least number of partitions, and some members get one more.
	least, more := len(all)/len(out), len(all)%len(out)
	partitions := make(map[TopicID]int32, len(p.topics))
	for _, t := range p.members[0].topics {
		partitions[p.topics[t].ID] = p.topics[t].Partitions
	}
	taken := make(map[Partition]bool, len(all))
	for i := range p.members {
		for _, q := range slices.Concat(p.members[i].has, p.members[i].had) {
			if q.Index < 0 || q.Index >= partitions[q.Topic] || taken[q] {
				continue
			}
			switch {
			case len(out[i]) < least:
			case len(out[i]) == least && more > 0:
				more--
			default:
				continue
			}
			taken[q] = true
			out[i] = append(out[i], q)
		}
	}
	// The other partitions are given to one member after the other, so that each topic is spread over the members.
	hasCapacity := func(i int) bool { return len(out[i]) < least || len(out[i]) == least && more > 0 }
	at := 0
	for _, q := range all {
		if taken[q] {
			continue
		}
		for !hasCapacity(at) {
			at = (at + 1) % len(out)
		}
		if len(out[at]) == least {
			more--
		}
		out[at] = append(out[at], q)
		at = (at + 1) % len(out)
	}
	for i := range out {
		out[i] = NewAssignment(out[i])
	}
	return out
}
