package balancer

import (
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// reason says why a node should lead no Raft group while another node can.
type reason uint8

const (
	diskFull reason = 1 << iota
	drained
	wrongClock
	avoided
	migrating
	expiredCertificate
)

// reasons is the set of reasons that currently make this node ineligible to lead.
type reasons struct {
	mu  sync.Mutex
	all reason
}

// setIneligible records whether a reason applies, and returns whether that has changed.
func (b *Balancer) setIneligible(why reason, applies bool) (changed bool) {
	u := &b.ineligible
	u.mu.Lock()
	defer u.mu.Unlock()
	if (u.all&why != 0) == applies {
		return false
	}
	u.all ^= why
	b.RaftGroups.SetIneligible(u.all != 0)
	return true
}

// DiskFull makes this node ineligible to lead while its disk is full.
func (b *Balancer) DiskFull(full bool) { b.setIneligible(diskFull, full) }

// Migrating makes this node ineligible to lead while it migrates old data, because it serves no clients until then.
func (b *Balancer) Migrating(active bool) { b.setIneligible(migrating, active) }

// ImageChanged makes this node ineligible to lead while the metadata say that it is drained, or that it lacks a
// listener of the other nodes.
func (b *Balancer) ImageChanged() {
	b.setIneligible(drained, controller.Drains(b.Image().BrokerConfigs[b.Node]))
	gaps := metadata.ListenerGaps(b.Image().Nodes)
	applies := slices.Contains(metadata.Avoided(gaps), b.Node)
	switch {
	case !b.setIneligible(avoided, applies):
	case applies:
		for _, g := range gaps {
			if g.Common() && !slices.Contains(g.Serving, b.Node) {
				b.Logger.Warn("the node is registered without a listener of the others, so it gets and leads partitions "+
					"only if no other node can: add the listener with --kafka-addr",
					"listener", g.Listener, "protocol", g.Protocol, "nodes", g.Serving)
			}
		}
	default:
		b.Logger.Info("the node's listeners no longer keep it from getting and leading partitions")
	}
}

// WrongClock makes this node ineligible to lead while its machine's clock is wrong. A leader uploads to object
// storage, which checks that clock.
func (b *Balancer) WrongClock(wrong bool) { b.setIneligible(wrongClock, wrong) }

// ExpiredCertificate makes this node ineligible to lead while clients reject its certificate.
func (b *Balancer) ExpiredCertificate(expired bool) { b.setIneligible(expiredCertificate, expired) }
