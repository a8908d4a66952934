package config

import (
	"fmt"
	"math"
	"strings"
)

// Machine describes the resources that the process may use. Zero means unknown: no limit is adapted
// to it.
type Machine struct {
	Memory int64 // bytes: the machine's, or its control group's if that is less
	Files  int64 // open descriptors (RLIMIT_NOFILE)
}

const (
	// baseMemory is the memory that a node needs outside its limits: code, indexes, stacks.
	baseMemory = 56 << 20
	// steadyMemory is baseMemory plus uncollected garbage.
	steadyMemory = 80 << 20
	// MinMemory is the least memory that a node runs with.
	MinMemory = 256 << 20
	// leastInflateMemory is enough to decompress the batches that client libraries send at their
	// usual levels: zstd with windows of up to 8 MiB, lz4 with blocks of 4 MiB.
	leastInflateMemory = 20 << 20
	// connectionMemory is the memory of an idle connection: two stacks, a read buffer, its queue.
	connectionMemory = 40 << 10
	// LeastFrameBytes is the smallest limit for requests that a node chooses by itself. It has room
	// for the largest batch and the rest of its request.
	LeastFrameBytes = MaxBatchBytes + 1<<20
	// leastProducerMemory is the floor when producer state memory is reduced to fit explicit limits.
	leastProducerMemory = 16 << 20
	// leastPeerBytes is the minimum of Limits.PeerMemory, which replication needs, even if memory is scarce.
	leastPeerBytes = 4 << 20

	// baseFiles is the number of file descriptors reserved for listeners, locks, the event queue, directories being
	// synced, profiles, and deleted files whose space is being freed.
	baseFiles = 128
	// AdminConnections bounds the connections to the admin port.
	AdminConnections = 128
	// codeMemory is the resident part of the program's code and constants. A busy node has about 35 MiB (RssFile).
	codeMemory = 40 << 20
	// leastConnections is the lowest limit on connections that Fit sets.
	leastConnections = 64
	// mostOpenFiles caps the automatic increase of MaxOpenFiles.
	mostOpenFiles = 32 << 10
	// leastExtents and mostExtents bound MaxExtents. baseFiles already includes leastExtents.
	leastExtents, mostExtents = 32, 4096
)

// Fit reduces the default limits until they fit the memory and file descriptors of the process. If
// explicit limits do not fit, it records a problem, so call Validate afterwards. It returns messages
// for the log.
func (n *Node) Fit(m Machine) (notes []string) {
	yieldKafkaLimits(n, m)
	return append(n.fitMemory(m.Memory), n.fitFiles(m.Files)...)
}

func (n *Node) fitMemory(machine int64) (notes []string) {
	l := &n.Limits
	own := n.given["memory-limit"]
	if !own {
		l.MemoryLimit = machine
	}
	total := l.MemoryLimit
	switch {
	case total == 0 && !own:
		return nil
	case total < MinMemory && own:
		n.problem("memory-limit", "%s is too little: a node needs at least %s", FormatBytes(total), FormatBytes(MinMemory))
		return nil
	case total < MinMemory:
		n.problem("memory-limit", "the process may use only %d MiB of memory here, but a node needs at least %s: "+
			"give it more", total>>20, FormatBytes(MinMemory))
		return nil
	}
	fit := func(flag string, v *int64, most int64) {
		if n.given[flag] || *v <= most {
			return
		}
		*v = most &^ (1<<10 - 1)
		if flag != "" {
			notes = append(notes, fmt.Sprintf("--%s is reduced to %s, to fit into %d MiB of memory", flag, FormatBytes(*v), total>>20))
		}
	}
	fit("request-memory", &l.RequestMemory, total/12)
	fit("max-request-bytes", &l.MaxFrameBytes, max(total/12, LeastFrameBytes))
	fit("wal-cache-bytes", &l.WALCacheBytes, total/16)
	if n.Remote.URL != "" {
		fit("remote-memory", &l.RemoteMemory, max((total-MinMemory)/10, 8<<20))
	}
	fit("", &l.FetchMemory, total/12)
	fit("", &l.DecodedMemory, total/20)
	fit("", &l.ResponseMemory, total/20)
	fit("", &l.InflateMemory, max(total/16, leastInflateMemory))
	if peers := int64(len(n.Members()) - 1); peers > 0 {
		fit("", &l.PeerMemory, max(total/12/peers, leastPeerBytes))
	}
	keys, forConns, producers := total/8, total/10, total/16
	if total < 1<<30 { // with less memory for keys, compaction takes more passes
		keys, forConns, producers = total/32, total/13, total/32
	}
	forConns -= n.adminHeaderMemory()
	fit("", &l.CleanerMemory, keys)
	fit("", &l.GroupMemory, total/32)
	fit("", &l.ProducerMemory, producers)
	if conns := int(forConns / connectionMemory); !n.given["max-connections"] && conns < l.MaxConnections {
		l.MaxConnections = conns
		notes = append(notes, fmt.Sprintf("--max-connections is reduced to %d, to fit into %d MiB of memory", conns, total>>20))
	}
	n.fitPerAddr()
	notes = append(notes, n.yieldMemory()...)
	if need, parts := n.memoryNeeded(); need > total {
		n.problem("memory-limit",
			"%d MiB is less than the %d MiB that the settings need (%s): raise the limit, or lower the settings",
			total>>20, need>>20, parts)
	}
	n.growStateBudgets()
	return notes
}

