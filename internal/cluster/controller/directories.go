package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"uuid"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// A node that has lost its disk registers with its old id and a new data directory:
//
//  1. The leader asks every Raft group with a replica in the old directory to confirm a majority without that replica
//     (Directories.examine). If any Raft group does not confirm, nothing is committed: the disk may only be
//     unmounted, and may have the only copy of some records. The node retries, and its pending request is called a
//     claim.
//  2. One command retires the old directory, marks its replicas as lost, and gives the new directory replicas with
//     new ids (applyReplaceDirectory).
//  3. Each Raft group replaces the old replica with the new one in an ordinary membership change. Until then the old
//     replica counts toward the quorum size, but never responds.

// claimTTL is how long a claim is remembered after its node has last asked.
const claimTTL = 30 * time.Second

// Directories tracks the nodes that have a new data directory, and wait for the cluster to retire their old one. It
// is safe for concurrent use.
type Directories struct {
	controller *Controller

	mu     sync.Mutex
	claims map[int32]claim // by node id
}

// claim is the pending request of a node to replace its data directory.
type claim struct {
	adminapi.Claim
	node    *metadata.Node // the requested registration, with the new directory
	oldDir  uuid.UUID      // the directory that was registered when the node asked
	askedAt time.Time      // when the node last asked
}

// retirementApproval is the leader's approval to retire a node's old data directory.
type retirementApproval struct {
	node *metadata.Node  // with the new directory
	img  *metadata.Image // the image whose Raft groups confirmed their majorities
}

// Claims lists the waiting nodes in order of id. Normally only the leader knows the claims. While there is no leader,
// each node knows the claims that it has received.
func (ds *Directories) Claims() (out []adminapi.Claim) {
	all := ds.current()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		out = append(out, all[id].Claim)
	}
	return out
}

// Abandon retires a node's old data directory in favor of its new one, even if some partitions have no majority
// without the old directory. Those partitions stay leaderless. The error matches ErrNodeInUse if the node has no
// claim, or is waiting for another reason. Abandon may be called on any node.
func (ds *Directories) Abandon(ctx context.Context, node int32) error {
	ask := &controllerpb.AskAbandonDirectory{Node: node}
	return ds.controller.askOne(ctx, &controllerpb.Ask{What: &controllerpb.Ask_AbandonDirectory{AbandonDirectory: ask}})
}

// current forgets the claims that have ended, and returns the others.
func (ds *Directories) current() map[int32]claim {
	img := ds.controller.machine.Image()
	now := ds.controller.cfg.Clock.Now()

	ds.mu.Lock()
	defer ds.mu.Unlock()
	maps.DeleteFunc(ds.claims, func(id int32, c claim) bool {
		retired := img.Nodes[id] == nil || img.Nodes[id].Dir != c.oldDir
		expired := now.Sub(c.askedAt) > claimTTL
		return retired || expired || ds.connected(id)
	})
	return maps.Clone(ds.claims)
}

// connected reports whether a node is connected with its registered data directory. Any connection proves that,
// because a node that waits with a new directory accepts none.
func (ds *Directories) connected(node int32) bool {
	cfg := &ds.controller.cfg
	return node == cfg.NodeID || (cfg.PeerVersion != nil && cfg.PeerVersion(node) != 0)
}

// claimant returns the node that a request registers, if it has a new directory for a known id.
func claimant(img *metadata.Image, a *controllerpb.Ask) *metadata.Node {
	n, err := nodeFromProto(a.GetRegisterNode())
	if err != nil || slices.Contains(img.Retired, n.Dir) {
		return nil
	}
	if old := img.Nodes[n.ID]; old == nil || old.Dir == n.Dir {
		return nil
	}
	return n
}

