package diagnose

import (
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/placement"
)

// checkMoves reports what is blocking reassignments and drains.
func (o *Overview) checkMoves(j *checker) {
	if o.ProxyMode() {
		return
	}
	var down, closed, full affected
	copying := 0
	for _, m := range o.Moving {
		if o.topic(m.Topic) == nil {
			continue
		}
		v := o.voteless(m.Topic, m.Partition, m.Adding)
		noSpace := slices.DeleteFunc(without(m.Adding, v.down), func(id int32) bool { return o.node(id).full() == "" })
		switch {
		case len(v.down) > 0:
			down.add(m.Topic, m.Partition, v.down)
		case len(noSpace) > 0:
			full.add(m.Topic, m.Partition, noSpace)
		case len(v.closed) > 0:
			closed.add(m.Topic, m.Partition, v.closed)
		case len(m.Adding) > 0:
			copying++
		}
	}
	waits := func(a *affected, cause, advice string) {
		if len(a.names) == 0 {
			return
		}
		cancel := Action{"reassign", "cancel"}
		for _, topic := range a.topics {
			cancel = append(cancel, "-t", topic)
		}
		j.note(suggestion{advice + ", or keep the previous replicas:", cancel, ShowMoves, ""}, "%s for %s %s: %s",
			a.names.Counted("move waits", "moves wait"), cause, client.NodesNamed(a.nodes), a.names)
	}
	waits(&down, "the return of", "Start what is down")
	waits(&full, "space on", "Free some")
	waits(&closed, "closed replicas on", "Remove the cause")

	throttles := []string{o.reassignmentThrottle()}
	if copying > 0 {
		throttles = o.Throttles()
	}
	for _, throttle := range throttles {
		if throttle != "" {
			j.note(suggestion{"A throttled reassignment never finishes if producers write faster than the throttle. To " +
				"remove the throttle:", Action{"reassign", "throttle", "none"}, ShowMoves, ""}, "%s", throttle)
		}
	}

	if i := slices.IndexFunc(o.nodes, func(n *Node) bool { return n.Draining && n.Replicas > 0 }); i >= 0 {
		if stuck := placement.Stuck(o.BalanceState()); len(stuck) > 0 {
			j.bad(suggestion{placement.StuckAdvice + " Or keep the node:", Action{"cluster", "drain", fmt.Sprint(o.nodes[i].ID), "--cancel"}, ShowMoves, ""},
				"a node can't be drained: %s", stuck[0])
		}
	}
}

// Obstacles returns the findings that can keep a node from being drained. stuck reports that all of the node's
// partitions lack a majority, so that waiting does not help.
func (o *Overview) Obstacles(node int32) (found []Finding, stuck bool) {
	j := &checker{}
	if o.headless {
		o.checkMetadataLeader(j)
	}
	for _, n := range o.nodes {
		o.checkReplicaFaults(j, n)
	}
	o.checkLeaderless(j, o.census(node))
	own := *o
	own.Moving = slices.DeleteFunc(slices.Clone(o.Moving), func(m client.Move) bool { return !slices.Contains(m.Replicas, node) })
	own.checkMoves(j)
	for i := range o.topics {
		t := &o.topics[i]
		for k := range t.Partitions {
			p := &t.Partitions[k]
			if !slices.Contains(p.Replicas, node) {
				continue
			}
			if why, _ := o.outage(*t.Topic, p); p.Leader >= 0 || why != nodesDown && why != replicasLost {
				return j.found, false
			}
			stuck = true
		}
	}
	return j.found, stuck
}
