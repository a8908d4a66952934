package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// awaitFault waits until `cluster status` has a fault with a text, or none if that is empty.
func awaitFault(t *testing.T, nodes []*testNode, text string) {
	t.Helper()
	c := client(t, nodes)
	poll.NoError(t, bound, func() error {
		o, err := diagnose.ReadOverview(testContext(t), &uiclient.Cluster{Client: c, Admin: kadm.NewClient(c)})
		if err != nil {
			return err
		}
		if r := o.Report(); r.Healthy != (text == "") || !strings.Contains(fmt.Sprint(r.Findings), text) {
			return fmt.Errorf("want %q: %+v", text, r.Findings)
		}
		return nil
	})
}

func TestAdviceForTooLittleMemory(t *testing.T) {
	long.TestOrRace(t)
	nodes := newTestCluster(t, 1)
	n := nodes[0]
	startAll(nodes)
	defer stopAll(nodes)
	createTopics(t, client(t, nodes), 3, 1, "orders")
	n.stop()
	for n.cfg.Limits.MemoryLimit = 1; n.cfg.MostReplicas() < 2; {
		n.cfg.Limits.MemoryLimit += 1024
	}
	n.start()
	awaitFault(t, nodes, "node 1 has no memory to open orders-2 Restart it with more memory")
	awaitFault(t, nodes, "They need their replicas on node 1, which are closed")
	n.stop()
	n.cfg.Limits.MemoryLimit *= 2
	n.start()
	awaitFault(t, nodes, "")
}

func TestAdviceForDeadLettersWithoutATopic(t *testing.T) {
	long.TestOrRace(t)
	j := startJobs(t, newTestCluster(t, 1, quickShares), 1)
	j.configure(config.DeadLetterTopic, "dlq.jobs")
	j.subscribe()
	j.send(1)
	w := j.worker(j.nodes[0], "w")
	j.want("rejecting", []any{w.fetch(1), w.ack(0, 0, share.Reject)}, "[[0-0#1] 0]")
	awaitFault(t, j.nodes, `the dead letters of jobs-0 (topic "dlq.jobs" must exist, with `+config.DeadLetterEnable)
	createTopics(t, j.c, 1, 1, "dlq.jobs")
	alter(t, j.nodes, "dlq.jobs", set(config.DeadLetterEnable, "true"))
	awaitFault(t, j.nodes, "")
}