// growStateBudgets lets the budgets for the state that clients leave behind follow the node's memory. Groups and
// producers grow only into memory that the other limits leave, and memoryNeeded does not count open transactions. So
// all settings that an earlier release accepted still fit.
func (n *Node) growStateBudgets() {
	l := &n.Limits
	l.TransactionMemory = l.MemoryLimit / 32
	if l.MemoryLimit <= 4<<30 {
		return
	}

	grow := func(budget *int64, goal int64) {
		need, _ := n.memoryNeeded()
		*budget += max(min(goal-*budget, l.MemoryLimit-need), 0)
	}
	grow(&l.GroupMemory, l.MemoryLimit/32)
	grow(&l.ProducerMemory, l.MemoryLimit/16)
}

// yieldMemory reduces the memory for decompression and for producers, in proportion, if the given limits do not fit
// otherwise. Release d31a3a6 counted 36 MiB or more for the two, which is their minimum here. So each set of limits
// that this earlier release accepted still fits.
func (n *Node) yieldMemory() (notes []string) {
	l := &n.Limits
	need, _ := n.memoryNeeded()
	over := need - l.MemoryLimit
	inflate := max(l.InflateMemory-leastInflateMemory, 0)
	spare := inflate + max(l.ProducerMemory-leastProducerMemory, 0)
	if over <= 0 || over > spare {
		return nil
	}
	share := over * inflate / spare
	l.InflateMemory -= share
	l.ProducerMemory -= over - share
	return []string{fmt.Sprintf("the memory for decompressed batches is reduced to %d MiB, and that for idempotent producers to %d MiB, "+
		"to fit the limits that are set into %d MiB of memory", l.InflateMemory>>20, l.ProducerMemory>>20, l.MemoryLimit>>20)}
}

func (n *Node) fitPerAddr() {
	if !n.given["max-connections-per-addr"] {
		n.Limits.MaxConnectionsPerAddr = min(n.Limits.MaxConnectionsPerAddr, n.Limits.MaxConnections)
	}
}

// memoryNeeded returns the sum of all limits on memory, and a list of its parts.
func (n *Node) memoryNeeded() (total int64, parts string) {
	l := &n.Limits
	var text []string
	for _, p := range []struct {
		what  string
		bytes int64
	}{
		{"the node itself", baseMemory}, {"--request-memory", l.RequestMemory}, {"one request beyond it of --max-request-bytes", l.MaxFrameBytes},
		{"--wal-cache-bytes", l.WALCacheBytes}, {"responses", l.FetchMemory + l.ResponseMemory}, {"large requests decoded", l.DecodedMemory},
		{"--remote-memory", remoteMemory(n)},
		{"batches decompressed", l.InflateMemory}, {"compaction", l.CleanerMemory}, {"consumer groups", l.GroupMemory},
		{"idempotent producers", l.ProducerMemory}, {"the console's large headers", n.adminHeaderMemory()},
		{"peers", l.PeerMemory * int64(len(n.Members())-1)}, {fmt.Sprintf("%d connections", l.MaxConnections), int64(l.MaxConnections) * connectionMemory},
	} {
		if total += p.bytes; p.bytes > 0 {
			text = append(text, fmt.Sprintf("%s %d", p.what, p.bytes>>20))
		}
	}
	return total, strings.Join(text, ", ")
}

// MemoryGoal returns the number of bytes that the garbage collector should keep the process below.
// It is the sum of the memory for normal operation and of held, the memory that compaction's keys and
// idempotent producers take at the moment. The goal leaves room for as much garbage as there are
// live bytes, which grow with partitions, groups and connections: with less the collector would run
// all the time. The goal is at most nine tenths of the process's memory limit, because freed memory
// counts until it is returned to the system. The program's own code is subtracted from that bound,
// because the collector does not count it.
func (n *Node) MemoryGoal(held, live int64) int64 {
	// The factor 5/2 includes half of live for memory outside the heap.
	goal := max(steadyMemory+n.Limits.RequestMemory+n.Limits.WALCacheBytes+remoteMemory(n)+held, steadyMemory+live*5/2)
	if n.Limits.MemoryLimit > 0 {
		goal = min(goal, n.mostGoal())
	}
	return goal
}

