package bootstrap

import (
	"slices"
)

// Recovery is an operator's request that this node bootstrap its Identity.Incarnation (package recovery).
type Recovery struct {
	// From is the incarnation that has lost its majority.
	From uint64 `json:"from"`
	// Keep are the other survivors.
	Keep []Founder `json:"keep,omitempty"`
}

// Following returns the identity with which a node follows the recovery of another one. ok is false
// unless that recovery keeps this directory, replaces its incarnation, and is no drill.
func (id Identity) Following(other Identity) (_ Identity, ok bool) {
	r := other.Recovery
	if r == nil || other.ClusterID != id.ClusterID || r.From != id.Incarnation || !slices.Contains(r.Keep, Founder{Node: id.Node, Dir: id.Dir}) {
		return id, false
	}
	if slices.Contains(id.Drills, other.Incarnation) {
		return id, false
	}
	id.Incarnation, id.Recovery = other.Incarnation, nil
	return id, true
}

// Accept durably changes the node's identity as Identity.Following says.
func (f *Formation) Accept(other Identity) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next, ok := f.id.Following(other)
	if !ok {
		return nil
	}
	if err := next.Save(f.o.FS, f.o.Dir); err != nil {
		return err
	}
	f.id = next
	f.o.Logger.Warn("another node recovers the cluster, and this node follows it", "node", other.Node)
	return nil
}

// maxDrills bounds Identity.Drills.
const maxDrills = 16

// RejectDrill durably adds the recovery of another node to Identity.Drills. The drill repeats its
// invitation, and looks like a real recovery whenever the original is down.
func (f *Formation) RejectDrill(other Identity) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	drills := append(slices.Clone(f.id.Drills), other.Incarnation)
	f.id.Drills = drills[max(len(drills)-maxDrills, 0):]
	f.o.Logger.Warn("a copy of a running member's data directory is being recovered, and this node does not follow it", "node", other.Node)
	return f.id.Save(f.o.FS, f.o.Dir)
}
