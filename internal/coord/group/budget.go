package group

import (
	"math"

	"github.com/chronik-go/chronik/internal/base/budget"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
)

// headroom decides how many more bytes each kind of growth may take. As memory fills up, new groups are rejected first,
// then new offsets, then new members, and last the growth of existing members. Loading ignores all of this.
type headroom struct {
	limit int64 // Limits.Bytes
	used  int64 // by all groups of the node
	idle  int64 // the part of used that belongs to groups without members
	extra int64 // added to limit while the node coordinates groups that it has taken over from other nodes
}

func (c *Coordinator) headroom() headroom {
	r := headroom{limit: min(c.cfg.Limits.Bytes, math.MaxInt/8), used: c.usedBytes.Load(), idle: c.idleBytes.Load()}
	if c.cfg.Image != nil {
		r.extra = extraRoom(r.limit, c.Leading(), c.cfg.Partitions(), len(c.cfg.Image().Nodes))
	}
	return r
}

// extraRoom returns by how many bytes a node's limit grows because it leads more than its even share of the partitions
// of __consumer_offsets. Each partition that it has taken over adds a proportional part of the limit, up to the limits
// of two other nodes. nodes includes those that are down.
func extraRoom(limit int64, leading, partitions int32, nodes int) int64 {
	if nodes == 0 || partitions == 0 {
		return 0
	}

	evenShare := (int64(partitions) + int64(nodes) - 1) / int64(nodes)
	takenOver := min(max(int64(leading)-evenShare, 0), 2*evenShare)
	return limit / evenShare * takenOver
}

// free is the room for new groups.
func (r headroom) free() int { return int(max(r.limit+r.extra-r.used, 0)) }

// reserve is the room for existing members and offsets, which may use twice the limit. Subscriptions and assignments
// grow during a rebalance, and rejecting them would stop a running application.
//
// A node may take over the idle groups of two other full nodes. That memory does not count, because it would use up
// the reserve.
func (r headroom) reserve() int {
	takenOver := min(max(r.idle-r.limit, r.extra), 2*r.limit)
	return int(max(r.limit+config.GroupBudget.Reserve(r.limit)+takenOver-r.used, 0))
}

// forMembers is the room for new members of a group. A group must leave as many bytes of the reserve unused as it takes
// itself, so that smaller groups can still grow.
func (r headroom) forMembers(g *group) int {
	if isNew := g.countedBytes == 0 && !g.returned; isNew {
		return r.free()
	}
	return max(r.free(), r.reserve()-g.countedBytes)
}

// forOffsets is the room for a group's offsets in additional partitions. Offsets stay for days, so they must leave a
// quarter of the reserve for members. A group without any offsets counts as new.
func (r headroom) forOffsets(g *group) int {
	if len(g.offsets) == 0 {
		return r.free()
	}

	ceiling := 2*r.limit - r.limit/4 + r.extra
	return max(r.free(), int(ceiling-r.used)-g.countedBytes)
}

// forReplacements is the room for commits that only replace offsets, with longer metadata or in a transaction. A group
// without members must leave an eighth of the reserve unused.
func (r headroom) forReplacements(g *group) int {
	if g.memberCount() > 0 {
		return r.reserve()
	}
	return r.reserve() - int(r.limit/8)
}

// noMemory counts a request of a group for which the node has no memory, and returns the client's error.
func (s *shard) noMemory(id, message string) error {
	c := s.coordinator
	shouldLog := c.memoryRejections.Add(c.Now())
	if shouldLog {
		s.log.Warn(message, "group", id, "groups", len(s.groups), "bytes", c.Memory(), "limit", c.cfg.Limits.Bytes)
	}
	return errNoMemory
}

// MemoryUsage describes the budget Limits.Bytes, with the extra room for groups that the node has taken over.
func (c *Coordinator) MemoryUsage() budget.Usage {
	u := budget.Usage{
		Used:    c.Memory(),
		Limit:   c.cfg.Limits.Bytes + c.headroom().extra,
		Largest: c.largestHolder(func(g *group) int { return g.countedBytes }),
	}
	return c.memoryRejections.Describe(u, c.Now())
}

// CountUsage describes the budget Limits.GroupsPerShard in the fullest shard. Its holders are those of all shards.
func (c *Coordinator) CountUsage() budget.Usage {
	u := budget.Usage{
		Limit:   int64(c.cfg.Limits.GroupsPerShard),
		Largest: c.largestHolder(func(*group) int { return 1 }),
	}
	c.Each(func(st coord.State) { u.Used = max(u.Used, int64(len(st.(*shard).groups))) })
	return c.countRejections.Describe(u, c.Now())
}

// largestHolder returns a function that finds who takes the most of a budget, in which each group counts with size.
func (c *Coordinator) largestHolder(size func(*group) int) func() budget.Holder {
	return func() budget.Holder {
		var holders budget.Holders
		c.Each(func(st coord.State) {
			for id, g := range st.(*shard).groups {
				holders.Add(id, int64(size(g)))
			}
		})
		return holders.Largest()
	}
}
