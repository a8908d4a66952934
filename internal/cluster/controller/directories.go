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

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/transport"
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

// claimLife is how long a claim is remembered after its node has last asked.
const claimLife = 30 * time.Second

// Directories tracks the nodes that have a new data directory, and wait for the cluster to retire their old one. It
// is safe for concurrent use.
type Directories struct {
	c *Controller

	mu     sync.Mutex
	claims map[int32]claim // by node id
}

type claim struct {
	adminapi.Claim
	node *metadata.Node // the requested registration, with the new directory
	old  uuid.UUID
	at   time.Time
}

// clearance is the leader's approval to retire a node's old data directory.
type clearance struct {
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
	return ds.c.askOne(ctx, &controllerpb.Ask{What: &controllerpb.Ask_AbandonDirectory{AbandonDirectory: ask}})
}

// current forgets the claims that have ended, and returns the others.
func (ds *Directories) current() map[int32]claim {
	img, now := ds.c.machine.Image(), ds.c.cfg.Clock.Now()
	ds.mu.Lock()
	defer ds.mu.Unlock()
	maps.DeleteFunc(ds.claims, func(id int32, x claim) bool {
		return img.Nodes[id] == nil || img.Nodes[id].Dir != x.old || now.Sub(x.at) > claimLife || ds.connected(id)
	})
	return maps.Clone(ds.claims)
}

// connected reports whether a node is connected with its registered data directory. Any connection proves that,
// because a node that waits with a new directory accepts none.
func (ds *Directories) connected(node int32) bool {
	cfg := &ds.c.cfg
	return node == cfg.NodeID || cfg.PeerVersion != nil && cfg.PeerVersion(node) != 0
}

// claimant returns the node that a request registers, if it has a new directory for a known id.
func claimant(img *metadata.Image, a *controllerpb.Ask) *metadata.Node {
	n, err := nodeFromProto(a.GetRegisterNode())
	if err != nil || n.Version < transport.NewDirectoryVersion || slices.Contains(img.Retired, n.Dir) {
		return nil
	}
	if old := img.Nodes[n.ID]; old == nil || old.Dir == n.Dir {
		return nil
	}
	return n
}

// wait remembers why a node has to wait, and returns the refusal for it.
func (ds *Directories) wait(img *metadata.Image, n *metadata.Node, why string, needed int) *Error {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.claims[n.ID] = claim{adminapi.Claim{Node: n.ID, Why: why, Needed: needed}, n, img.Nodes[n.ID].Dir, ds.c.cfg.Clock.Now()}
	return refuse(ErrNodeInUse, "the old data directory of node %d can't be retired: %s", n.ID, why)
}

// examineAsFollower handles a claim that can't reach the leader. While there is no leader, it records the claim. It
// rejects a claim for the id of the running leader, because the leader accepts no calls that come from its own node
// id.
func (ds *Directories) examineAsFollower(ctx context.Context, a *controllerpb.Ask, leader int32) *Error {
	cfg, img := &ds.c.cfg, ds.c.machine.Image()
	switch n := claimant(img, a); {
	case n == nil || cfg.ConfirmWithout == nil:
	case leader < 0:
		_ = ds.wait(img, n, "the cluster's metadata has no leader", 0) // the node asks the others
	case leader == n.ID:
		if _, err := cfg.ConfirmWithout(ctx, img.Nodes[n.ID], nil); errors.Is(err, ErrNodeIdentity) {
			return stillRuns(img.Nodes[n.ID], n)
		}
	}
	return nil
}

func stillRuns(old, n *metadata.Node) *Error {
	return refuse(ErrNodeIdentity, "node %d is running with another data directory (%s, this one is %s): "+
		"give this node an empty --data-dir and another --node-id", n.ID, old.Dir, n.Dir)
}

