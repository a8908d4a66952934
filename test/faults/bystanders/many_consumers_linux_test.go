package bystanders

import (
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

// The benchmark has this many slow consumers, and as many that wait for fetch.min.bytes.
const (
	manyConsumers = 300
	slowRate      = 100 * kB
	measuredFor   = 20 * time.Second
)

// manyConsumerCases differ in where the slow consumers' records are, and how they travel.
var manyConsumerCases = []row{
	{name: "plaintext", load: slowConsumers(manyConsumers, slowRate), bystander: liveTraffic(kB)},
	{name: "tls", setup: setup{tls: true}, load: slowConsumers(manyConsumers, slowRate), bystander: liveTraffic(kB)},
	{name: "restarted", load: consumersAfterRestart, bystander: liveTraffic(kB)},
	{name: "single-endpoint", setup: singleEndpoint, load: slowConsumers(manyConsumers, slowRate), bystander: liveTraffic(kB)},
	{name: "single-endpoint-large", setup: singleEndpoint, load: slowConsumers(manyConsumers, slowRate), bystander: liveTraffic(900 * kB)},
	{name: "tiered", setup: setup{tiered: true}, load: slowTieredConsumers(manyConsumers, slowRate), bystander: liveTraffic(kB)},
	{name: "tiered-beside-tiered", setup: setup{tiered: true}, load: slowTieredConsumers(manyConsumers, slowRate), bystander: archiveReader},
	{name: "share-groups", load: slowShareConsumers(manyConsumers, slowRate), bystander: liveTraffic(kB)},
}

// TestManyConsumers is a benchmark. It reports a bystander's latency alone and beside the crowd, on nodes with 1 GiB.
func TestManyConsumers(t *testing.T) {
	server := os.Getenv("CHRONIK_MANY_CONSUMERS")
	switch server {
	case "":
		t.Skip("make suite NAME=bench-consumers runs this benchmark")
	case "chronik":
		server = harness.BuildForTest(t)
	}

	for _, c := range manyConsumerCases {
		t.Run(c.name, func(t *testing.T) {
			c.setup.memory = "1GiB"
			r := newRig(t, server, c.setup)
			work := c.bystander(r)
			harness.Within(t, setupTimeout, work)
			alone := measure(t, work, measuredFor)

			c.load(r)
			waitingConsumers(manyConsumers)(r)
			r.awaitCrowd()
			harness.Within(t, setupTimeout, work)

			beside := measure(t, work, measuredFor)
			t.Logf("p50 %v and p99 %v alone; p50 %v, p99 %v and worst %v beside the crowd",
				percentile(alone, 50), percentile(alone, 99), percentile(beside, 50), percentile(beside, 99), beside[len(beside)-1])

			harness.Check(t, r.crowd.failure())
			if !r.isKafka {
				r.checkNode("")
			}
		})
	}
}

func percentile(ascending []time.Duration, percent int) time.Duration {
	return ascending[(len(ascending)-1)*percent/100]
}

// consumersAfterRestart replay records that the node has not verified yet.
func consumersAfterRestart(r *rig) {
	r.createBacklog("backlog", 10*kB)
	node := r.cluster.Node(1)
	harness.Check(r.t, node.Terminate(r.context()))
	harness.Check(r.t, node.Start())
	poll.NoError(r.t, setupTimeout, func() error { return r.client("setup").Ping(r.context()) })

	r.crowd.add(manyConsumers, consuming(slowRate, kgo.ConsumeTopics("backlog")))
}