// recordClaim remembers why a node has to wait, and returns the rejection for it. needed is the number of partitions
// that may still need the old directory.
func (ds *Directories) recordClaim(img *metadata.Image, n *metadata.Node, why string, needed int) *Error {
	ds.mu.Lock()
	defer ds.mu.Unlock()

	ds.claims[n.ID] = claim{
		Claim:   adminapi.Claim{Node: n.ID, Why: why, Needed: needed},
		node:    n,
		oldDir:  img.Nodes[n.ID].Dir,
		askedAt: ds.controller.cfg.Clock.Now(),
	}
	return reject(ErrNodeInUse, "the old data directory of node %d can't be retired: %s", n.ID, why)
}

// examineAsFollower handles a claim that can't reach the leader. While there is no leader, it records the claim. It
// rejects a claim for the id of the running leader, because the leader accepts no calls that come from its own node
// id.
func (ds *Directories) examineAsFollower(ctx context.Context, a *controllerpb.Ask, leader int32) *Error {
	cfg := &ds.controller.cfg
	img := ds.controller.machine.Image()
	n := claimant(img, a)
	if n == nil || cfg.ConfirmWithout == nil {
		return nil
	}

	switch {
	case leader < 0:
		// The rejection is not sent, so that the node goes on to ask the others.
		_ = ds.recordClaim(img, n, "the cluster's metadata has no leader", 0)
	case leader == n.ID:
		if _, err := cfg.ConfirmWithout(ctx, img.Nodes[n.ID], nil); errors.Is(err, ErrNodeIdentity) {
			return rejectIDInUse(img.Nodes[n.ID], n)
		}
	}
	return nil
}

// rejectIDInUse rejects n because old, which has the same id and another data directory, is still running.
func rejectIDInUse(old, n *metadata.Node) *Error {
	return reject(ErrNodeIdentity, "node %d is running with another data directory (%s, this one is %s): "+
		"give this node an empty --data-dir and another --node-id", n.ID, old.Dir, n.Dir)
}

// examine runs on the leader before a request is queued. It returns an approval or a rejection if the
// request would retire a directory, and otherwise neither.
func (ds *Directories) examine(ctx context.Context, a *controllerpb.Ask) (*retirementApproval, *Error) {
	cfg := &ds.controller.cfg
	img := ds.controller.machine.Image()
	n := claimant(img, a)
	abandon := a.GetAbandonDirectory()
	if abandon != nil {
		n = ds.current()[abandon.Node].node
	}
	if n == nil || img.Nodes[n.ID] == nil || cfg.ConfirmWithout == nil {
		return nil, nil
	}

	old := img.Nodes[n.ID]
	b := metadata.NewBuilder(img)

	// The metadata group must always confirm. The partitions need not if an operator abandons the old directory.
	replicas := map[uint64]uint64{metadata.MetadataGroup: old.MetadataReplica}
	if abandon == nil {
		for _, p := range partitionsIn(b, old) {
			held, _ := p.Held(old.ID, old.Dir)
			replicas[p.Group] = held.ID
		}
	}

	needed, err := cfg.ConfirmWithout(ctx, old, replicas)
	switch {
	case errors.Is(err, ErrNodeIdentity):
		return nil, rejectIDInUse(old, n)
	case err != nil:
		return nil, ds.recordClaim(img, n, err.Error(), 0)
	case slices.Contains(needed, metadata.MetadataGroup):
		return nil, ds.recordClaim(img, n, "the cluster's metadata has confirmed no majority without it", 0)
	case len(needed) > 0:
		why := fmt.Sprintf("no majority without it is confirmed for %d of its partitions", len(needed))
		rejection := ds.recordClaim(img, n, why, len(needed))
		// The claim does not name the partitions, because ACLs may hide these topics from its readers.
		rejection.Msg += ": " + namePartitions(img, needed)
		return nil, rejection
	}
	return &retirementApproval{node: n, img: img}, nil
}

// namePartitions names the first few partitions with these Raft groups, for a message.
func namePartitions(img *metadata.Image, raftGroups []uint64) string {
	const maxNames = 3

	var names []string
	for _, id := range raftGroups[:min(maxNames, len(raftGroups))] {
		ref := img.Groups.At(id)
		names = append(names, fmt.Sprintf("%s-%d", ref.Topic.Name, ref.Partition.Index))
	}
	return strings.Join(names, ", ") + andMore(len(raftGroups)-len(names))
}

