package config

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// fitted returns the configuration from flags, fitted to a machine.
func fitted(t *testing.T, m Machine, flags ...string) (n *Node, notes []string) {
	t.Helper()
	n = Default()
	fs := pflag.NewFlagSet("x", pflag.ContinueOnError)
	Flags(fs, n)
	if err := fs.Parse(flags); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(n, fs, nil, nil); err != nil {
		t.Fatal(err)
	}
	return n, n.Fit(m)
}

// On a common machine the documented defaults apply, without a note.
func TestRoomyMachinesChangeNothing(t *testing.T) {
	n, notes := fitted(t, Machine{Memory: 4 << 30, Files: 20_000})
	want := Default().Limits
	want.MemoryLimit, want.MaxOpenFiles, want.MaxExtents = 4<<30, n.Limits.MaxOpenFiles, n.Limits.MaxExtents // these get spare descriptors
	want.TransactionalIDMemory = (4 << 30) / 3
	want.TransactionMemory = 128 << 20
	if n.Limits != want || len(notes) != 0 || n.Validate() != nil {
		t.Errorf("%+v\nnot\n%+v\n%q, %v", n.Limits, want, notes, n.Validate())
	}
	n, notes = fitted(t, Machine{})
	if n.Limits != Default().Limits || len(notes) != 0 {
		t.Errorf("a machine that nothing is known of: %+v, %q", n.Limits, notes)
	}
}

func TestMemoryHighLowersOnlyBuffersAndTheCollectorsGoal(t *testing.T) {
	flags := []string{"--http-addr", "a:3", "--http-access", "everyone",
		"--node-id", "1", "--peers", "1@a:1,2@b:1,3@c:1", "--raft-addr", "a:1", "--advertised-kafka-addr", "a:2"}
	machine := Machine{Memory: 64 << 30, Files: 1 << 20}
	whole, _ := fitted(t, machine, flags...)

	for _, high := range []int64{1 << 20, 512 << 20, 8 << 30, 128 << 30} {
		machine.MemoryHigh = high
		n, _ := fitted(t, machine, flags...)
		if err := n.Validate(); err != nil {
			t.Fatalf("memory.high %d: %v", high, err)
		}

		size := min(max(high, MinMemory), machine.Memory)
		small, _ := fitted(t, Machine{Memory: size, Files: machine.Files}, flags...)
		for b := range budgetCount {
			want := whole.Budget(b)
			if budgetRules[b].buffer {
				want = small.Budget(b)
			}
			// Uncommitted writes keep room for the largest request.
			if got := n.Budget(b); got != want && b != pendingWriteBudget {
				t.Errorf("memory.high %d: %s has %d bytes, want %d", high, budgetRules[b].name, got, want)
			}
		}
		if n.MostReplicas() != whole.MostReplicas() || n.ReplicaCapacity() != whole.ReplicaCapacity() {
			t.Errorf("memory.high %d: %d replicas fit", high, n.ReplicaCapacity())
		}

		if goal := n.MemoryGoal(0, size/4); goal > size {
			t.Errorf("memory.high %d: the collector's goal is %d", high, goal)
		}
		if goal := n.MemoryGoal(0, 16<<30); goal < 24<<30 {
			t.Errorf("memory.high %d: the goal %d leaves the collector no room beside 16 GiB of live data", high, goal)
		}
	}

	machine.MemoryHigh = 512 << 20
	if n, _ := fitted(t, machine, "--memory-limit", "2GiB"); n.BufferMemory() != 2<<30 {
		t.Errorf("an explicit limit counts as %d", n.BufferMemory())
	}
}

// For any memory limit, the sum of all limits must fit into it.
func TestLimitsFitTheMemory(t *testing.T) {
	for _, mib := range []int64{256, 300, 400, 512, 700, 1000, 1024, 2048} {
		for _, peers := range []string{"", "1@a:1,2@b:1,3@c:1", "1@a:1,2@b:1,3@c:1,4@d:1,5@e:1"} {
			flags := []string{"--memory-limit", FormatBytes(mib << 20)}
			if peers != "" {
				flags = append(flags, "--node-id", "1", "--peers", peers, "--raft-addr", "a:1", "--advertised-kafka-addr", "a:2")
			}
			n, _ := fitted(t, Machine{Memory: 64 << 30, Files: 1 << 20}, flags...)
			if err := n.Validate(); err != nil {
				t.Errorf("%d MiB, peers %q: %v", mib, peers, err)
				continue
			}
			if need, parts := n.memoryNeeded(); need > mib<<20 || !strings.Contains(parts, "compaction") {
				t.Errorf("%d MiB, peers %q: %d MiB needed: %s", mib, peers, need>>20, parts)
			}
			if n.MemoryGoal(n.Limits.CleanerMemory, mib<<20) > mib<<20/10*9 ||
				n.Limits.MaxConnections < leastConnections || n.Limits.MaxConnectionsPerAddr > n.Limits.MaxConnections {
				t.Errorf("%d MiB: goal %d, limits %+v", mib, n.MemoryGoal(0, 0), n.Limits)
			}
		}
	}
}

