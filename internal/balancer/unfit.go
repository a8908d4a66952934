package balancer

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/cluster"
	"github.com/chronik-go/chronik/internal/controller"
)

// reason says why a node should lead no Raft group while another node can.
type reason uint8

const (
	diskFull reason = 1 << iota
	drained
	wrongClock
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

// ImageChanged has this node lead nothing while the metadata say that it is drained.
func (b *Balancer) ImageChanged() {
	b.setUnfit(drained, controller.Drains(b.Image().BrokerConfigs[b.Node]))
}

// clockInterval is the time between two comparisons of this node's clock with the others'.
const clockInterval = 30 * time.Second

// WatchClock calls CompareClock from time to time.
func (b *Balancer) WatchClock(ctx context.Context) {
	for b.CompareClock(ctx); clock.Sleep(ctx, b.Clock, clockInterval) == nil; b.CompareClock(ctx) {
	}
}

// CompareClock has this node lead nothing while its clock is wrong.
func (b *Balancer) CompareClock(ctx context.Context) {
	others := slices.DeleteFunc(b.View.LiveNodes(), func(id int32) bool { return id == b.Node })
	err := cluster.Clocks{Clock: b.Clock, Peers: b.Peers}.Check(ctx, others)
	switch {
	case errors.Is(err, cluster.ErrClocksUnknown), !b.setUnfit(wrongClock, err != nil):
	case err != nil:
		b.Logger.Error("the node leads no partitions while others can", "reason", err)
	default:
		b.Logger.Info("the node's clock agrees with the others' again")
	}
}
