package bootstrap

import (
	"slices"
)

// Recovery is an operator's request that this node recover the cluster, as the new incarnation in
// Identity.Incarnation. Package recovery carries it out.
type Recovery struct {
	// From is the incarnation that has lost its majority.
	From uint64 `json:"from"`
	// Keep lists the other surviving nodes, which remain members of the recovered cluster.
	Keep []Founder `json:"keep,omitempty"`
}

// Following returns the identity that this node gets by joining the recovery which the node other has started. ok is
// false unless that recovery keeps this data directory, replaces this node's incarnation, and is not a known drill.
func (id Identity) Following(other Identity) (_ Identity, ok bool) {
	r := other.Recovery
	if r == nil || other.ClusterID != id.ClusterID {
		return id, false
	}

	replacesOurs := r.From == id.Incarnation
	keepsThisNode := slices.Contains(r.Keep, Founder{Node: id.Node, Dir: id.Dir})
	isDrill := slices.Contains(id.Drills, other.Incarnation)
	if !replacesOurs || !keepsThisNode || isDrill {
		return id, false
	}

	id.Incarnation = other.Incarnation
	id.Recovery = nil
	return id, true
}

// Accept joins the recovery that the node other has started, if Identity.Following allows it, and saves the new
// identity durably.
func (f *Formation) Accept(other Identity) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next, ok := f.id.Following(other)
	if !ok {
		return nil
	}

	if err := next.Save(f.opts.FS, f.opts.Dir); err != nil {
		return err
	}
	f.id = next
	f.opts.Logger.Warn("another node recovers the cluster, and this node follows it", "node", other.Node)
	return nil
}

// maxDrills bounds Identity.Drills.
const maxDrills = 16

// RejectDrill durably adds the recovery of another node to Identity.Drills. The node must remember it, because the
// drill repeats its invitation, and looks like a real recovery whenever the member whose disk was copied is down.
func (f *Formation) RejectDrill(other Identity) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	drills := append(slices.Clone(f.id.Drills), other.Incarnation)
	f.id.Drills = drills[max(len(drills)-maxDrills, 0):]
	f.opts.Logger.Warn("a copy of a running member's data directory is being recovered, and this node does not follow it",
		"node", other.Node)
	return f.id.Save(f.opts.FS, f.opts.Dir)
}
