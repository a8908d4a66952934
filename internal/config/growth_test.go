package config

import (
	"fmt"
	"iter"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// setup has the settings that the limits depend on.
type setup struct {
	Machine
	peers                   int64 // other nodes
	bucket, apis, ssoGroups bool
	explicit
}

// explicit has limits in bytes, or as counts. A limit of 0 is not set.
type explicit struct {
	requests, frame, cache, remote, connections, perAddr, openFiles int64
}

// node returns a fitted node with these settings.
func (s setup) node() *Node {
	n := s.unfitted()
	n.Fit(s.Machine)
	return n
}

func (s setup) unfitted() *Node {
	n := Default()
	n.NodeID = 1
	for id := range int32(s.peers) {
		n.Peers = append(n.Peers, Peer{ID: id + 2})
	}
	if s.bucket {
		n.Remote.URL = "file:bucket"
	}
	if s.apis {
		n.HTTP.Addr = "localhost:8082"
		n.Registry.Addr = "localhost:8081"
	}
	if s.ssoGroups {
		n.OIDC.GroupsClaim = "groups"
	}

	for flag, value := range map[string]int64{
		"request-memory": s.requests, "max-request-bytes": s.frame, "wal-cache-bytes": s.cache, "remote-memory": s.remote,
		"max-connections": s.connections, "max-connections-per-addr": s.perAddr, "max-open-files": s.openFiles,
	} {
		if value != 0 {
			n.Set(flag, strconv.FormatInt(value, 10))
		}
	}
	return n
}

// explicitLimits returns sets of explicit limits for a machine. Many are on either side of what fits.
func explicitLimits(m Machine) []explicit {
	all := []explicit{
		{},
		{requests: 48 << 20, cache: 32 << 20, connections: 10_000, perAddr: 2000, openFiles: 32 << 10}, // equal to defaults
		{requests: 16 << 20, frame: 1 << 20, cache: 1 << 20, connections: 100, openFiles: 16},
		{frame: 1 << 30},
		{perAddr: 50_000},
		{remote: 256 << 20},
		{remote: m.Memory / 2},
		{cache: m.Memory / 2, requests: m.Memory / 4},
		{connections: m.Memory / 2 / (40 << 10)},
		{connections: m.Files / 2},
		{connections: m.Files - 700, openFiles: 16},
		{openFiles: m.Files / 4 * 3},
	}
	for _, percent := range []int64{25, 45, 60, 70, 80, 90, 97} {
		all = append(all, explicit{requests: m.Memory / 100 * percent})
	}
	return all
}

// grid yields combinations of machines, peers, features and explicit limits.
func grid() iter.Seq[setup] {
	var bases []setup
	for _, mib := range []int64{256, 300, 512, 1023, 1024, 2048, 4096, 4097, 4300, 6000, 24_000, 256 << 10, 4 << 20} {
		for _, files := range []int64{1024, 4096, 12_000, 20_000, 65_536, 524_288, 1 << 30} {
			for _, peers := range []int64{0, 2, long.Or[int64](8, 99)} {
				m := Machine{Memory: mib << 20, Files: files}
				bases = append(bases, setup{Machine: m, peers: peers}, setup{Machine: m, peers: peers, bucket: true},
					setup{Machine: m, peers: peers, bucket: true, apis: true, ssoGroups: true})
			}
		}
	}

	return func(yield func(setup) bool) {
		for _, s := range bases {
			for _, s.explicit = range explicitLimits(s.Machine) {
				if (s.bucket || s.remote == 0) && !yield(s) {
					return
				}
			}
		}
	}
}

func TestGrowthStaysWithinTheMachine(t *testing.T) {
	outcomes := map[bool]int{}
	for s := range grid() {
		n := s.node()
		starts := len(n.problems) == 0
		outcomes[starts]++
		if !starts {
			continue
		}

		if need, parts := n.memoryNeeded(); need > s.Memory {
			t.Fatalf("%+v: too much memory: %s", s, parts)
		}
		if need, parts := n.filesNeeded(); need > s.Files {
			t.Fatalf("%+v: too many descriptors: %s", s, parts)
		}
		if problem := checkExplicitLimits(s, n); problem != "" {
			t.Fatalf("%+v: %s", s, problem)
		}
		if problem := checkDependentLimits(s, n); problem != "" {
			t.Fatalf("%+v: %s: %+v", s, problem, n.Limits)
		}
	}

	t.Logf("%d combinations start, and %d do not", outcomes[true], outcomes[false])
	if outcomes[true] < 1000 || outcomes[false] < 1000 {
		t.Error("the grid does not cross the border of what starts")
	}
}

// checkExplicitLimits describes a limit that was set, and has changed.
func checkExplicitLimits(s setup, n *Node) string {
	given := s.unfitted()
	for flag := range given.given {
		get := settingNamed(flag).get
		if get(n) != get(given) {
			return fmt.Sprintf("--%s was set to %s, and is %s", flag, get(given), get(n))
		}
	}
	return ""
}

func TestDefaultsGrowInProportionToTheMemory(t *testing.T) {
	const factor = 16
	fit := func(memory int64) *Node {
		return setup{Machine: Machine{Memory: memory, Files: 1 << 30}, peers: 2, bucket: true, apis: true}.node()
	}
	small, large := fit(usualMemory), fit(factor*usualMemory)

	// The collector's goal for a quiet node, and so the base sizes of its caches, do not grow.
	if small.MemoryGoal(0, 0) != large.MemoryGoal(0, 0) {
		t.Errorf("the collector's goal has grown from %d to %d", small.MemoryGoal(0, 0), large.MemoryGoal(0, 0))
	}

	for b := range budgetCount {
		r := &budgetRules[b]
		want := small.Budget(b)
		if r.grows || r.usual == 0 {
			want *= factor
		}
		if got := large.Budget(b); got < want || got > want+factor {
			t.Errorf("%s: %d bytes, want %d", r.name, got, want)
		}
	}

	counts := func(l Limits) []int {
		return []int{l.MaxConnections, l.MaxConnectionsPerAddr, l.HTTPConnections, l.RegistryConnections, l.Sessions,
			l.SessionPartitions, l.PeerCalls, l.MaxOpenFiles}
	}
	for i, count := range counts(large.Limits) {
		if count != factor*counts(small.Limits)[i] {
			t.Errorf("the limits have grown from %v to %v", counts(small.Limits), counts(large.Limits))
		}
	}
}

// checkDependentLimits describes the first limit that has not grown with one that it depends on.
func checkDependentLimits(s setup, n *Node) string {
	l := n.Limits
	_, pending := n.PendingWrites()
	switch {
	case s.requests == 0 && s.frame == 0 && pending < l.RequestMemory+l.MaxFrameBytes:
		return fmt.Sprintf("admitted requests would be rejected at %d bytes of pending writes", pending)
	case s.perAddr == 0 && l.MaxConnectionsPerAddr > max(2000, l.MaxConnections/5):
		return "one address may take more than a fifth of the connections"
	case s.connections == 0 && l.Sessions < l.MaxConnections/5:
		return "the connections have outgrown the sessions"
	}
	return ""
}

func TestExplicitLimitsLeaveLessRoomForGrowth(t *testing.T) {
	m := Machine{Memory: 64 << 30, Files: 1 << 30}
	free := setup{Machine: m}.node().Limits
	tight := setup{Machine: m, explicit: explicit{cache: 54 << 30}}.node().Limits
	if tight.RequestMemory <= 2*defaultRequestMemory || tight.RequestMemory >= free.RequestMemory ||
		tight.MaxConnections <= 2*defaultMaxConnections || tight.MaxConnections >= free.MaxConnections {
		t.Errorf("beside a large cache: %+v\nwithout it: %+v", tight, free)
	}
}

func TestConnectionsGrowOnlyWithKnownDescriptors(t *testing.T) {
	l := setup{Machine: Machine{Memory: 64 << 30}}.node().Limits
	if l.MaxConnections != defaultMaxConnections || l.MaxOpenFiles != defaultMaxOpenFiles || l.RequestMemory <= defaultRequestMemory {
		t.Errorf("%+v", l)
	}
}

// A memory limit can be a way to say "no limit". Kafka's configs for these counts have 32 bits.
func TestAHugeMemoryLimitOverflowsNothing(t *testing.T) {
	n := setup{Machine: Machine{Memory: 1 << 62, Files: 1 << 40}, apis: true}.node()
	l := n.Limits
	for _, count := range []int{l.MaxConnections, l.MaxConnectionsPerAddr, l.HTTPConnections, l.SessionPartitions, l.PeerCalls, l.MaxOpenFiles} {
		if count <= 0 || count > math.MaxInt32 || len(n.problems) > 0 {
			t.Fatalf("%+v, %v", l, n.problems)
		}
	}
}

func TestTheReportSaysWhenDescriptorsHoldConnectionsBack(t *testing.T) {
	for files, want := range map[int64]bool{20_000: true, 1 << 20: false} {
		n := Default()
		n.Fit(Machine{Memory: 64 << 30, Files: files})
		notes := strings.Join(n.MemoryReport(), "\n")
		if strings.Contains(notes, "would allow 160000") != want {
			t.Errorf("%d descriptors: %q", files, notes)
		}
	}
}
