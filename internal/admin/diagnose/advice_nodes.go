package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
)

// ids returns the ids of the nodes that are up or, if up is false, of the nodes that are down.
func (o *Overview) ids(up bool) (ids []int32) {
	for _, n := range o.nodes {
		if n.Up == up {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// number returns the lowest value that a numeric config has on the nodes, and false if no node has reported it.
func (o *Overview) number(name string) (least int64, known bool) {
	for _, configs := range o.agreement.configs {
		if n, err := strconv.ParseInt(configs[name], 10, 64); err == nil && (!known || n < least) {
			least = n
			known = true
		}
	}
	return least, known
}

// quorumLost reports whether no majority of the metadata's voters is up. Its leader needs a moment to notice that.
func (o *Overview) quorumLost() bool {
	return len(o.quorum) > 0 && 2*len(without(o.quorum, o.ids(false))) <= len(o.quorum)
}

// checkDown reports an unreachable node. It asks the controller's own planner whether the node's replicas
// have anywhere to go.
func (o *Overview) checkDown(j *checker, c *census, n *Node) {
	canLeave := func(absent bool) bool {
		s := o.BalanceState()
		i := slices.Index(o.nodes, n)
		s.Nodes[i].Leaving = true
		s.Nodes[i].Absent = absent
		return len(placement.Stuck(s)) == 0
	}
	id := fmt.Sprint(n.ID)
	do := suggestion{advice: "Start it again.", step: ShowNodes}
	needed := o.headless || o.quorumLost() || slices.Contains(c.leaderless[nodesDown].nodes, n.ID) || slices.Contains(c.leaderless[cachedRecords].nodes, n.ID)
	if !needed && o.isChronik() {
		do.advice = "Start it again, with an empty data directory if its disk is lost. Its --peers must then name the " +
			"other nodes, or it may bootstrap a second cluster."
	}
	retire := Action{"cluster", "drain", id, "--wait"}.then("cluster", "remove", id, "--execute")
	switch {
	case needed:
		do.advice += " The cluster needs this node's data: see below if it is lost."
	case n.Replicas == 0:
		do = suggestion{do.advice + " If it is gone for good:", Action{"cluster", "remove", id, "--execute"}, RemoveNode, id}
	case !canLeave(false):
		do.advice = do.advice + " No other node can take its replicas. So if it is gone for good, add a node, and then run:"
		do.action = retire
	default:
		if ms, known := o.number(config.PartitionAbsence); known && !n.Draining && !o.Paused && 2*len(o.ids(true)) > len(o.nodes) && canLeave(true) {
			do.advice += fmt.Sprintf(" Its replicas are rebuilt on other nodes once it has been away for %v.", config.Milliseconds(ms))
		}
		do.advice = do.advice + " If it is gone for good:"
		do.action = retire
	}
	j.bad(do, "node %d (%s) can't be reached", n.ID, n.Address)
}

// checkMetadataLeader reports a metadata quorum without a leader. Only a leader lists the voters, so the
// check assumes their usual number.
func (o *Overview) checkMetadataLeader(j *checker) {
	up := o.ids(true)
	down := o.ids(false)
	advice := "A majority of nodes is up, so they should elect one within seconds. If this persists, start the others, " +
		"and check the network and the nodes' logs."
	if o.ProxyMode() {
		advice = "Start the nodes that are down."
	} else if len(up) > 0 && len(down) >= min((len(o.nodes)+1)/2, 3) {
		command := Action{"recover", client.Quoted(cmp.Or(o.node(up[0]).dir, "DIR"))}
		if len(up) > 1 {
			command = append(command, "--keep", client.List(up[1:]))
		}
		advice = fmt.Sprintf("It has no majority without %s: start what is down, with its data. Only if that is lost for good, stop all nodes, and "+
			"see on the machine of node %d what would be lost. Then repeat this with --execute, and start the survivors: %s", client.NodesNamed(down), up[0], command)
	}
	j.bad(suggestion{advice: advice, step: ShowNodes}, "the cluster's metadata has no leader, and nothing can be created or changed")
}