func TestWhatDoesNotFitIsSaid(t *testing.T) {
	for name, c := range map[string]struct {
		m     Machine
		flags []string
		words []string
	}{
		"a small limit":   {Machine{}, []string{"--memory-limit", "128MiB"}, []string{"--memory-limit", "128MiB is too little", "256MiB"}},
		"none":            {Machine{Memory: 1 << 40}, []string{"--memory-limit", "0"}, []string{"--memory-limit", "too little"}},
		"a small machine": {Machine{Memory: 100 << 20}, nil, []string{"--memory-limit", "100 MiB of memory here", "give it more"}},
		"large settings": {Machine{}, []string{"--memory-limit", "512MiB", "--request-memory", "500MiB"},
			[]string{"--memory-limit", "512 MiB is less than", "--request-memory 500", "lower"}},
		"nonsense":        {Machine{}, []string{"--memory-limit", "much"}, []string{"--memory-limit", "512MiB", "\"much\""}[:1]},
		"few descriptors": {Machine{Files: 256}, nil, []string{"--max-connections", "256", "ulimit -n"}},
		"too many of our own": {Machine{Files: 4096}, []string{"--max-connections", "10000"},
			[]string{"file descriptors are needed", "10000 connections", "the process may have 4096", "ulimit -n",
				"--max-connections"}},
	} {
		n, _ := fitted(t, c.m, c.flags...)
		err := n.Validate()
		if err == nil {
			t.Errorf("%s: valid", name)
			continue
		}
		for _, w := range c.words {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: %q is not in %v", name, w, err)
			}
		}
	}
}

// The usual limits of 1,024 and 4,096 descriptors are enough to start. Limits that were not set are
// reduced to fit, with a note.
func TestLimitsFitTheDescriptors(t *testing.T) {
	for _, files := range []int64{1024, 4096} {
		n, notes := fitted(t, Machine{Files: files})
		if err := n.Validate(); err != nil {
			t.Errorf("%d: %v", files, err)
		}
		if need, parts := n.filesNeeded(); need > files || len(notes) == 0 || !strings.Contains(strings.Join(notes, " "), "ulimit -n") {
			t.Errorf("%d: %d needed (%s), notes %q", files, need, parts, notes)
		}
		if n.Limits.MaxConnectionsPerAddr > n.Limits.MaxConnections {
			t.Errorf("%d: %+v", files, n.Limits)
		}
	}
}

func TestExtentsGetSpareDescriptors(t *testing.T) {
	for files, want := range map[int64]int{1024: leastExtents, 1 << 20: mostExtents} {
		if n, _ := fitted(t, Machine{Files: files}); n.Limits.MaxExtents != want {
			t.Errorf("%d descriptors: %d extents", files, n.Limits.MaxExtents)
		}
	}
}

// With thousands of partitions, a node that may keep their files open does.
func TestSpareDescriptorsAreForSegments(t *testing.T) {
	for files, want := range map[int64]int{1 << 20: usualOpenFiles, 20_000: 6000, 11_500: defaultMaxOpenFiles - 1} {
		n, _ := fitted(t, Machine{Files: files})
		if need, parts := n.filesNeeded(); need > files || n.Limits.MaxOpenFiles <= want-1 {
			t.Errorf("%d descriptors: %d segment files may be open; %d are needed (%s)", files, n.Limits.MaxOpenFiles, need, parts)
		}
	}
	if n, _ := fitted(t, Machine{Files: 1 << 20}, "--max-open-files", "100"); n.Limits.MaxOpenFiles != 100 {
		t.Errorf("--max-open-files 100 became %d", n.Limits.MaxOpenFiles)
	}
}

func TestPendingWritesFitTheMemoryLimit(t *testing.T) {
	for _, c := range []struct{ limit, requests, partition, node int64 }{ // in MiB
		{0, 48, 0, 0}, {256, 42, 48, 64}, {256, 60, 60, 80}, {1024, 133, 128, 256}, {4096, 148, 128, 512}, {8192, 196, 128, 1024},
	} {
		n := &Node{Limits: Limits{MemoryLimit: c.limit << 20, RequestMemory: c.requests << 20}}
		if partition, node := n.PendingWrites(); partition>>20 != c.partition || node>>20 != c.node {
			t.Errorf("%+v: got %d and %d MiB", c, partition>>20, node>>20)
		}
	}
}

func TestBudgetsForClientStateGrowWithTheMemory(t *testing.T) {
	for _, memory := range []int64{1 << 30, 4 << 30, 23 << 30, 256 << 30} {
		n, _ := fitted(t, Machine{Memory: memory})
		if l := n.Limits; l.GroupMemory != memory/32 || l.TransactionMemory != memory/32 || l.ProducerMemory != memory/16 {
			t.Errorf("%d GiB: %+v", memory>>30, l)
		}
	}
}
