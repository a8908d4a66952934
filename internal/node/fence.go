package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// This file fences (stops) a node that was left out of a disaster recovery. Each recovery gives the cluster
// a new incarnation, which is a random number. The node probes its peers for their lineage: the
// incarnations that they have replaced, and their current members. bootstrap.DecideFence has the rules.

const (
	// probeInterval is the pause between two probes of the members that are not connected.
	probeInterval = time.Second
	// probeTimeout bounds a probe, and so the delay that an unreachable member adds to a start.
	probeTimeout = 2 * time.Second
	// probeMarker follows the incarnation in the payload of a Hello that asks for a bootstrap.Lineage.
	probeMarker = "?"
)

// watchRecoveries calls checkFence periodically until the node stops. It also handles invitations, with
// which the node that started a recovery (the founder) asks this one to join it.
func (p *peers) watchRecoveries(c *Core) {
	n := p.node
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		select {
		case <-n.ctx.Done():
			return
		case founder := <-p.invitations:
			p.considerInvitation(c, founder)
		case <-tick.C:
			if err := p.checkFence(c.metadata.Image()); err != nil {
				n.fail(err)
				return
			}
		}
	}
}

// checkFence probes the members, and fences the node if they have recovered the cluster without it.
// The node must stop if it returns an error.
func (p *peers) checkFence(img *metadata.Image) error {
	return p.checkFenceAs(p.node.formation.Identity(), img)
}

// checkFenceBeforeRecovery is checkFence for the incarnation that this node is about to replace.
func (p *peers) checkFenceBeforeRecovery(img *metadata.Image) error {
	id := p.node.formation.Identity()
	id.Incarnation = id.Recovery.From
	return p.checkFenceAs(id, img)
}

func (p *peers) checkFenceAs(id bootstrap.Identity, img *metadata.Image) error {
	var seen []bootstrap.Sighting
	var absent []*metadata.Node
	for _, m := range img.Nodes {
		switch {
		case m.ID == id.Node:
		case p.node.client.Connected(m.ID):
			seen = append(seen, bootstrap.Sighting{Member: bootstrap.Founder{Node: m.ID, Dir: m.Dir}, Incarnation: id.Incarnation})
		default:
			absent = append(absent, m)
		}
	}
	seen = append(seen, p.probeAll(id, absent...)...)
	if fence := bootstrap.DecideFence(id, seen); fence != nil {
		return p.node.formation.Fence(fence)
	}
	return nil
}

// recheckFence runs checkFence again if img has other members or addresses than checked, the image that was checked
// before. A starting node knows only the members in its last checkpoint, and learns the rest when it registers.
func (p *peers) recheckFence(checked, img *metadata.Image) error {
	sameAddrs := func(a, b *metadata.Node) bool { return slices.Equal(p.addrsOf(a), p.addrsOf(b)) }
	if maps.EqualFunc(checked.Nodes, img.Nodes, sameAddrs) {
		return nil
	}
	return p.checkFence(img)
}

// addrsOf returns a member's address in --peers, and the registered one if that differs.
func (p *peers) addrsOf(m *metadata.Node) []string {
	addrs := slices.Compact([]string{p.configured[m.ID], m.RaftAddr})
	return slices.DeleteFunc(addrs, func(addr string) bool { return addr == "" })
}

// probeAll probes some members at all their addresses at the same time, and returns the responses.
func (p *peers) probeAll(id bootstrap.Identity, members ...*metadata.Node) (seen []bootstrap.Sighting) {
	ctx, cancel := context.WithTimeout(p.node.ctx, probeTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range members {
		for _, addr := range p.addrsOf(m) {
			wg.Go(func() {
				if s, ok := p.probe(ctx, id, m.ID, addr); ok {
					mu.Lock()
					defer mu.Unlock()
					seen = append(seen, s)
				}
			})
		}
	}
	wg.Wait()
	return seen
}

// probe asks a member for its lineage. ok is false unless that node of this cluster responds.
func (p *peers) probe(ctx context.Context, id bootstrap.Identity, node int32, addr string) (_ bootstrap.Sighting, ok bool) {
	payload := append(binary.AppendUvarint(nil, id.Incarnation), probeMarker...)
	info, err := p.node.client.HelloWith(ctx, addr, payload)
	incarnation, n := binary.Uvarint(info.Payload)
	if err != nil || n <= 0 || info.NodeID != node || info.ClusterID != id.ClusterID {
		return bootstrap.Sighting{}, false
	}
	s := bootstrap.Sighting{Member: bootstrap.Founder{Node: node, Dir: info.Dir}, Incarnation: incarnation}
	if json.Unmarshal(info.Payload[n:], &s.Lineage) != nil {
		s.Lineage = bootstrap.Lineage{} // The peer is starting.
	}
	return s, true
}

// parseProbe reports whether a Hello is a probe, and returns its sender's incarnation.
func parseProbe(from transport.PeerInfo) (incarnation uint64, ok bool) {
	incarnation, n := binary.Uvarint(from.Payload)
	return incarnation, n > 0 && string(from.Payload[n:]) == probeMarker
}

// respondToProbe returns this node's lineage as JSON. It logs a warning if a recovery has excluded the sender.
func (p *peers) respondToProbe(from transport.PeerInfo, incarnation uint64) []byte {
	c := p.node.core.Load()
	id := p.node.formation.Identity()
	if c == nil || from.ClusterID != id.ClusterID {
		return nil
	}
	lineage := bootstrap.LineageOf(id, c.metadata.Image())
	sender := bootstrap.Founder{Node: from.NodeID, Dir: from.Dir}
	if lineage.Excludes(sender, incarnation) && p.excluded.add(sender) {
		p.node.log.Warn("a node that the recovery has excluded runs with its old data directory, and is told to stop: "+
			"start it with an empty --data-dir", "peer", from.NodeID)
	}
	b, _ := json.Marshal(lineage) // it can't fail
	return b
}

// excludedPeers has the excluded nodes that were logged, up to maxCallers. It is safe for concurrent use.
type excludedPeers struct {
	mu     sync.Mutex
	logged []bootstrap.Founder
}

// add remembers a node, and reports whether the caller should log it. It returns false if the node is already listed,
// or the list is full.
func (e *excludedPeers) add(node bootstrap.Founder) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.logged) == maxCallers || slices.Contains(e.logged, node) {
		return false
	}
	e.logged = append(e.logged, node)
	return true
}
