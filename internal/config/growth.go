package config

import "math"

// This file lets defaults grow with the machine. Growth comes after the check at startup, and takes only the memory and
// file descriptors that are left then. So it can't make a start fail, and it takes nothing from another limit.

// A growingCap is a limit on a number of things that grows with the memory.
type growingCap struct {
	usual int
	limit func(*Limits) *int
}

// sessionCaps need no file descriptors. They grow by the same factor as the connections that use them.
var sessionCaps = []growingCap{
	{defaultSessions, func(l *Limits) *int { return &l.Sessions }},
	{defaultSessionPartitions, func(l *Limits) *int { return &l.SessionPartitions }},
	{defaultPeerCalls, func(l *Limits) *int { return &l.PeerCalls }},
}

// at returns the cap's default for a memory limit in bytes.
func (c growingCap) at(memory int64) int {
	return int(min(scaled(int64(c.usual), memory), math.MaxInt32))
}

// grow raises the defaults of a node with more than usualMemory. files is the process's limit on descriptors, or 0.
func (n *Node) grow(files int64) {
	l := &n.Limits
	if l.MemoryLimit <= usualMemory {
		return
	}

	memory := n.growthMemory()
	for _, b := range n.growingBudgets() {
		r := &budgetRules[b]
		if r.limit == nil {
			continue
		}
		n.grownBy[b] = (scaled(r.usual, min(memory, n.memoryFor(b))) - r.usual) &^ (1<<20 - 1)
		*r.limit(l) += n.grownBy[b]
	}

	n.growClientLimits(min(memory, n.BufferMemory()), files)
	n.growOpenFiles(memory, files)
}

// growClientLimits raises the default limits on sessions and connections.
func (n *Node) growClientLimits(memory, files int64) {
	l := &n.Limits
	for _, c := range sessionCaps {
		if *c.limit(l) == c.usual {
			*c.limit(l) = c.at(memory)
		}
	}

	n.growConnections(memory, files)

	byMemory := growingCap{usual: defaultMaxConnections}.at(memory)
	if files > 0 && !n.given["max-connections"] && defaultMaxConnections <= l.MaxConnections && l.MaxConnections < byMemory {
		n.connectionsByMemory = byMemory
	}
}

// growingBudgets returns the budgets that the check at startup counts, that may grow, and that still have their usual size.
func (n *Node) growingBudgets() (growing []Budget) {
	for b := range budgetCount {
		r := &budgetRules[b]
		if r.grows && !r.overcommitted && !n.given[r.flag] && n.Budget(b) == r.usual {
			growing = append(growing, b)
		}
	}
	return growing
}

// growthMemory returns the memory limit for which defaults are scaled. It is the node's own, unless explicit settings
// leave too little room. All defaults then grow by the same, smaller factor.
func (n *Node) growthMemory() int64 {
	limit := n.Limits.MemoryLimit
	var wanted int64
	for _, b := range n.growingBudgets() {
		usual := budgetRules[b].usual
		wanted += scaled(usual, limit) - usual
	}

	need, _ := n.memoryNeeded()
	return usualMemory + proportion(limit-usualMemory, limit-need, wanted)
}

// proportion returns amount, reduced by the ratio of available to wanted if there is not enough available.
func proportion(amount, available, wanted int64) int64 {
	switch {
	case available <= 0:
		return 0
	case available >= wanted:
		return amount
	}
	return int64(float64(amount) * (float64(available) / float64(wanted)))
}

// spareFiles returns how many of the process's descriptors no limit counts on.
func (n *Node) spareFiles(files int64) int64 {
	need, _ := n.filesNeeded()
	return max(files-need, 0)
}

// growConnections raises the default limits on the connections of all client ports by the same factor. They may take three
// quarters of the spare descriptors.
func (n *Node) growConnections(memory, files int64) {
	l := &n.Limits
	var ports []growingCap
	if !n.given["max-connections"] && l.MaxConnections == defaultMaxConnections {
		ports = append(ports, growingCap{defaultMaxConnections, func(l *Limits) *int { return &l.MaxConnections }})
	}
	if hasGateway(n) && l.HTTPConnections == HTTPConnections {
		ports = append(ports, growingCap{HTTPConnections, func(l *Limits) *int { return &l.HTTPConnections }})
	}
	if hasRegistry(n) && l.RegistryConnections == RegistryConnections {
		ports = append(ports, growingCap{RegistryConnections, func(l *Limits) *int { return &l.RegistryConnections }})
	}

	var wanted int64
	for _, c := range ports {
		wanted += int64(c.at(memory) - c.usual)
	}
	available := n.spareFiles(files) / 4 * 3
	for _, c := range ports {
		*c.limit(l) += int(proportion(int64(c.at(memory)-c.usual), available, wanted))
	}

	// One address keeps its part of all connections, so that it can't take more of them than on a smaller node.
	if !n.given["max-connections-per-addr"] && l.MaxConnectionsPerAddr == defaultMaxConnectionsPerAddr {
		const addresses = defaultMaxConnections / defaultMaxConnectionsPerAddr
		connections := min(l.MaxConnections, growingCap{usual: defaultMaxConnections}.at(memory))
		l.MaxConnectionsPerAddr = max(l.MaxConnectionsPerAddr, connections/addresses)
	}
}

// growOpenFiles raises the default limit on open segment files, with up to half of the spare descriptors.
func (n *Node) growOpenFiles(memory, files int64) {
	l := &n.Limits
	if n.given["max-open-files"] || l.MaxOpenFiles != usualOpenFiles {
		return
	}

	wanted := growingCap{usual: usualOpenFiles}.at(memory) - usualOpenFiles
	available := n.spareFiles(files) / 2 / 5 * 4 // A quarter more may be open for a while.
	l.MaxOpenFiles += int(min(int64(wanted), available))
}

// BaseSize returns the size of a budget in bytes, without what it has grown with the machine. Caches fill only this much
// unless their readers need more. The limits of a single request, connection or partition follow from it too, so that growth
// lets more clients work at once, and none of them sends more than a smaller node accepts.
func (n *Node) BaseSize(b Budget) int64 { return n.Budget(b) - n.grownBy[b] }
