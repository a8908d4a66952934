package bootstrap

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// The nodes that a recovery has excluded may boot again, and have a majority among themselves. So a node asks the
// members that it is not connected to for their Lineage, and is fenced if one of them has recovered the cluster
// without it.
//
// A recovery drill on a copy of a member's disk has that member's identity and certificate. Two rules keep the drill
// from fencing production. Only responses from the members' own addresses count, never a request. And a recovery does
// not count while one of its members still runs in the old incarnation.

// ErrFenced is matched by the error of a node that a recovery has excluded.
var ErrFenced = errors.New("the cluster was recovered without this node")

// Fence records the recovery that has excluded a node.
type Fence struct {
	// Witness is the member that has reported the recovery.
	Witness     int32  `json:"witness"`
	Incarnation uint64 `json:"incarnation"`
}

// Lineage says which incarnations a cluster has replaced, and who its members are. It is zero for a
// cluster that was never recovered, and while a recovery can still be cancelled.
type Lineage struct {
	From    []uint64  `json:"from,omitempty"`
	Members []Founder `json:"members,omitempty"`
}

// LineageOf returns the lineage of a node with an identity and metadata.
func LineageOf(id Identity, img *metadata.Image) Lineage {
	if id.Incarnation == 0 || id.Incarnation != img.Incarnation {
		return Lineage{}
	}
	var members []Founder
	for _, n := range img.Nodes {
		members = append(members, Founder{Node: n.ID, Dir: n.Dir})
	}
	return Lineage{From: img.RecoveredFrom(), Members: sorted(members)}
}

// Excludes reports whether a node that runs in the given incarnation was left out of a recovery: the cluster has
// replaced that incarnation, and the node is not among its members.
func (l Lineage) Excludes(node Founder, incarnation uint64) bool {
	return slices.Contains(l.From, incarnation) && !slices.Contains(l.Members, node)
}

// Sighting is what a node has observed about another member of its cluster: that member's incarnation and lineage.
type Sighting struct {
	Member      Founder
	Incarnation uint64
	Lineage     Lineage
}

// RunsIn reports whether a member was seen running in an incarnation.
func RunsIn(seen []Sighting, member Founder, incarnation uint64) bool {
	return slices.ContainsFunc(seen, func(s Sighting) bool { return s.Member == member && s.Incarnation == incarnation })
}

// DecideFence returns a Fence if the sightings show that a real recovery has excluded the node id. It returns nil if
// the node may keep running.
func DecideFence(id Identity, seen []Sighting) *Fence {
	self := Founder{Node: id.Node, Dir: id.Dir}
	stillHere := func(member Founder) bool { return RunsIn(seen, member, id.Incarnation) }
	for _, s := range seen {
		if s.Lineage.Excludes(self, id.Incarnation) && !slices.ContainsFunc(s.Lineage.Members, stillHere) {
			return &Fence{Witness: s.Member.Node, Incarnation: s.Incarnation}
		}
	}
	return nil
}

// CheckFence returns an error that matches ErrFenced if the node with the data directory dir is fenced.
func (id Identity) CheckFence(dir string) error {
	if id.Fence == nil {
		return nil
	}
	return fmt.Errorf("%w: node %d belongs to its new incarnation %x, so this node is fenced to prevent a split brain. "+
		"Its data are untouched. To join the recovered cluster, start it with an empty --data-dir. "+
		"To return to the old cluster instead, stop the recovered nodes for good, and run: chronik recover %s --unfence",
		ErrFenced, id.Fence.Witness, id.Fence.Incarnation, dir)
}

// Fence durably fences the node, and returns the error with which it must stop.
func (f *Formation) Fence(fence *Fence) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.id.Fence = fence
	return errors.Join(f.id.CheckFence(f.opts.Dir), f.id.Save(f.opts.FS, f.opts.Dir))
}
