package health

import (
	"slices"
	"sync"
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
	members    uint64 // the fingerprint of nodes
	retired    int    // how many of the nodes are unused and stopped, as after a drain

	listedBy map[int32][]int32 // the cache of listers
	profiles map[int32]profile // the cache of profileOf
}

// size returns the number of nodes that count for a majority.
func (s *survey) size() int     { return max(len(s.nodes)-s.retired, fewestNodes) }
func (s *survey) majority() int { return s.size()/2 + 1 }
func (s *survey) minority() int { return s.size() - s.majority() }

// runs reports whether a node is known to be alive, from its own report or from a peer's.
func (s *survey) runs(node int32) bool {
	return s.reports[node] != nil || slices.ContainsFunc(s.nodes, func(id int32) bool { return s.link(id, node).up })
}

// profile has a node's load at each stage.
type profile [stages]load

// profileOf returns a node's profile, or zeros without a report. Network latency is that of the slowest link which
// the node needs for a majority, so one degraded peer does not raise it.
func (s *survey) profileOf(node int32) profile {
	if s.profiles == nil {
		s.profiles = make(map[int32]profile, len(s.reports))
		for id := range s.reports {
			s.profiles[id] = s.computeProfile(id)
		}
	}
	return s.profiles[node]
}

func (s *survey) computeProfile(node int32) profile {
	r := s.reports[node]
	network := load{work: r.clientBytes}
	var delays []time.Duration
	links, quiet := s.linksOf(node)
	for _, l := range links {
		if l.up {
			both := s.between(node, l.peer)
			delays = append(delays, both.delay)
			network.work += both.work
		}
	}
	network.delay = s.toMajority(delays, quiet)
	return profile{Processor: r.processor, Disk: r.disk, Network: network}
}

// toMajority sorts the delays of a node's links, and returns the longest one that the node needs for a majority.
// quiet counts its further links, which have no delay.
func (s *survey) toMajority(delays []time.Duration, quiet int) time.Duration {
	needed := min(len(delays), s.majority()-1-quiet)
	if needed <= 0 {
		return 0
	}
	slices.Sort(delays)
	return delays[needed-1]
}

// baseline is a node with which others are compared.
type baseline struct {
	profile
	recent [stages]time.Duration // as in its report
}

// recentlyAsSlow reports whether the node has recently come close to a delay. A slowdown of all nodes enters and leaves
// their windows at different moments, and the first or last of them is no outlier.
func (b baseline) recentlyAsSlow(stage Cause, delay time.Duration) bool {
	return b.recent[stage]*2 > delay
}

// baselineOf returns the profile against which other nodes are compared. Seconds without samples look like
// seconds without delay, so only steady links count. A node can't be a baseline until it has enough of them for
// a majority. By then it has also sampled its CPU and its disk for that long.
func (s *survey) baselineOf(node int32) (p profile, ok bool) {
	var delays []time.Duration
	links, quiet := s.linksOf(node)
	for _, l := range links {
		if l.up && l.steady {
			delays = append(delays, s.between(node, l.peer).delay)
		}
	}
	if len(delays)+quiet < s.majority()-1 {
		return profile{}, false
	}

	p = s.profileOf(node)
	p[Network].delay = s.toMajority(delays, quiet)
	return p, true
}

// baselines returns all nodes that can be a baseline, in no order.
func (s *survey) baselines() (all []baseline) {
	for id, r := range s.reports {
		if p, ok := s.baselineOf(id); ok {
			all = append(all, baseline{p, r.recent})
		}
	}
	return all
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
	baselines := sync.OnceValue(s.baselines) // They are needed only while some node is slow.
	for _, id := range s.nodes {
		p := s.profileOf(id)
		if p.worst() < s.threshold {
			continue
		}
		if f, slow := s.slow(id, p, baselines()); slow {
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
	if p[stage].delay < s.threshold || s.onlyCatchesUp(node, stage) {
		return Finding{}, false
	}
	var faster []time.Duration
	comparable := false
	sustained := p[stage].work <= s.capacities[node][stage].work+lightWork[stage]/4
	for _, b := range baselines {
		other := b.profile
		if s.muchFaster(other, p, stage) && !b.recentlyAsSlow(stage, p[stage].delay) {
			faster = append(faster, other[stage].delay)
			comparable = comparable || similarWork(stage, p[stage].work, other[stage].work)
		}
	}
	if stage == Network && s.linksAreBusiest(node) {
		comparable = false
	}
	if len(faster) < s.majority() || !comparable && !sustained {
		return Finding{}, false
	}
	slices.Sort(faster)
	return Finding{Node: node, Cause: stage, Delay: p[stage].delay, Others: faster[s.majority()-1]}, true
}

// similarWork reports whether a throughput is not much higher than another.
func similarWork(stage Cause, work, other uint64) bool { return work <= other*3/2+lightWork[stage] }

// linksAreBusiest reports whether each slow link of a node carries much more than any link between other nodes. That is
// so for a node that leads everything, or catches up. Its peers' totals may be as high, but only through those very links.
func (s *survey) linksAreBusiest(node int32) bool {
	busiest := s.busiestLinkWithout(node)
	links, _ := s.linksOf(node)
	return !slices.ContainsFunc(links, func(l link) bool {
		both := s.between(node, l.peer)
		return both.delay >= s.threshold && similarWork(Network, both.work, busiest)
	})
}

// busiestLinkWithout returns the highest throughput of a link between other nodes.
func (s *survey) busiestLinkWithout(node int32) (busiest uint64) {
	for id, r := range s.reports {
		for _, l := range r.links {
			if id != node && l.peer != node {
				busiest = max(busiest, s.between(id, l.peer).work)
			}
		}
	}
	return busiest
}

func (s *survey) muchFaster(other, p profile, stage Cause) bool {
	factor := time.Duration(slowerBy)
	if other.worst() >= s.threshold/2 {
		factor = slowerByUnderLoad
	}
	return other[stage].delay*factor <= p[stage].delay && other.worst()*2 <= p.worst()
}

func indexOf(findings []Finding, node int32) int {
	return slices.IndexFunc(findings, func(f Finding) bool { return f.Node == node })
}
