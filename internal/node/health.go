package node

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

const (
	// healthAge is how long the health of all partitions is cached. Any client may ask for /readyz,
	// and a scrape asks for several of its figures.
	healthAge = time.Second
	// listedPartitions is how many partitions /readyz and /healthz name at most.
	listedPartitions = 20
	// watchInterval is how often the node checks whether to log that partitions lack a replica or a
	// leader. It logs a state only after two checks in a row have found it, because elections are
	// over by then.
	watchInterval = 5 * time.Second
)

// The log messages about the partitions of the cluster.
const (
	allHealthy          = "all partitions have a leader and are fully replicated again"
	someUnderReplicated = "partitions are under-replicated: another failure may make them unavailable"
	someOffline         = "partitions have no leader: clients can't use them"
)

// partitionHealth caches the latest health summary of the cluster's partitions.
type partitionHealth struct {
	cachedValue[gossip.Health]
	created newGroups
}

// newGroups knows which Raft groups were created since the check before the last one, which is one or
// two watchInterval ago. It relies on their ascending ids.
type newGroups struct {
	mu sync.Mutex
	// previous and last are the image's NextGroup at the last two checks, and 0 before the first check.
	previous, last uint64
}

// check records the id that the next Raft group will get.
func (g *newGroups) check(nextGroup uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.previous = cmp.Or(g.last, nextGroup)
	g.last = nextGroup
}

// first returns the lowest id of a new Raft group. None is new before the first check.
func (g *newGroups) first() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return cmp.Or(g.previous, math.MaxUint64)
}

// of returns the health of the cluster's partitions, as this node sees it. The result may be a
// second old.
func (h *partitionHealth) of(c *Core) gossip.Health {
	return h.get(c.env.Clock, healthAge, func() gossip.Health {
		return gossip.Examine(c.view, c.cfg.ID(), c.metadata.Image(), h.created.first(), listedPartitions)
	})
}

// notes returns the problems of the node or the cluster that do not keep the node from serving
// clients, one a line.
func (n *Node) notes(names bool) string {
	return n.certs.expired() + n.missingTokenKeys() + n.unhealthyPartitions(names)
}

// unhealthyPartitions describes the under-replicated and offline partitions as readable lines. It only counts
// them unless names is true. The result is empty if there are none, or if the node has no metadata yet.
func (n *Node) unhealthyPartitions(names bool) string {
	c := n.core.Load()
	if c == nil {
		return ""
	}
	h := n.health.of(c)
	if len(h.Examples) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "partitions without a leader: %d of %d\n", h.Leaderless, h.Partitions)
	fmt.Fprintf(&b, "partitions that lack a replica: %d of %d\n", h.UnderReplicated, h.Partitions)
	if !names {
		return b.String()
	}
	for _, p := range h.Examples {
		fmt.Fprintf(&b, "  %s\n", p)
	}
	if more := h.Unhealthy - len(h.Examples); more > 0 {
		fmt.Fprintf(&b, "  and %d more\n", more)
	}
	return b.String()
}

// watchPartitions logs when partitions of the cluster begin to lack a replica or a leader, and when that is over,
// until the node closes. It logs one line for all partitions, regardless of the cause.
func (n *Node) watchPartitions(c *Core) {
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	told, seen := allHealthy, allHealthy
	for {
		n.health.created.check(c.metadata.Image().NextGroup)
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C:
		}
		h := n.health.of(c)
		now := stateOf(&h)
		if now == seen && now != told {
			n.logPartitions(now, &h)
			told = now
		}
		seen = now
	}
}

func stateOf(h *gossip.Health) string {
	switch {
	case h.Leaderless > 0:
		return someOffline
	case h.UnderReplicated > 0:
		return someUnderReplicated
	}
	return allHealthy
}

func (n *Node) logPartitions(state string, h *gossip.Health) {
	if state == allHealthy {
		n.log.Info(state, "partitions", h.Partitions)
		return
	}
	n.log.Warn(state, "leaderless", h.Leaderless, "under_replicated", h.UnderReplicated, "partitions", h.Partitions, "such_as", h.Examples[0].String())
}

// troubleOf implements broker.Config.Trouble. It returns why this node's replica of p is unhealthy, or an empty
// cause.
func (c *Core) troubleOf(p *metadata.Partition) (adminapi.Cause, string) {
	if cause, detail := c.replicaTrouble(p); cause != "" || !p.Recovery.Pending() || !c.controller.Leads() {
		return cause, detail
	}
	return adminapi.Recovering, c.Recovery.Waits()
}

func (c *Core) replicaTrouble(p *metadata.Partition) (adminapi.Cause, string) {
	switch r, open := c.raft.Group(p.Group); {
	case !open:
		return c.reconciler.WhyClosed(p)
	case r.Fenced():
		return adminapi.Fenced, ""
	case slices.ContainsFunc(p.All(), func(old metadata.Replica) bool { return old.Node == c.cfg.ID() && p.Lost(old.ID) }):
		return adminapi.Refilled, ""
	case r.NeedsAllVotes():
		return adminapi.NeedsAllVotes, ""
	case int(p.Wanted) > len(p.Replicas) && !p.Recovery.Pending():
		return adminapi.Regrowing, ""
	}
	return "", ""
}