// partitionsIn lists the partitions with a replica in a node's directory, by Raft group.
func partitionsIn(b *metadata.Builder, n *metadata.Node) (out []*metadata.Partition) {
	b.EachTopic(func(t *metadata.Topic) {
		for _, p := range t.Partitions {
			if _, ok := p.Held(n.ID, n.Dir); ok {
				out = append(out, p)
			}
		}
	})
	slices.SortFunc(out, func(a, b *metadata.Partition) int { return cmp.Compare(a.Group, b.Group) })
	return out
}

// checkDirectoryReplacement returns nil if n, which has a new data directory, can take the place of old.
func (r *round) checkDirectoryReplacement(d *decision, old, n *metadata.Node) *Error {
	if !r.approvalHolds(d, old) {
		return reject(ErrNodeInUse,
			"the old data directory of node %d can't be retired yet: the cluster has changed while it was asked", n.ID)
	}
	return nil
}

// approvalHolds reports whether a request is still approved to retire the data directory of old. An approval holds
// only for the directory and the partitions that were examined, and only while that directory is not connected.
func (r *round) approvalHolds(d *decision, old *metadata.Node) bool {
	if d.approval == nil {
		return false
	}
	examined := d.approval.img
	if examined.Nodes[old.ID].Dir != old.Dir || r.controller.Directories.connected(old.ID) {
		return false
	}
	if d.ask.GetAbandonDirectory() != nil {
		return true // No partition was examined.
	}

	changed := func(p *metadata.Partition) bool { return p != examined.Groups.At(p.Group).Partition }
	return !slices.ContainsFunc(partitionsIn(r.builder, old), changed)
}

// replaceDirectory returns the command by which n takes the place of old.
func (r *round) replaceDirectory(old, n *metadata.Node) *controllerpb.Command {
	r.controller.log.Warn("a node has a new data directory: the old one is retired, and its replicas are rebuilt",
		"node", n.ID, "old", old.Dir, "new", n.Dir)

	op := &controllerpb.ReplaceDirectory{Node: nodeProto(n), OldDir: old.Dir[:]}
	r.bytes += proto.Size(op)
	r.cachedPlacer = nil
	return &controllerpb.Command{Op: &controllerpb.Command_ReplaceDirectory{ReplaceDirectory: op}}
}

// abandonDirectory decides a request of Directories.Abandon by registering the node with its new directory.
func (r *round) abandonDirectory(d *decision, node int32, marks itemMarks) (*controllerpb.Command, *Error) {
	if marks.alreadyDone(0) {
		return nil, nil // The request was carried out, and its answer was lost.
	}
	if d.approval == nil {
		return nil, reject(ErrNodeInUse,
			"node %d does not wait with a new data directory: start it with an empty one first", node)
	}

	marks.markDone(0)
	return r.registerNode(d, nodeProto(d.approval.node))
}

func applyReplaceDirectory(b *metadata.Builder, op *controllerpb.ReplaceDirectory) (rejection, corruption error) {
	n, err := nodeFromProto(op.Node)
	if err != nil {
		return nil, err
	}
	old := b.Node(n.ID)
	if old == nil || string(old.Dir[:]) != string(op.OldDir) || n.MetadataReplica != b.NextReplica() {
		return fmt.Errorf("%w: node %d is another or none, or replica id %d is not the next",
			errStale, n.ID, n.MetadataReplica), nil
	}

	b.Retire(old.Dir)
	b.TakeReplica()
	b.PutNode(n)

	change := &controllerpb.ChangeReplicas{FirstGroup: b.NextGroup(), FirstReplica: b.NextReplica()}
	for _, p := range partitionsIn(b, old) {
		lost, _ := p.Held(old.ID, old.Dir)
		change.Partitions = append(change.Partitions, replacement(p, lost.ID))
	}
	return applyChangeReplicas(b, change)
}
