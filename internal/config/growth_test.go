package config

import (
	"fmt"
	"iter"
	"math"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// node returns a fitted node with these settings.
func (s settings070) node() *Node {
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
	n.Fit(s.Machine)
	return n
}

// comparable070 returns the limits of a node that release 0.7.0 had too.
func comparable070(n *Node) limits070 {
	l := n.Limits
	got := limits070{
		requests: l.RequestMemory, frame: l.MaxFrameBytes, cache: l.WALCacheBytes, remote: n.Budget(RemoteBudget),
		connections: int64(l.MaxConnections), perAddr: int64(l.MaxConnectionsPerAddr), openFiles: int64(l.MaxOpenFiles),
		fetch: l.FetchMemory, responses: l.ResponseMemory, decoded: l.DecodedMemory, inflate: l.InflateMemory,
		keys: l.CleanerMemory, groups: l.GroupMemory, producers: l.ProducerMemory,
		peerConnections: int64(l.PeerConnections), extents: int64(l.MaxExtents),
	}
	if hasPeers(n) {
		got.peer = l.PeerMemory
	}
	return got
}

// explicitLimits returns sets of explicit limits for a machine. Many are on either side of what fits.
func explicitLimits(m Machine) []limits070 {
	all := []limits070{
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
		all = append(all, limits070{requests: m.Memory / 100 * percent})
	}
	return all
}

// grid yields combinations of machines, peers, features and explicit limits.
func grid() iter.Seq[settings070] {
	var bases []settings070
	for _, mib := range []int64{256, 300, 512, 1023, 1024, 2048, 4096, 4097, 4300, 6000, 24_000, 256 << 10, 4 << 20} {
		for _, files := range []int64{1024, 4096, 12_000, 20_000, 65_536, 524_288, 1 << 30} {
			for _, peers := range []int64{0, 2, long.Or[int64](8, 99)} {
				m := Machine{Memory: mib << 20, Files: files}
				bases = append(bases, settings070{Machine: m, peers: peers}, settings070{Machine: m, peers: peers, bucket: true},
					settings070{Machine: m, peers: peers, bucket: true, apis: true, ssoGroups: true})
			}
		}
	}

	return func(yield func(settings070) bool) {
		for _, s := range bases {
			for _, s.limits070 = range explicitLimits(s.Machine) {
				if (s.bucket || s.remote == 0) && !yield(s) {
					return
				}
			}
		}
	}
}

func TestWhateverStartedWithRelease070StartsWithNoLowerLimits(t *testing.T) {
	outcomes := map[bool]int{}
	for s := range grid() {
		before, started := fit070(s)
		n := s.node()
		outcomes[started]++
		if starts := len(n.problems) == 0; starts != started {
			t.Fatalf("%+v: release 0.7.0 starts: %t; now: %v", s, started, n.problems)
		}
		if !started {
			continue
		}

		if need, parts := n.memoryNeeded(); need > s.Memory {
			t.Fatalf("%+v: too much memory: %s", s, parts)
		}
		if need, parts := n.filesNeeded(); need > s.Files {
			t.Fatalf("%+v: too many descriptors: %s", s, parts)
		}
		if problem := compareLimits(s, before, comparable070(n)); problem != "" {
			t.Fatalf("%+v: %s", s, problem)
		}
		if problem := checkDependentLimits(s, n); problem != "" {
			t.Fatalf("%+v: %s: %+v", s, problem, n.Limits)
		}

		// The collector's goal for a quiet node, and so the base sizes of its caches, are unchanged.
		if goal := min(80<<20+before.requests+before.cache+before.remote, n.mostGoal()); n.MemoryGoal(0, 0) != goal {
			t.Fatalf("%+v: the collector's goal is %d, want %d", s, n.MemoryGoal(0, 0), goal)
		}
	}

	t.Logf("%d combinations start, and %d do not", outcomes[true], outcomes[false])
	if outcomes[true] < 1000 || outcomes[false] < 1000 {
		t.Error("the grid does not cross the border of what starts")
	}
}

// compareLimits describes the first limit that is wrong. None may shrink, and only defaults above 4 GiB may grow.
func compareLimits(s settings070, before, now limits070) string {
	fields := reflect.TypeFor[limits070]()
	for i := range fields.NumField() {
		value := func(l limits070) int64 { return reflect.ValueOf(l).Field(i).Int() }
		mayGrow := value(s.limits070) == 0 && s.Memory > 4<<30
		if value(now) < value(before) || value(now) > value(before) && !mayGrow {
			return fmt.Sprintf("%s was %d, and is %d", fields.Field(i).Name, value(before), value(now))
		}
	}
	return ""
}

func TestDefaultsGrowInProportionToTheMemory(t *testing.T) {
	const factor = 16
	fit := func(memory int64) *Node {
		return settings070{Machine: Machine{Memory: memory, Files: 1 << 30}, peers: 2, bucket: true, apis: true}.node()
	}
	small, large := fit(usualMemory), fit(factor*usualMemory)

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
func checkDependentLimits(s settings070, n *Node) string {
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
	free := settings070{Machine: m}.node().Limits
	tight := settings070{Machine: m, limits070: limits070{cache: 54 << 30}}.node().Limits
	if tight.RequestMemory <= 2*defaultRequestMemory || tight.RequestMemory >= free.RequestMemory ||
		tight.MaxConnections <= 2*defaultMaxConnections || tight.MaxConnections >= free.MaxConnections {
		t.Errorf("beside a large cache: %+v\nwithout it: %+v", tight, free)
	}
}

func TestConnectionsGrowOnlyWithKnownDescriptors(t *testing.T) {
	l := settings070{Machine: Machine{Memory: 64 << 30}}.node().Limits
	if l.MaxConnections != defaultMaxConnections || l.MaxOpenFiles != defaultMaxOpenFiles || l.RequestMemory <= defaultRequestMemory {
		t.Errorf("%+v", l)
	}
}

// A memory limit can be a way to say "no limit". Kafka's configs for these counts have 32 bits.
func TestAHugeMemoryLimitOverflowsNothing(t *testing.T) {
	n := settings070{Machine: Machine{Memory: 1 << 62, Files: 1 << 40}, apis: true}.node()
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
