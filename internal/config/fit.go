package config

import "fmt"

// Machine describes the resources that the process may use. Zero means unknown: no limit is adapted
// to it.
type Machine struct {
	Memory int64 // bytes: the machine's, or its control group's if that is less
	Files  int64 // open descriptors (RLIMIT_NOFILE)
	// MemoryHigh is the number of bytes above which the kernel slows the process down (memory.high of cgroup v2).
	MemoryHigh int64
}

const (
	// baseFiles is the number of file descriptors reserved for listeners, locks, the event queue, directories being
	// synced, profiles, and deleted files whose space is being freed.
	baseFiles = 128
	// AdminConnections bounds the connections to the admin port.
	AdminConnections = 128
	// leastConnections is the lowest limit on connections that Fit sets.
	leastConnections = 64
	// usualOpenFiles caps the automatic increase of MaxOpenFiles, up to usualMemory.
	usualOpenFiles = 32 << 10
	// leastExtents and mostExtents bound MaxExtents. baseFiles already includes leastExtents.
	leastExtents, mostExtents = 32, 4096
)

// Fit reduces or raises the default limits to suit the memory and file descriptors of the process. If
// explicit limits do not fit, it records a problem, so call Validate afterwards. It returns messages
// for the log.
func (n *Node) Fit(m Machine) (notes []string) {
	yieldKafkaLimits(n, m)
	return n.Conceal(n.fit(m))
}

// fit is Fit after it has decided which of Kafka's configs count as explicit.
func (n *Node) fit(m Machine) (notes []string) {
	notes = n.fitMemory(m)
	notes = append(notes, n.fitFiles(m.Files)...)
	n.grow(m.Files)
	return notes
}

func (n *Node) fitPerAddr() {
	if !n.given["max-connections-per-addr"] {
		n.Limits.MaxConnectionsPerAddr = min(n.Limits.MaxConnectionsPerAddr, n.Limits.MaxConnections)
	}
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
	l.MaxOpenFiles = min(l.MaxOpenFiles+int(max(spare, 0)), max(l.MaxOpenFiles, usualOpenFiles))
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
		others += int64(l.RegistryConnections)
	}
	if n.HTTP.Addr != "" {
		others += int64(l.HTTPConnections)
	}
	total = others + segments + wal + peers + int64(l.MaxConnections)
	return total, fmt.Sprintf("%d connections, %d segments, %d of the log, %d for peers, %d for others", l.MaxConnections, segments, wal, peers, others)
}

// problem adds a problem for Validate to report.
func (n *Node) problem(flag, format string, args ...any) {
	n.problems = append(n.problems, Problem{Flag: flag, Text: fmt.Sprintf(format, args...)})
}
