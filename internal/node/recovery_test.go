package node

import (
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
)

// Two of three voters are lost, with the only replica of a queue. The fourth node keeps running.
func TestARunningSurvivorFollowsARecovery(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 4, quickShares, func(c *config.Node) {
		c.Kafka["offsets.topic.replication.factor"], c.Kafka[config.PartitionBalance] = "4", "false"
	})
	j := startJobs(t, nodes, 1)
	j.subscribe()
	j.send(3)
	first, survivors := nodes[0], []*testNode{nodes[0], nodes[3]}
	j.await("replicas", "[2]", func() any {
		first.core.Load().controller.Reassign(testContext(t), []controller.Reassignment{{Topic: "jobs", Nodes: []int32{2}}}, false)
		return first.image().Topics.At("jobs").Partitions[0].Nodes()
	})
	j.await("progress", "[0+3]", j.progress)
	stopAll(nodes[:3])
	first.scheduleRecovery(4)
	first.start()
	j.await("pending recoveries", 0, func() any { return first.image().PendingRecoveries })
	j.await("the kept node's incarnation", first.image().Incarnation, func() any { return nodes[3].image().Incarnation })
	j.c = client(t, survivors)
	j.send(1)
	j.await("progress", "[0+1]", j.progress)

	startFenced(t, nodes[1:3]...)
}
