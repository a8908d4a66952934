package health

import (
	"slices"
	"time"
)

const (
	// slowerBy is how many times the others' figure a stage must take to count as slow.
	slowerBy = 4
	// slowerByUnderLoad takes its place beside a node that has half the threshold itself. Queues of
	// overloaded nodes differ severalfold by chance.
	slowerByUnderLoad = 16
	// jammed is the figure from which a link that carries next to nothing counts as broken.
	jammed = 2 * time.Second
)

// lightWork is the work in a second that explains no delay of a stage.
var lightWork = [stages]uint64{Processor: 150_000, Disk: 2 << 20, Network: 1 << 20}

// survey is what a node knows of the cluster at one moment.
type survey struct {
	nodes     []int32           // all of the cluster, ascending
	reports   map[int32]*report // the fresh ones, with this node's own
	threshold time.Duration     // the lowest figure that counts as slow
	abilities abilities
}

func (s *survey) majority() int { return len(s.nodes)/2 + 1 }
func (s *survey) minority() int { return len(s.nodes) - s.majority() }

// runs says whether this node hears a node, or hears a peer that does.
func (s *survey) runs(node int32) bool {
	return s.reports[node] != nil || slices.ContainsFunc(s.nodes, func(id int32) bool { return s.reports[id].link(node).up })
}

// between combines the views that two nodes have of their link.
func (s *survey) between(a, b int32) load {
	there, back := s.reports[a].link(b), s.reports[b].link(a)
	return load{delay: max(there.delay, back.delay), work: there.work + back.work}
}

// profile has a node's load at each stage.
type profile [stages]load

// profileOf returns the profile of a node that has reported. The network's figure is that of the
// slowest link which the node needs for a majority. So a sick peer does not raise it.
func (s *survey) profileOf(node int32) profile {
	r := s.reports[node]
	network := load{work: r.clientBytes}
	var delays []time.Duration
	for _, l := range r.links {
		if l.up {
			both := s.between(node, l.peer)
			delays = append(delays, both.delay)
			network.work += both.work
		}
	}
	if needed := min(len(delays), s.majority()-1); needed > 0 {
		slices.Sort(delays)
		network.delay = delays[needed-1]
	}
	return profile{Processor: r.processor, Disk: r.disk, Network: network}
}

// baselineOf returns the profile against which other nodes are compared. Seconds without samples look
// like seconds without delay, so only steady links count. A node is no baseline until it has enough of
// them for a majority. By then it has also sampled its processor and its disk for that long.
func (s *survey) baselineOf(node int32) (p profile, ok bool) {
	var delays []time.Duration
	for _, l := range s.reports[node].links {
		if l.up && l.steady {
			delays = append(delays, s.between(node, l.peer).delay)
		}
	}
	needed := s.majority() - 1
	if len(delays) < needed {
		return profile{}, false
	}
	slices.Sort(delays)
	p = s.profileOf(node)
	p[Network].delay = delays[needed-1]
	return p, true
}

func (p profile) worst() time.Duration {
	return max(p[Processor].delay, p[Disk].delay, p[Network].delay)
}

// bottleneck returns the stage that holds a node up. A node that waits for the processor does so
// several times in each of the other stages, so those may have higher figures without being the cause.
func (p profile) bottleneck(threshold time.Duration) Cause {
	switch {
	case p[Processor].delay >= max(threshold, p.worst()/slowerBy):
		return Processor
	case p[Disk].delay >= p[Network].delay:
		return Disk
	}
	return Network
}

// judge returns the nodes that are at fault now. accused says which ones are accused already.
func (s *survey) judge(accused func(node int32) bool) (found []Finding) {
	profiles := map[int32]profile{}
	var baselines []profile
	for id := range s.reports {
		profiles[id] = s.profileOf(id)
		if p, ok := s.baselineOf(id); ok {
			baselines = append(baselines, p)
		}
	}
	for _, id := range s.nodes {
		if f, slow := s.slow(id, profiles[id], baselines); slow {
			found = append(found, f)
		}
	}
	return s.addBrokenLinks(found, accused)
}

// slow says whether a node stands out. A majority of the cluster must be much faster at its
// bottleneck, and faster as a whole. One of them must also do about as much work there, or the node
// itself must have done so. One that is slow because it does more is busy, and its load would only move
// with its leaderships.
func (s *survey) slow(node int32, p profile, baselines []profile) (Finding, bool) {
	stage := p.bottleneck(s.threshold)
	if p[stage].delay < s.threshold {
		return Finding{}, false
	}
	var faster []time.Duration
	comparable := p[stage].work <= s.abilities[node][stage].work+lightWork[stage]/4
	for _, other := range baselines {
		if s.muchFaster(other, p, stage) {
			faster = append(faster, other[stage].delay)
			comparable = comparable || p[stage].work <= other[stage].work*3/2+lightWork[stage]
		}
	}
	if len(faster) < s.majority() || !comparable {
		return Finding{}, false
	}
	slices.Sort(faster)
	return Finding{Node: node, Cause: stage, Delay: p[stage].delay, Others: faster[s.majority()-1]}, true
}

func (s *survey) muchFaster(other, p profile, stage Cause) bool {
	factor := time.Duration(slowerBy)
	if other.worst() >= s.threshold/2 {
		factor = slowerByUnderLoad
	}
	return other[stage].delay*factor <= p[stage].delay && other.worst()*2 <= p.worst()
}

// broken says whether two nodes do not reach each other, while a third has sound links to both.
func (s *survey) broken(a, b int32) bool {
	lost := func(l link) bool { return l.steady && !l.up }
	both := s.between(a, b)
	stuck := both.delay >= max(jammed, s.threshold) && both.work < lightWork[Network]
	if !stuck && !lost(s.reports[a].link(b)) && !lost(s.reports[b].link(a)) {
		return false
	}
	sound := func(l link) bool { return l.steady && l.up && l.delay < jammed/slowerBy }
	return slices.ContainsFunc(s.nodes, func(third int32) bool {
		return sound(s.reports[third].link(a)) && sound(s.reports[third].link(b))
	})
}

// addBrokenLinks adds one end of each broken link to the findings. Neither end knows the other's
// leaderships or can forward to it, so one of them must lead nothing. All nodes must choose the same:
// one that is accused already, else the one with more broken links, else the higher id.
func (s *survey) addBrokenLinks(found []Finding, accused func(int32) bool) []Finding {
	for {
		rest := slices.DeleteFunc(slices.Clone(s.nodes), func(id int32) bool { return indexOf(found, id) >= 0 })
		var chosen Finding
		highest := 0
		for _, id := range rest {
			peers := slices.DeleteFunc(slices.Clone(rest), func(peer int32) bool { return peer == id || !s.broken(id, peer) })
			if len(peers) == 0 {
				continue
			}
			rank := len(peers)
			if accused(id) {
				rank += len(s.nodes)
			}
			if rank >= highest {
				chosen, highest = Finding{Node: id, Cause: BrokenLink, Peer: peers[0]}, rank
			}
		}
		if highest == 0 {
			return found
		}
		found = append(found, chosen)
	}
}

func indexOf(findings []Finding, node int32) int {
	return slices.IndexFunc(findings, func(f Finding) bool { return f.Node == node })
}
