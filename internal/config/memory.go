package config

import (
	"fmt"
	"math"
	"strings"
)

// This file applies the table of budgets to a node's settings.

const (
	// MinMemory is the least memory that a node runs with.
	MinMemory = 256 << 20
	// baseMemory is the memory that a node needs outside its limits: code, indexes, stacks.
	baseMemory = 56 << 20
	// steadyMemory is baseMemory plus uncollected garbage.
	steadyMemory = 80 << 20
	// codeMemory is the resident part of the program's code and constants. A busy node has about 35 MiB (RssFile).
	codeMemory = 40 << 20
	// leastInflateMemory is enough to decompress the batches that client libraries send at their
	// usual levels: zstd with windows of up to 8 MiB, lz4 with blocks of 4 MiB.
	leastInflateMemory = 20 << 20
	// connectionMemory is the memory of an idle connection: two stacks, a read buffer, its queue.
	connectionMemory = 40 << 10
	// LeastFrameBytes is the smallest limit for requests that a node chooses by itself. It has room
	// for the largest batch and the rest of its request.
	LeastFrameBytes = MaxBatchBytes + 1<<20
	// leastPeerBytes is the minimum of Limits.PeerMemory, which replication needs, even if memory is scarce.
	leastPeerBytes = 4 << 20
)

// fitMemory sets the memory limit, reduces the default budgets to their shares of it, and records a problem if the
// settings do not fit. It returns messages for the log.
func (n *Node) fitMemory(machine Machine) (notes []string) {
	l := &n.Limits
	explicit := n.given["memory-limit"]
	if !explicit {
		l.MemoryLimit = machine.Memory
		l.memoryHigh = machine.MemoryHigh
	}

	total := l.MemoryLimit
	switch {
	case total == 0 && !explicit:
		return nil
	case total < MinMemory && explicit:
		n.problem("memory-limit", "%s is too little: a node needs at least %s", FormatBytes(total), FormatBytes(MinMemory))
		return nil
	case total < MinMemory:
		n.problem("memory-limit", "the process may use only %d MiB of memory here, but a node needs at least %s: "+
			"give it more", total>>20, FormatBytes(MinMemory))
		return nil
	}

	if n.BufferMemory() < total {
		notes = append(notes, fmt.Sprintf("buffers are sized for %d MiB of memory, because the control group has memory.high",
			n.BufferMemory()>>20))
	}
	notes = append(notes, n.reduceBudgets()...)
	notes = append(notes, n.reduceConnections()...)
	if need, parts := n.memoryNeeded(); need > total {
		n.problem("memory-limit",
			"%d MiB is less than the %d MiB that the settings need (%s): raise the limit, or lower the settings",
			total>>20, need>>20, parts)
	}

	n.growStateBudgets()
	return notes
}

// BufferMemory returns the bytes that buffers and the garbage collector's goal are sized for. That is the memory limit,
// or the control group's memory.high if it is lower. Exceeding memory.high only slows a node down. So it lowers no limit
// on replicas, stored state or the size of a Kafka request, and it never makes a start fail.
func (n *Node) BufferMemory() int64 {
	l := &n.Limits
	if l.memoryHigh <= 0 {
		return l.MemoryLimit
	}
	return min(l.MemoryLimit, max(l.memoryHigh, MinMemory))
}

// memoryFor returns the bytes of which a budget is a share.
func (n *Node) memoryFor(b Budget) int64 {
	if budgetRules[b].buffer {
		return n.BufferMemory()
	}
	return n.Limits.MemoryLimit
}

// reduceBudgets lowers each budget in Limits to its share of the memory limit, unless it was set explicitly.
func (n *Node) reduceBudgets() (notes []string) {
	for b := range budgetCount {
		r := &budgetRules[b]
		if r.limit == nil || n.given[r.flag] || !r.usedBy(n) {
			continue
		}

		total := n.memoryFor(b)
		size := r.limit(&n.Limits)
		share := r.share(total, n.holders(b))
		switch {
		case r.usual == 0:
			*size = share
		case *size > share:
			*size = share &^ (1<<10 - 1)
			if r.flag != "" {
				notes = append(notes, fmt.Sprintf("--%s is reduced to %s, to fit into %d MiB of memory", r.flag, FormatBytes(*size), total>>20))
			}
		}
	}
	return notes
}

