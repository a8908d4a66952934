package config

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/docpage"
)

// documentedMemory has the memory limits that the tables in the manual have a column for.
var documentedMemory = []int64{512 << 20, 1 << 30, 4 << 30, 32 << 30, 256 << 30}

// TestDocsOfBudgets fails when the tables in the manual differ from what Fit gives a node.
func TestDocsOfBudgets(t *testing.T) {
	docpage.CheckPart(t, "docs/limits.md", "capacity", capacityTable())
	docpage.CheckPart(t, "docs/internals/shared-limits.md", "counted budgets", budgetsTable(false))
	docpage.CheckPart(t, "docs/internals/shared-limits.md", "overcommitted budgets", budgetsTable(true))
}

// documentedNode returns one of three nodes with default settings. features switches the optional features on.
func documentedNode(memory int64, features bool) *Node {
	n := Default()
	n.NodeID = 1
	n.Peers = Peers{{ID: 2}, {ID: 3}}
	if features {
		n.Remote.URL = "file:bucket"
		n.RemoteReplicationURL = "file:replication"
		n.HTTP.Addr = "localhost:8082"
		n.Registry.Addr = "localhost:8081"
		n.OIDC.GroupsClaim = "groups"
	}
	n.Fit(Machine{Memory: memory, Files: 1 << 20})
	return n
}

// memoryTable is a table whose last columns are those of documentedMemory.
type memoryTable struct{ *table }

func newMemoryTable(columns ...string) memoryTable {
	for _, memory := range documentedMemory {
		columns = append(columns, roundedBytes(memory))
	}
	return memoryTable{newDocsTable(columns...)}
}

// add adds a row that begins with cells, and continues with a value for each memory limit.
func (t memoryTable) add(features bool, value func(*Node) string, cells ...string) {
	cells = slices.Clone(cells)
	for _, memory := range documentedMemory {
		cells = append(cells, value(documentedNode(memory, features)))
	}
	t.row(cells...)
}

func capacityTable() string {
	t := newMemoryTable("on one node")
	add := func(name string, features bool, count func(*Node) int) {
		t.add(features, func(n *Node) string { return withCommas(count(n)) }, name)
	}
	add("[partition replicas](#partitions-per-node)", false, (*Node).ReplicaCapacity)
	add("[Kafka connections](#connections)", false, func(n *Node) int { return n.Limits.MaxConnections })
	add("Kafka connections from one IP address", false, func(n *Node) int { return n.Limits.MaxConnectionsPerAddr })
	add("[fetch sessions](#sessions), and as many share sessions", false, func(n *Node) int { return n.Limits.Sessions })
	add("partitions in each kind of session", false, func(n *Node) int { return n.Limits.SessionPartitions })
	add("[calls from one peer](#behind-a-single-endpoint)", false, func(n *Node) int { return n.Limits.PeerCalls })
	add("[HTTP connections](#http-gateway)", true, func(n *Node) int { return n.Limits.HTTPConnections })
	add("schema registry connections", true, func(n *Node) int { return n.Limits.RegistryConnections })
	return t.String()
}

func withCommas(n int) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", withCommas(n/1000), n%1000)
}

func budgetsTable(overcommitted bool) string {
	t := newMemoryTable("budget", "share", "reserve")
	plain := documentedNode(usualMemory, false)
	for b := range budgetCount {
		r := &budgetRules[b]
		if r.overcommitted != overcommitted {
			continue
		}

		name := r.name
		if r.flag != "" {
			name += " (" + code("--"+r.flag) + ")"
		}
		optional := !r.usedBy(plain)
		if optional {
			name += " †"
		}
		reserve := ""
		if r.reservePercent > 0 {
			reserve = fmt.Sprintf("%d %%", r.reservePercent)
		}
		t.add(optional, func(n *Node) string { return roundedBytes(n.Budget(b)) }, name, shareText(r), reserve)
	}

	total := func(n *Node) string {
		var sum int64
		for b := range budgetCount {
			if budgetRules[b].overcommitted == overcommitted {
				sum += n.Budget(b)
			}
		}
		if overcommitted {
			sum += n.reserves()
		}
		return fmt.Sprintf("**%d %%**", (sum*100+n.Limits.MemoryLimit/2)/n.Limits.MemoryLimit)
	}
	if overcommitted {
		t.add(false, func(n *Node) string { return roundedBytes(n.reserves()) }, "the reserves of both tables", "", "")
	}
	t.add(false, total, "**together, without †**", "", "")
	return t.String()
}

func shareText(r *budgetRule) string {
	if r.divisor == 0 {
		return ""
	}

	text := fmt.Sprintf("1/%d", r.divisor)
	if r.offset != 0 {
		text += " of what exceeds " + roundedBytes(r.offset)
	}
	if r.smallDivisor != 0 {
		text += fmt.Sprintf("; below %s, 1/%d", roundedBytes(smallMemory), r.smallDivisor)
	}
	if r.least != 0 {
		text += ", at least " + roundedBytes(r.least)
	}
	if r == &budgetRules[peerBudget] {
		text += " per peer"
	}
	return text
}

// roundedBytes formats a size in whole MiB, or in GiB with three digits.
func roundedBytes(bytes int64) string {
	if bytes < 1<<30 {
		return fmt.Sprintf("%d MiB", bytes>>20)
	}
	return fmt.Sprintf("%.3g GiB", float64(bytes)/(1<<30))
}
