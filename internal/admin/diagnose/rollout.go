package diagnose

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// Conclusive returns an error if the overview does not show which nodes the majorities depend on.
func (o *Overview) Conclusive() error {
	switch {
	case o.ProxyMode():
		return ErrProxyMode
	case o.Partial:
		return ErrPartial
	case o.headless:
		return errors.New("the cluster's metadata has no leader")
	case o.quorum == nil:
		return errors.New("this client may not describe the cluster")
	}
	return nil
}

// Has says whether a node belongs to the cluster, whether it is up or not.
func (o *Overview) Has(node int32) bool { return o.node(node) != nil }

// Indispensable describes the partitions, or the metadata quorum, that would lose their majority if node stopped now.
// It returns "" if there are none. The nodes in leaving count as stopped. It ignores cases in which waiting does not
// help: the majority is already lost, or it always needs the node, as with a single replica.
func (o *Overview) Indispensable(node int32, leaving ...int32) string {
	away := slices.Concat(leaving, []int32{removedNode})
	for _, n := range o.nodes {
		if !n.Up {
			away = append(away, n.ID)
		}
	}
	depends := func(voters []int32, m client.Move, behind []int32) bool {
		self := []int32{node}
		return hasMajority(voters, m, self) && hasMajority(voters, m, away) &&
			slices.Contains(voters, node) && !hasMajority(voters, m, slices.Concat(away, behind, self))
	}
	var partitions client.Named
	for i := range o.topics {
		t := &o.topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			if depends(p.Replicas, o.move(*t.Topic, p.Partition), o.missing(t, p)) {
				partitions = append(partitions, client.PartitionName(*t.Topic, p.Partition))
			}
		}
	}
	if len(partitions) > 0 {
		partitions.UsersFirst()
		return fmt.Sprintf("%s no majority without node %d: %s", partitions.Counted("partition has", "partitions have"), node, partitions)
	}
	if depends(o.quorum, client.Move{}, o.lagging) {
		return fmt.Sprintf("the cluster's metadata has no majority without node %d", node)
	}
	return ""
}

// Rollout is a change to a Kubernetes StatefulSet in which each pod's ordinal is its node id.
type Rollout struct {
	// Nodes is the number of pods afterwards. Those with higher numbers stop at once.
	Nodes int32
	// Restarts says that the other pods are replaced. Kubernetes begins with the highest number
	// whatever the state of the others, and goes on when that pod is ready.
	Restarts bool
}

// Objection is a reason against a Rollout.
type Objection struct {
	// Text has the reason and the suggested action.
	Text string
	// Passing means that the reason may be transient.
	Passing bool
}

// Against returns why a rollout must not begin, or nil. The overview must be Conclusive.
func (o *Overview) Against(r Rollout) *Objection {
	for _, n := range slices.Backward(o.nodes) {
		if objection := againstLeaving(n, r); objection != nil {
			return objection
		}
	}
	var leaving, down []int32
	var last *Node // the first one to be replaced
	highestUp := int32(-1)
	for _, n := range o.nodes {
		if n.ID > r.Nodes {
			leaving = append(leaving, n.ID)
			continue
		}
		last = n
		if n.Up {
			highestUp = n.ID
		} else {
			down = append(down, n.ID)
		}
	}
	if len(leaving) > 0 && !hasMajority(o.quorum, client.Move{}, slices.Concat(leaving, down)) {
		return &Objection{Text: fmt.Sprintf("the cluster's metadata has no majority without %s. "+
			"Start the nodes that are down, and remove one node at a time", client.NodesNamed(leaving))}
	}
	if !r.Restarts || last == nil {
		return nil
	}
	if len(down) > 0 && down[0] < highestUp {
		return secondDown(down[0], highestUp)
	}
	if why := o.Indispensable(last.ID, leaving...); why != "" && last.Up {
		return &Objection{Passing: true, Text: why + ". Change the number of nodes in a step of its own, " +
			"and wait for the replicas: chronik cluster restart-ready --wait"}
	}
	return nil
}

// AgainstBlindly is Overview.Against for a client that gets no overview, as with a wrong password. It only knows which
// of the nodes 1, 2 and so on are up. It does not object if the majority is already lost.
func (r Rollout) AgainstBlindly(up []bool) *Objection {
	var count, highest int32
	for i, isUp := range up {
		if isUp {
			count++
			highest = int32(i + 1)
		}
	}
	if !r.Restarts || count == highest || count <= highest/2 {
		return nil
	}
	return secondDown(int32(slices.Index(up, false)+1), highest)
}

func secondDown(down, next int32) *Objection {
	return &Objection{Passing: true, Text: fmt.Sprintf("node %d is down, and node %d would be stopped too. "+
		"Bring node %[1]d back first", down, next)}
}

// againstLeaving objects if a rollout deletes the pod of a node that is not drained, or restarts pods while a stopped
// node without a pod is still a member of the cluster.
func againstLeaving(n *Node, r Rollout) *Objection {
	switch {
	case n.ID <= r.Nodes:
		return nil
	case n.Replicas > 0, n.Up && !n.Draining:
		return &Objection{Text: fmt.Sprintf("node %d would be stopped for good, and is not drained. "+
			"First run this in a pod: chronik cluster drain %[1]d --wait", n.ID)}
	case !n.Up && r.Restarts:
		return &Objection{Text: fmt.Sprintf("restarted pods would wait for node %d, which is gone. "+
			"First run this in a pod: chronik cluster remove %[1]d --execute", n.ID)}
	}
	return nil
}