// reduceConnections lowers the default limits on connections to their share of the memory limit. The large headers of the
// admin port come out of that share.
func (n *Node) reduceConnections() (notes []string) {
	l := &n.Limits
	total := n.memoryFor(connectionBudget)
	share := budgetRules[connectionBudget].share(total, 1) - n.Budget(adminHeaderBudget)
	fitting := int(share / connectionMemory)
	if !n.given["max-connections"] && fitting < l.MaxConnections {
		l.MaxConnections = fitting
		notes = append(notes, fmt.Sprintf("--max-connections is reduced to %d, to fit into %d MiB of memory", fitting, total>>20))
	}

	n.fitPerAddr()
	return notes
}

// growStateBudgets lets the budgets for the state that clients leave behind follow the node's memory. They grow only
// into memory that the other limits leave. So their growth can't make a start fail.
func (n *Node) growStateBudgets() {
	l := &n.Limits
	if l.MemoryLimit <= usualMemory {
		return
	}

	for _, b := range []Budget{GroupBudget, ProducerBudget} {
		need, _ := n.memoryNeeded()
		size := budgetRules[b].limit(l)
		*size += max(min(b.Size(l.MemoryLimit)-*size, l.MemoryLimit-need), 0)
	}
}

// holders returns how many times the node needs a budget's size.
func (n *Node) holders(b Budget) int64 {
	if b == peerBudget {
		return int64(len(n.Members()) - 1)
	}
	return 1
}

// Budget returns the size in force of a budget in bytes, without its reserve. It is 0 if the node lacks the feature, or if
// the budget is a plain share of an unknown memory limit.
func (n *Node) Budget(b Budget) int64 {
	r := &budgetRules[b]
	l := &n.Limits
	switch {
	case !r.usedBy(n):
		return 0
	case r.limit != nil:
		return *r.limit(l) * n.holders(b)
	case b == connectionBudget:
		return int64(l.MaxConnections) * connectionMemory
	case b == adminHeaderBudget:
		return int64(n.MaxAdminConnections()) * LargeHeaderMemory
	case b == dormantGroupBudget:
		return l.GroupMemory / DormantGroupDivisor
	case b == pendingWriteBudget:
		_, bytes := n.PendingWrites()
		return bytes
	}
	return b.Size(n.memoryFor(b))
}

// memoryNeeded returns the sum of the budgets that the check at startup counts, and a list of them in MiB.
func (n *Node) memoryNeeded() (total int64, parts string) {
	var texts []string
	for b := range budgetCount {
		r := &budgetRules[b]
		bytes := n.Budget(b)
		if r.overcommitted || bytes == 0 {
			continue
		}

		name := r.name
		switch {
		case b == connectionBudget:
			name = fmt.Sprintf("%d connections", n.Limits.MaxConnections)
		case r.flag != "":
			name = "--" + r.flag
		}
		total += bytes
		texts = append(texts, fmt.Sprintf("%s %d", name, bytes>>20))
	}
	return total, strings.Join(texts, ", ")
}

// reserves returns the sum of all budgets' reserves in bytes.
func (n *Node) reserves() (total int64) {
	for b := range budgetCount {
		total += b.Reserve(n.Budget(b))
	}
	return total
}

// MemoryReport returns the lines in which --check shows how the node divides its memory. There are none if the memory
// limit is unknown.
func (n *Node) MemoryReport() []string {
	if n.Limits.MemoryLimit <= 0 {
		return nil
	}

	var counted, overcommitted []string
	line := func(bytes int64, name string) string { return fmt.Sprintf("  %7d MiB  %s", bytes>>20, name) }
	for b := range budgetCount {
		bytes := n.Budget(b)
		switch {
		case bytes == 0:
		case budgetRules[b].overcommitted:
			overcommitted = append(overcommitted, line(bytes, n.describeBudget(b)))
		default:
			counted = append(counted, line(bytes, n.describeBudget(b)))
		}
	}

	need, _ := n.memoryNeeded()
	lines := []string{fmt.Sprintf("budgets that fit into the memory limit together: %d of %d MiB", need>>20, n.Limits.MemoryLimit>>20)}
	lines = append(lines, counted...)
	lines = append(lines, "overcommitted ceilings, which share the rest and whatever the budgets above leave unused:")
	lines = append(lines, overcommitted...)
	return n.Conceal(append(lines, line(n.reserves(), "reserves for established clients")))
}

