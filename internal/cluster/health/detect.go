package health

import (
	"slices"
	"time"
)

const (
	// slowerBy is the factor by which a stage's latency must exceed that of the other nodes to count as slow.
	slowerBy = 4
	// slowerByUnderLoad replaces slowerBy if the baseline node has itself reached half the threshold. The queues
	// of overloaded nodes differ severalfold by chance.
	slowerByUnderLoad = 16
	// stalledLatency is the latency at which a link with almost no traffic counts as broken.
	stalledLatency = 2 * time.Second
)

// lightWork is the throughput of each stage that is too low to explain any latency.
var lightWork = [stages]uint64{Processor: 150_000, Disk: 2 << 20, Network: 1 << 20}

// survey is a snapshot of this node's health information about the cluster.
type survey struct {
	nodes      []int32           // all cluster members, in ascending order
	reports    map[int32]*report // the recent reports, including this node's
	threshold  time.Duration     // the lowest latency that counts as slow
	capacities capacities
}

func (s *survey) majority() int { return len(s.nodes)/2 + 1 }
func (s *survey) minority() int { return len(s.nodes) - s.majority() }

// runs reports whether a node is known to be alive, from its own report or from a peer's.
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

// profileOf returns the profile of a node that has reported. Network latency is that of the slowest link which
// the node needs for a majority, so one degraded peer does not raise it.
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
	network.delay = s.toMajority(delays)
	return profile{Processor: r.processor, Disk: r.disk, Network: network}
}

// toMajority sorts the delays of a node's links, and returns the longest one that the node needs for a majority.
func (s *survey) toMajority(delays []time.Duration) time.Duration {
	needed := min(len(delays), s.majority()-1)
	if needed == 0 {
		return 0
	}
	slices.Sort(delays)
	return delays[needed-1]
}

// baseline is a node with which others are compared.
type baseline struct {
	profile
	recent *[stages]time.Duration // as in its report
}

// recentlyAsSlow reports whether the node has recently come close to a delay. A slowdown of all nodes enters and leaves
// their windows at different moments, and the first or last of them is no outlier.
func (b baseline) recentlyAsSlow(stage Cause, delay time.Duration) bool {
	return b.recent != nil && b.recent[stage]*2 > delay
}

// baselineOf returns the profile against which other nodes are compared. Seconds without samples look like
// seconds without delay, so only steady links count. A node can't be a baseline until it has enough of them for
// a majority. By then it has also sampled its CPU and its disk for that long.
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

// bottleneck returns the stage that slows a node down. A CPU-starved node waits for the CPU several times
// within each of the other stages, so those may show higher latency without being the cause.
func (p profile) bottleneck(threshold time.Duration) Cause {
	switch {
	case p[Processor].delay >= max(threshold, p.worst()/slowerBy):
		return Processor
	case p[Disk].delay >= p[Network].delay:
		return Disk
	}
	return Network
}

// detect returns the nodes that are currently faulty. suspected reports which nodes are already under
// suspicion.
func (s *survey) detect(suspected func(node int32) bool) (found []Finding) {
	profiles := map[int32]profile{}
	var baselines []baseline
	for id, r := range s.reports {
		profiles[id] = s.profileOf(id)
		if p, ok := s.baselineOf(id); ok {
			baselines = append(baselines, baseline{p, r.recent})
		}
	}
	for _, id := range s.nodes {
		if f, slow := s.slow(id, profiles[id], baselines); slow {
			found = append(found, f)
		}
	}
	return s.addBrokenLinks(found, suspected)
}

// slow reports whether a node is an outlier. A majority of the cluster must be much faster at its bottleneck stage,
// and faster overall. One of those faster nodes must also have a similar throughput at that stage, or the node itself
// must have sustained it before. A node that is slow because of higher load is merely busy, and transferring its
// leaderships would only move the load.
func (s *survey) slow(node int32, p profile, baselines []baseline) (Finding, bool) {
	stage := p.bottleneck(s.threshold)
	if p[stage].delay < s.threshold {
		return Finding{}, false
	}
	var faster []time.Duration
	comparable := p[stage].work <= s.capacities[node][stage].work+lightWork[stage]/4
	for _, b := range baselines {
		other := b.profile
		if s.muchFaster(other, p, stage) && !b.recentlyAsSlow(stage, p[stage].delay) {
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

// broken reports whether two nodes can't reach each other, while a third has healthy links to both.
func (s *survey) broken(a, b int32) bool {
	lost := func(l link) bool { return l.steady && !l.up }
	both := s.between(a, b)
	stuck := both.delay >= max(stalledLatency, s.threshold) && both.work < lightWork[Network]
	if !stuck && !lost(s.reports[a].link(b)) && !lost(s.reports[b].link(a)) {
		return false
	}
	healthy := func(l link) bool { return l.steady && l.up && l.delay < stalledLatency/slowerBy }
	return slices.ContainsFunc(s.nodes, func(third int32) bool {
		return healthy(s.reports[third].link(a)) && healthy(s.reports[third].link(b))
	})
}

// addBrokenLinks adds one end of each broken link to the findings. Neither end knows the other's leaderships or
// can forward to it, so one of them must lead nothing. All nodes must choose the same end: one that is already
// suspected, else the one with more broken links, else the higher id.
func (s *survey) addBrokenLinks(found []Finding, suspected func(int32) bool) []Finding {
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
			if suspected(id) {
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