// mostGoal returns the highest goal for the garbage collector that the memory limit allows.
func (n *Node) mostGoal() int64 { return n.Limits.MemoryLimit/10*9 - codeMemory }

const (
	// idleReplicaMemory is the memory of a partition's replica without traffic, measured with
	// 10,000 replicas on each node by go run ./bench -partitions 10000 restart.
	idleReplicaMemory = 16 << 10
	// replicaMemory is the memory of a replica including garbage and records in flight.
	replicaMemory = 40 << 10
)

// ReplicaCapacity returns how many partition replicas fit into half of the node's memory.
func (n *Node) ReplicaCapacity() int {
	if n.Limits.MemoryLimit <= 0 {
		return math.MaxInt
	}
	return int(n.Limits.MemoryLimit / 2 / replicaMemory)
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
// node. They leave room for all requests in flight, and a stalled partition leaves room for the others. Both are 0 if
// the memory limit is unknown.
func (n *Node) PendingWrites() (partition, node int64) {
	l := &n.Limits
	if l.MemoryLimit <= 0 {
		return 0, 0
	}
	node = min(max(l.MemoryLimit/4, (l.RequestMemory+l.MaxFrameBytes)*4/3), 512<<20)
	return min(node*3/4, 128<<20), node
}

func (n *Node) fitFiles(files int64) (notes []string) {
	if files <= 0 {
		return nil
	}
	l := &n.Limits
	if most := int(files / 4); !n.given["max-open-files"] && l.MaxOpenFiles > most {
		l.MaxOpenFiles = most
		notes = append(notes, fmt.Sprintf("--max-open-files is reduced to %d, to fit into %d file descriptors (ulimit -n)", most, files))
	}
	l.MaxExtents = leastExtents
	n.fitPeerConnections(files)
	without, _ := n.filesNeeded()
	l.MaxExtents = int(min(leastExtents+max(files-without, 0)/4, mostExtents)) // a quarter of the spare descriptors
	n.useSpareFiles(files)
	need, parts := n.filesNeeded()
	if over := need - files; over > 0 && !n.given["max-connections"] && int64(l.MaxConnections)-over >= leastConnections {
		l.MaxConnections -= int(over)
		notes = append(notes, fmt.Sprintf("--max-connections is reduced to %d, to fit into %d file descriptors (ulimit -n)", l.MaxConnections, files))
		n.fitPerAddr()
		return notes
	}
	if need > files {
		n.problem("max-connections", "%d file descriptors are needed (%s), and the process may have %d: "+
			"raise that (ulimit -n %d), or lower --max-connections or --max-open-files",
			need, parts, files, need)
	}
	return notes
}

// useSpareFiles keeps more segment files open if the process may have them and --max-open-files is
// not set. A log that opens a file beyond the limit has to close another first, and to sync it if
// it has new records.
func (n *Node) useSpareFiles(files int64) {
	if n.given["max-open-files"] {
		return
	}
	l := &n.Limits
	need, _ := n.filesNeeded()
	spare := (files - need) / 5 * 4 // a quarter more may be open for a while
	l.MaxOpenFiles = min(l.MaxOpenFiles+int(max(spare, 0)), max(l.MaxOpenFiles, mostOpenFiles))
}

// filesNeeded returns the most file descriptors that a node uses, and a list of their uses.
func (n *Node) filesNeeded() (total int64, parts string) {
	l := &n.Limits
	segments := int64(l.MaxOpenFiles) * 5 / 4 // a quarter more is open while all of them have unflushed data
	wal := l.WALMaxBytes*3/2/max(l.WALFileBytes, 1) + 4 + int64(l.MaxExtents-leastExtents)
	peers := int64(0)
	if len(n.Members()) > 1 || n.RaftAddr != "" {
		peers = n.peerFiles()
	}
	others := int64(baseFiles + AdminConnections)
	if n.Registry.Addr != "" {
		others += RegistryConnections
	}
	if n.HTTP.Addr != "" {
		others += HTTPConnections
	}
	total = others + segments + wal + peers + int64(l.MaxConnections)
	return total, fmt.Sprintf("%d connections, %d segments, %d of the log, %d for peers, %d for others", l.MaxConnections, segments, wal, peers, others)
}

// problem adds a problem for Validate to report.
func (n *Node) problem(flag, format string, args ...any) {
	n.problems = append(n.problems, Problem{Flag: flag, Text: fmt.Sprintf(format, args...)})
}
