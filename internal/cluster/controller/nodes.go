package controller

import (
	"fmt"
	"math"
	"net"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// registerNode decides the registration of a node. The node is new, or known with the same data directory, or it
// replaces its old directory. The answer gets the cluster's id and members, even if nothing changes.
func (r *round) registerNode(d *decision, asked *controllerpb.Node) (*controllerpb.Command, *Error) {
	n, err := nodeFromProto(asked)
	if err != nil {
		return nil, reject(ErrInvalidRequest, "%v", err)
	}
	if err := r.checkRegistration(n); err != nil {
		return nil, err
	}

	old := r.builder.Node(n.ID)
	replacesDir := old != nil && old.Dir != n.Dir
	switch {
	case replacesDir:
		if err := r.checkDirectoryReplacement(d, old, n); err != nil {
			return nil, err
		}
		n.MetadataReplica = r.builder.NextReplica()
		n.Voter = old.Voter // The new replica votes once it has caught up.
	case old != nil:
		n.MetadataReplica = old.MetadataReplica
		n.Voter = old.Voter
	default:
		if err := r.checkJoin(n.ID); err != nil {
			return nil, err
		}
		n.MetadataReplica = r.builder.NextReplica()
		n.Voter = false
	}

	members := r.nodesByID()
	members[n.ID] = n
	d.answer.Node = nodeProto(n)
	d.answer.ClusterId = r.builder.ClusterID()
	d.answer.Members = nodesProto(members)

	if replacesDir {
		return r.replaceDirectory(old, n), nil
	}
	if old != nil && old.Equal(n) {
		return nil, nil
	}

	op := &controllerpb.RegisterNode{Node: d.answer.Node}
	cmd := &controllerpb.Command{Op: &controllerpb.Command_RegisterNode{RegisterNode: op}}
	r.bytes += proto.Size(cmd)
	r.cachedPlacer = nil // It has the old node list.
	return cmd, nil
}

// nodesByID returns the registered nodes, in a map that the caller may change.
func (r *round) nodesByID() map[int32]*metadata.Node {
	nodes := map[int32]*metadata.Node{}
	r.builder.EachNode(func(n *metadata.Node) { nodes[n.ID] = n })
	return nodes
}

// checkRegistration makes the checks that apply to both new and known nodes.
func (r *round) checkRegistration(n *metadata.Node) *Error {
	if err := checkAddresses(n); err != nil {
		return err
	}
	// The node may have connected before MinVersion was raised.
	if n.Version < r.builder.MinVersion() {
		return reject(ErrOlderNode,
			"the cluster uses features that the release of node %d does not know: upgrade it", n.ID)
	}
	return checkNotRetired(r.builder, n)
}

// checkJoin rejects a new node if the cluster has reached the largest supported size.
func (r *round) checkJoin(id int32) *Error {
	if nodes := len(r.nodesByID()); nodes >= config.MaxNodes {
		return reject(ErrPolicy, "node %d can't join: the cluster has %d nodes, and supports at most %d. "+
			"Remove a node first (chronik cluster drain, then chronik cluster remove), or use larger nodes",
			id, nodes, config.MaxNodes)
	}
	return nil
}

// MaxEndpoints is how many listeners a node may have.
const MaxEndpoints = 16

// checkAddresses validates the listeners, the addresses and the rack of a node.
func checkAddresses(n *metadata.Node) *Error {
	const (
		maxListenerName = 100
		maxRaftAddr     = 300
		maxRack         = 255
	)

	seen := map[string]bool{}
	for _, e := range n.Endpoints {
		validName := e.Listener != "" && len(e.Listener) <= maxListenerName && !seen[e.Listener]
		if !validName || !validHost(e.Host) || !validPort(e.Port) {
			return reject(ErrInvalidRequest,
				"node %d: clients can't connect to listener %q at %s, or its name is there twice",
				n.ID, e.Listener, net.JoinHostPort(e.Host, fmt.Sprint(e.Port)))
		}
		seen[e.Listener] = true
	}

	switch {
	case len(n.Endpoints) > MaxEndpoints:
		return reject(ErrInvalidRequest, "node %d has %d listeners, at most %d are allowed",
			n.ID, len(n.Endpoints), MaxEndpoints)
	case !validHost(n.KafkaHost):
		return reject(ErrInvalidRequest, "node %d: %q is not a valid advertised host", n.ID, n.KafkaHost)
	case !validPort(n.KafkaPort):
		return reject(ErrInvalidRequest, "node %d: %d is not a valid advertised port", n.ID, n.KafkaPort)
	case len(n.RaftAddr) > maxRaftAddr || len(n.Rack) > maxRack:
		return reject(ErrInvalidRequest, "node %d: address or rack too long", n.ID)
	}
	return nil
}

func validHost(host string) bool {
	const maxDNSName = 253
	return host != "" && len(host) <= maxDNSName
}

func validPort(port int32) bool { return port >= 1 && port <= math.MaxUint16 }

func applyRegisterNode(b *metadata.Builder, op *controllerpb.RegisterNode) (rejection, corruption error) {
	n, err := nodeFromProto(op.Node)
	if err != nil {
		return nil, err
	}

	if old := b.Node(n.ID); old != nil {
		if err := checkSameDirectory(old, n); err != nil {
			return err, nil
		}
		n.MetadataReplica = old.MetadataReplica
		n.Voter = old.Voter
		b.PutNode(n)
		return nil, nil
	}

	if err := checkNotRetired(b, n); err != nil {
		return err, nil
	}
	if n.MetadataReplica != b.NextReplica() {
		return fmt.Errorf("%w: replica id %d, the next is %d", errStale, n.MetadataReplica, b.NextReplica()), nil
	}

	// A node that joins is a learner. The nodes that bootstrapped the cluster vote.
	n.Voter = false
	b.TakeReplica()
	b.PutNode(n)
	return nil, nil
}

// checkSameDirectory rejects a node id that comes with another data directory than before (rule 6 of
// docs/internals/raft.md).
func checkSameDirectory(old, n *metadata.Node) *Error {
	if old.Dir == n.Dir {
		return nil
	}
	return reject(ErrNodeIdentity, "node id %d belongs to data directory %s, this one is %s: "+
		"if the disk was emptied or replaced, start the node with a new, unused --node-id; "+
		"if not, start it with its own --data-dir",
		n.ID, old.Dir, n.Dir)
}

// checkNotRetired rejects a data directory that was replaced, or whose node was removed, because the
// votes and records in its log are outdated.
func checkNotRetired(b *metadata.Builder, n *metadata.Node) *Error {
	if !b.Retired(n.Dir) {
		return nil
	}
	return reject(ErrNodeIdentity, "data directory %s is that of a node that was removed from the cluster, "+
		"or has run with another directory since: "+
		"to come back, start the node with an empty --data-dir. If records were given up with this one, keep it: "+
		"chronik log dump --committed reads them", n.Dir)
}

// removeNode removes a node from the cluster. The node must have stopped, and hold no partitions.
func (r *round) removeNode(id int32, marks itemMarks) (*controllerpb.Command, *Error) {
	if marks.alreadyDone(0) {
		return nil, nil // The request was carried out, and its answer was lost.
	}
	n := r.builder.Node(id)
	if n == nil {
		return nil, reject(ErrUnknownNode, "node %d is not registered", id)
	}

	// Without Config.Live, the placer takes every node to be reachable.
	reachable := r.placer().isLive(id) && r.cfg.Live != nil
	if reachable || id == r.cfg.NodeID {
		return nil, reject(ErrNodeInUse, "node %d is running: stop it first", id)
	}
	if err := checkNodeEmpty(r.builder, id); err != nil {
		return nil, err
	}
	if r.needsVote(r.members.Voters, n) || r.needsVote(r.members.Outgoing, n) {
		return nil, reject(ErrNodeInUse, "node %d can't be removed: the cluster's metadata has no majority without "+
			"its vote yet: start it and the other nodes first", id)
	}

	op := &controllerpb.RemoveNode{Node: id, Dir: n.Dir[:], Successor: noNode}
	if n.Voter {
		if err := r.checkVoterRemoval(id); err != nil {
			return nil, err
		}
		op.Successor = r.successor(id)
	}

	cmd := &controllerpb.Command{Op: &controllerpb.Command_RemoveNode{RemoveNode: op}}
	marks.markDone(0)
	r.bytes += proto.Size(cmd)
	r.cachedPlacer = nil
	return cmd, nil
}

// checkVoterRemoval rejects the removal of a metadata voter unless the other reachable voters in the image are a
// majority.
func (r *round) checkVoterRemoval(id int32) *Error {
	var voters, reachable int
	r.builder.EachNode(func(m *metadata.Node) {
		if !m.Voter {
			return
		}
		voters++
		if m.ID != id && r.placer().isLive(m.ID) {
			reachable++
		}
	})

	if voters == 1 {
		// The image names this node as the only voter. The Raft group is about to promote it, perhaps by an entry
		// that is already in the log, and would then need the removed node forever.
		return reject(ErrNodeInUse, "node %d is the only one that votes on the cluster's metadata: drain it first, "+
			"so that its vote goes to a node that is not drained", id)
	}
	if reachable < majority(voters) {
		// The node may be about to return. Then its vote would commit its own removal, and the
		// remaining nodes would have no majority.
		return reject(ErrNodeInUse, "node %d can't be removed: without it only %d of the %d nodes that vote on the "+
			"cluster's metadata can be reached, and that is no majority: start the others first", id, reachable, voters)
	}
	return nil
}

// needsVote reports whether n is among these voters of the metadata's Raft group, and the others that can be reached
// are no majority. The Raft group's actual voters lag behind the voters in the image, so a node may still be needed
// long after the image has given its vote away.
func (r *round) needsVote(voters []uint64, n *metadata.Node) bool {
	if !slices.Contains(voters, n.MetadataReplica) {
		return false
	}

	reachable := 0
	r.builder.EachNode(func(m *metadata.Node) {
		if m.ID != n.ID && r.placer().isLive(m.ID) && slices.Contains(voters, m.MetadataReplica) {
			reachable++
		}
	})
	return reachable < majority(len(voters))
}

// successor chooses the node that gets the metadata vote of a removed node: the non-voter with the lowest id, or noNode
// if there is none. Reachable nodes are preferred. If there are none, an unreachable node is chosen, because otherwise
// the number of voters would shrink permanently: the metadata group waits for that node unless the other voters are
// more than a majority.
func (r *round) successor(removed int32) int32 {
	var live, down []int32
	r.builder.EachNode(func(m *metadata.Node) {
		if m.Voter || m.ID == removed {
			return
		}
		if r.placer().isLive(m.ID) {
			live = append(live, m.ID)
		} else {
			down = append(down, m.ID)
		}
	})

	switch {
	case len(live) > 0:
		return slices.Min(live)
	case len(down) > 0:
		return slices.Min(down)
	}
	return noNode
}

// checkNodeEmpty returns an error that names the partitions on a node, or nil if there are none.
func checkNodeEmpty(b *metadata.Builder, node int32) *Error {
	const maxNames = 5

	onNode := func(r metadata.Replica) bool { return r.Node == node }
	var names []string
	b.EachTopic(func(t *metadata.Topic) {
		for _, p := range t.Partitions {
			if slices.ContainsFunc(p.All(), onNode) {
				names = append(names, fmt.Sprintf("%s-%d", t.Name, p.Index))
			}
		}
	})
	if len(names) == 0 {
		return nil
	}

	slices.Sort(names)
	more := ""
	if len(names) > maxNames {
		more = fmt.Sprintf(" and %d more", len(names)-maxNames)
		names = names[:maxNames]
	}
	return reject(ErrNodeInUse, "node %d holds replicas of %v%s: move them to other nodes first (chronik reassign)",
		node, names, more)
}

func applyRemoveNode(b *metadata.Builder, op *controllerpb.RemoveNode) (rejection, corruption error) {
	n := b.Node(op.Node)
	if n == nil || string(n.Dir[:]) != string(op.Dir) {
		return fmt.Errorf("%w: node %d is another or none", errStale, op.Node), nil
	}
	if err := checkNodeEmpty(b, op.Node); err != nil {
		return err, nil
	}

	if op.Successor >= 0 {
		next := b.Node(op.Successor)
		if next == nil || op.Successor == op.Node {
			return fmt.Errorf("%w: node %d can't take its vote", errStale, op.Successor), nil
		}
		voter := *next
		voter.Voter = true
		b.PutNode(&voter)
	}
	b.RemoveNode(n)
	return nil, nil
}
