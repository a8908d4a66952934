package balancer

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// reason says why a node should lead no Raft group while another node can.
type reason uint8

const (
	diskFull reason = 1 << iota
	drained
	wrongClock
	avoided
)

// reasons are those that apply to this node.
type reasons struct {
	mu  sync.Mutex
	all reason
}

// setUnfit records whether a reason applies, and returns whether that has changed.
func (b *Balancer) setUnfit(why reason, applies bool) (changed bool) {
	u := &b.unfit
	u.mu.Lock()
	defer u.mu.Unlock()
	if (u.all&why != 0) == applies {
		return false
	}
	u.all ^= why
	b.RaftGroups.SetUnfit(u.all != 0)
	return true
}

// DiskFull has this node lead nothing while its disk is full.
func (b *Balancer) DiskFull(full bool) { b.setUnfit(diskFull, full) }

// ImageChanged has this node lead nothing while the metadata say that it is drained, or that it
// lacks a listener of the other nodes.
func (b *Balancer) ImageChanged() {
	b.setUnfit(drained, controller.Drains(b.Image().BrokerConfigs[b.Node]))
	gaps := metadata.ListenerGaps(b.Image().Nodes)
	applies := slices.Contains(metadata.Avoided(gaps), b.Node)
	switch {
	case !b.setUnfit(avoided, applies):
	case applies:
		for _, g := range gaps {
			if g.Common() && !slices.Contains(g.Serving, b.Node) {
				b.Logger.Warn("the node is registered without a listener of the others, so it gets and leads partitions only if no other node can: add the listener with --kafka-addr",
					"listener", g.Listener, "protocol", g.Protocol, "nodes", g.Serving)
			}
		}
	default:
		b.Logger.Info("the node's listeners no longer keep it from getting and leading partitions")
	}
}

// clockInterval is the time between two comparisons of this node's clock with the others', and
// clockRetry that time while the clock is not trusted.
const (
	clockInterval = 30 * time.Second
	clockRetry    = time.Second
)

// WatchClock calls CompareClock from time to time.
func (b *Balancer) WatchClock(ctx context.Context) {
	b.watchedSince = b.Clock.Now()
	for {
		b.CompareClock(ctx)
		wait := clockInterval
		if !b.TrustsClock() {
			wait = clockRetry
		}
		if clock.Sleep(ctx, b.Clock, wait) != nil {
			return
		}
	}
}

// TrustsClock reports whether this node's clock was found to be right, and has not jumped since. It
// takes no lock.
func (b *Balancer) TrustsClock() bool {
	at := b.clockRight.Load()
	return at != nil && !gossip.Jumped(*at, b.Clock.Now())
}

// CompareClock has this node lead nothing while its clock is wrong. If too few nodes answer, the
// last result stays.
func (b *Balancer) CompareClock(ctx context.Context) {
	others := slices.DeleteFunc(b.View.LiveNodes(), func(id int32) bool { return id == b.Node })
	now := b.Clock.Now()
	err := gossip.Clocks{Clock: b.Clock, Peers: b.Peers}.Check(ctx, others)
	switch unknown := errors.Is(err, gossip.ErrClocksUnknown); {
	case unknown && len(b.Image().Nodes) > 2 && (len(others) > 0 || !b.runsAlone(ctx)):
		return
	case unknown, err == nil: // among one or two nodes, none can be outvoted
		err = nil
		b.clockRight.Store(&now)
	default:
		b.clockRight.Store(nil)
	}
	switch {
	case !b.setUnfit(wrongClock, err != nil):
	case err != nil:
		b.Logger.Error("the node deletes no records by their age, and leads no partitions while others can", "reason", err)
	default:
		b.Logger.Info("the node's clock agrees with the others' again")
	}
}

// runsAlone reports whether this node has the only vote on the metadata, and the others have had
// time to connect. Such a node goes on for ever without them, as a cluster of one does.
func (b *Balancer) runsAlone(ctx context.Context) bool {
	r, ok := b.RaftGroups.Group(metadata.MetadataGroup)
	if !ok || !r.Status().Ready || b.Clock.Now().Sub(b.watchedSince) < clockInterval {
		return false
	}
	answer := make(chan bool, 1)
	r.Configuration(func(c multiraft.Configuration, err error) {
		answer <- err == nil && len(c.Voters) == 1 && len(c.Outgoing) == 0
	})
	alone, _ := clock.Recv(b.Clock, ctx, answer)
	return alone
}
