package bootstrap

import (
	"slices"
)

// Recovery is an operator's order that a node founds its Identity.Incarnation (package recovery).
type Recovery struct {
	// From is the incarnation that has lost its majority.
	From uint64 `json:"from"`
	// Keep are the other survivors.
	Keep []Founder `json:"keep,omitempty"`
}

// Following returns the identity with which a node follows the recovery of another one. ok is false
// unless that recovery keeps this directory, and replaces its incarnation.
func (id Identity) Following(other Identity) (_ Identity, ok bool) {
	r := other.Recovery
	if r == nil || other.ClusterID != id.ClusterID || r.From != id.Incarnation || !slices.Contains(r.Keep, Founder{Node: id.Node, Dir: id.Dir}) {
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