// describeBudget returns a budget's name, with its flag and with what fits into it.
func (n *Node) describeBudget(b Budget) string {
	r := &budgetRules[b]
	text := r.name
	switch b {
	case connectionBudget:
		text = fmt.Sprintf("%d %s", n.Limits.MaxConnections, text)
	case HTTPConnectionBudget:
		text = fmt.Sprintf("%s, at most %d", text, n.Limits.HTTPConnections)
	case replicaBudget:
		text = fmt.Sprintf("%d %s", n.ReplicaCapacity(), text)
	}

	if r.flag != "" {
		text += " (--" + r.flag + ")"
	}
	if b == connectionBudget && n.connectionsByMemory > 0 {
		text += fmt.Sprintf("; more file descriptors (ulimit -n) would allow %d", n.connectionsByMemory)
	}
	return text
}

// MemoryGoal returns the number of bytes that the garbage collector should keep the process below.
// It is the sum of the memory for normal operation and of held, the memory that compaction's keys and
// idempotent producers take at the moment. The goal leaves room for as much garbage as there are
// live bytes, which grow with partitions, groups and connections: with less the collector would run
// all the time. The goal is at most nine tenths of the process's memory limit, because freed memory
// counts until it is returned to the system. The program's own code is subtracted from that bound,
// because the collector does not count it. The same bound follows from memory.high, as long as it leaves room for some garbage.
func (n *Node) MemoryGoal(held, live int64) int64 {
	// The factor 5/2 includes half of live for memory outside the heap.
	// What the budgets have grown counts only through live, or a quiet node would fill it with garbage.
	normal := steadyMemory + n.BaseSize(RequestBudget) + n.BaseSize(WALCacheBudget) + n.BaseSize(RemoteBudget)
	goal := max(normal+held, steadyMemory+live*5/2)
	if n.Limits.MemoryLimit > 0 {
		goal = min(goal, n.mostGoal(), max(goalWithin(n.BufferMemory()), steadyMemory+live*3/2))
	}
	return goal
}

// mostGoal returns the highest goal for the garbage collector that the memory limit allows.
func (n *Node) mostGoal() int64 { return goalWithin(n.Limits.MemoryLimit) }

func goalWithin(memory int64) int64 { return memory/10*9 - codeMemory }

const (
	// idleReplicaMemory is the memory of a partition's replica without traffic, measured with
	// 10,000 replicas on each node by go run ./bench -partitions 10000 restart.
	idleReplicaMemory = 16 << 10
	// replicaMemory is the memory of a replica including garbage and records in flight.
	replicaMemory = 40 << 10
)

// ReplicaCapacity returns how many partition replicas fit into their budget.
func (n *Node) ReplicaCapacity() int {
	if n.Limits.MemoryLimit <= 0 {
		return math.MaxInt
	}
	return int(n.Budget(replicaBudget) / replicaMemory)
}

// MostReplicas returns the hard limit on open replicas. With more, the node would run out of memory
// before it serves a request. The limit exceeds ReplicaCapacity, so that a node over capacity, for
// example after its memory was reduced, still serves as many replicas as it can.
func (n *Node) MostReplicas() int {
	if n.Limits.MemoryLimit <= 0 {
		return math.MaxInt
	}
	return int((n.mostGoal() - baseMemory) / idleReplicaMemory)
}

// PendingWrites returns the limits, in bytes, on batches that wait for their commit in one partition and on the whole
// node. They leave room for all requests in flight, also those that wait for remote replication,
// and a stalled partition leaves room for the others. Both are 0 if
// the memory limit is unknown.
func (n *Node) PendingWrites() (partition, node int64) {
	l := &n.Limits
	if l.MemoryLimit <= 0 {
		return 0, 0
	}

	forRequests := (l.RequestMemory + l.MaxFrameBytes) * 4 / 3
	most := scaled(budgetRules[pendingWriteBudget].usual, l.MemoryLimit)
	node = max(pendingWriteBudget.Size(n.memoryFor(pendingWriteBudget)), min(forRequests, most))

	_, delayed, _ := n.RemoteReplicationMemory() // No more records than these are held.
	return min(node*3/4, 128<<20) + delayed, node + delayed
}
