package sim

import (
	"runtime"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/health"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// idleCost is what an idle node uses. CPU time and memory include the simulator's share.
type idleCost struct {
	cpu       time.Duration // per second
	heapBytes uint64
	// average and busiest are what the nodes send per second. The busiest node is the metadata leader.
	average, busiest engine.Traffic
}

func liveHeap() uint64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

// startIdle starts a cluster in three racks, with a user and nine replicas on each node, and lets it come to rest.
func startIdle(nodes int) *world {
	set := benchSettings()
	set.nodes = nodes
	set.topics = nil
	set.producers = 0
	set.netDelay = ms
	for i := range nodes {
		set.sharedRacks = append(set.sharedRacks, string(rune('a'+i%3)))
	}

	w := newWorldOf(Options{Seed: 1}, set, nil)
	w.lostMajority = true // The periodic checks would count as CPU time of the nodes.
	for _, n := range w.Nodes {
		n.Boot(-1, vfs.LoseUnsynced())
	}
	w.createTimedTopic(int32(3 * nodes))
	w.CreateSuperUser()
	w.Run(7*time.Second, nil)
	return w
}

func measureIdle(t *testing.T, nodes int) (cost idleCost) {
	const seconds = 5 // All periodic messages repeat within this time.
	defer engine.SeedRandom(1)()
	heapBefore := liveHeap()
	w := startIdle(nodes)
	defer w.StopAll()

	for _, n := range w.Nodes {
		n.Sent = engine.Traffic{}
	}
	cpuBefore := health.ProcessUsage().Processor
	w.Run(seconds*time.Second, nil)
	cost.cpu = (health.ProcessUsage().Processor - cpuBefore) / time.Duration(nodes*seconds)
	cost.heapBytes = (liveHeap() - heapBefore) / uint64(nodes)
	if w.Failed != nil || !w.allRegistered() {
		t.Fatalf("%d nodes do not run: %v", nodes, w.Failed)
	}

	for _, n := range w.Nodes {
		cost.average.Messages += n.Sent.Messages
		cost.average.Bytes += n.Sent.Bytes
		cost.busiest.Messages = max(cost.busiest.Messages, n.Sent.Messages/seconds)
		cost.busiest.Bytes = max(cost.busiest.Bytes, n.Sent.Bytes/seconds)
	}
	cost.average.Messages /= nodes * seconds
	cost.average.Bytes /= nodes * seconds
	t.Logf("%d nodes: CPU %v/s, heap %d KiB, sent per second %+v, by the busiest node %+v",
		nodes, cost.cpu, cost.heapBytes>>10, cost.average, cost.busiest)
	return cost
}

// CPU time is only logged, because it depends on the machine's caches and on what else runs.
func TestAnIdleNodesCostGrowsLinearlyAtMost(t *testing.T) {
	long.Test(t)
	const few = 10
	small := measureIdle(t, few)
	large := measureIdle(t, config.MaxNodes)

	const limit = 1.03 * (config.MaxNodes - 1) / (few - 1) // the growth in peers, with a margin for timing
	for what, growth := range map[string]float64{
		"memory":                      float64(large.heapBytes) / float64(small.heapBytes),
		"messages":                    float64(large.average.Messages) / float64(small.average.Messages),
		"bytes":                       float64(large.average.Bytes) / float64(small.average.Bytes),
		"the busiest node's messages": float64(large.busiest.Messages) / float64(small.busiest.Messages),
		"the busiest node's bytes":    float64(large.busiest.Bytes) / float64(small.busiest.Bytes),
	} {
		if growth > limit {
			t.Errorf("%s: %.1f times as much", what, growth)
		}
	}
}