// examine runs on the leader before a request is queued. It returns a clearance or a refusal if the
// request would retire a directory, and otherwise neither.
func (ds *Directories) examine(ctx context.Context, a *controllerpb.Ask) (*clearance, *Error) {
	cfg, img := &ds.c.cfg, ds.c.machine.Image()
	n, abandon := claimant(img, a), a.GetAbandonDirectory()
	if abandon != nil {
		n = ds.current()[abandon.Node].node
	}
	if n == nil || img.Nodes[n.ID] == nil || cfg.ConfirmWithout == nil {
		return nil, nil
	}
	old, b := img.Nodes[n.ID], metadata.NewBuilder(img)
	if err := ds.refuseOlder(b, n); err != nil {
		return nil, ds.wait(img, n, err.Msg, 0)
	}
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
		return nil, stillRuns(old, n)
	case err != nil:
		return nil, ds.wait(img, n, err.Error(), 0)
	case slices.Contains(needed, metadata.MetadataGroup):
		return nil, ds.wait(img, n, "the cluster's metadata has confirmed no majority without it", 0)
	case len(needed) > 0:
		refusal := ds.wait(img, n, fmt.Sprintf("no majority without it is confirmed for %d of its partitions", len(needed)), len(needed))
		refusal.Msg += ": " + namePartitions(img, needed) // not in the claim: ACLs may hide these topics from its readers
		return nil, refusal
	}
	return &clearance{n, img}, nil
}

// refuseOlder returns an error unless all other nodes support replacing a directory, like the check in
// RequireVersion. For a node with a claim, the version in the claim counts instead of the registered version.
func (ds *Directories) refuseOlder(b *metadata.Builder, n *metadata.Node) *Error {
	if b.MinVersion() >= transport.NewDirectoryVersion {
		return nil
	}
	waiting := ds.current()
	var others []*metadata.Node
	b.EachNode(func(m *metadata.Node) {
		if m.ID != n.ID {
			others = append(others, cmp.Or(waiting[m.ID].node, m))
		}
	})
	return ds.c.cfg.refuseBelow(transport.NewDirectoryVersion, others)
}

func namePartitions(img *metadata.Image, raftGroups []uint64) string {
	var names []string
	for _, id := range raftGroups[:min(3, len(raftGroups))] {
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

// mayReplace returns why n can't take the place of old, nil if it can. The clearance of a request
// holds only for the directory and the partitions that were examined.
func mayReplace(r *round, d *decision, old, n *metadata.Node) *Error {
	if n.Version < transport.NewDirectoryVersion {
		refusal, _ := sameIdentity(old, n).(*Error)
		return refusal
	}
	ds, cl := &r.c.Directories, d.cleared
	changed := func(p *metadata.Partition) bool { return p != cl.img.Groups.At(p.Group).Partition }
	if cl == nil || cl.img.Nodes[n.ID].Dir != old.Dir || ds.connected(n.ID) ||
		d.ask.GetAbandonDirectory() == nil && slices.ContainsFunc(partitionsIn(r.b, old), changed) {
		return refuse(ErrNodeInUse, "the old data directory of node %d can't be retired yet: the cluster has changed while it was asked", n.ID)
	}
	return ds.refuseOlder(r.b, n)
}

// replaceDirectory returns the command by which n takes the place of old.
func replaceDirectory(r *round, old, n *metadata.Node) *controllerpb.Command {
	r.c.log.Warn("a node has a new data directory: the old one is retired, and its replicas are rebuilt", "node", n.ID, "old", old.Dir, "new", n.Dir)
	op := &controllerpb.ReplaceDirectory{Node: nodeProto(n), OldDir: old.Dir[:]}
	r.bytes += proto.Size(op)
	r.places = nil
	return &controllerpb.Command{Op: &controllerpb.Command_ReplaceDirectory{ReplaceDirectory: op}}
}

// abandonDirectory decides a request of Directories.Abandon by registering the node with its new directory.
func abandonDirectory(r *round, d *decision, node int32, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	d.next, d.ans.Items[0] = 1, &controllerpb.Item{}
	if mark.Has(0) {
		return nil // the request was carried out, and its answer was lost
	}
	if d.cleared == nil {
		d.ans.Items[0].Error = refuse(ErrNodeInUse, "node %d does not wait with a new data directory: start it with an empty one first", node).proto()
		return nil
	}
	done[0] = 1
	return r.registerNode(d, nodeProto(d.cleared.node))
}

func applyReplaceDirectory(b *metadata.Builder, op *controllerpb.ReplaceDirectory) (refusal, damage error) {
	n, err := nodeFromProto(op.Node)
	if err != nil {
		return nil, err
	}
	old := b.Node(n.ID)
	if old == nil || string(old.Dir[:]) != string(op.OldDir) || n.MetadataReplica != b.NextReplica() {
		return fmt.Errorf("%w: node %d is another or none, or replica id %d is not the next", errStale, n.ID, n.MetadataReplica), nil
	}
	b.RequireVersion(transport.NewDirectoryVersion)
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
