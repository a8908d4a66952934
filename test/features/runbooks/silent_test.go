package runbooks

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/test/support/harness"
)

// hang stops a node's process without ending it. Its kernel goes on accepting connections.
func (c *cluster) hang(n *harness.Node) {
	c.t.Helper()
	if err := n.Signal(syscall.SIGSTOP); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = n.Signal(syscall.SIGCONT) })
}

// Every command works while a node hangs, even if it is the first node in --brokers. A consumer
// goes on, although this node was its coordinator.
func TestCommandsWorkWhileANodeHangs(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := startNodes(t, 3, "--remote-url", "file://"+t.TempDir())
	c.must(`chronik topic create orders -p 3 -r 3
		seq 100 | chronik produce orders
		chronik consume orders -g shop -n 10`)
	var coordinator *harness.Node
	harness.Within(t, bound, func(ctx context.Context) error {
		found := kadm.NewClient(c.client).FindGroupCoordinators(ctx, "shop")
		coordinator = c.Node(found["shop"].NodeID)
		return found["shop"].Err
	})
	brokers := coordinator.Kafka
	for _, n := range c.Nodes {
		if n != coordinator {
			brokers += "," + n.Kafka
		}
	}
	type result struct {
		out string
		err error
	}
	consumed := make(chan result, 1)
	go func() {
		out, err := c.shell("echo began; chronik consume orders -g shop -n 180")
		consumed <- result{out, err}
	}()
	harness.Within(t, bound, func(ctx context.Context) error { // it is a member
		for ctx.Err() == nil {
			groups, err := kadm.NewClient(c.client).DescribeGroups(ctx, "shop")
			if err == nil && len(groups["shop"].Members) == 1 && groups["shop"].State == "Stable" {
				return nil
			}
		}
		return errors.New("the consumer does not join")
	})
	c.hang(coordinator)
	c.must("seq 101 200 | chronik produce orders")
	var status string
	harness.Within(t, bound, func(ctx context.Context) error {
		for !strings.Contains(status, "("+coordinator.Kafka+") can't be reached") {
			if status, _ = c.shell("chronik cluster status -b " + brokers); ctx.Err() != nil {
				return fmt.Errorf("the status does not name the node that hangs:\n%s", status)
			}
		}
		return nil
	})
	for _, command := range []string{
		"topic list", "topic describe orders", "topic create more -p 3 -r 2", "topic alter more --set retention.ms=1d --execute",
		"topic grow more -p 4 --execute", "topic trim orders --before +1 --execute",
		"consume orders -e", "group list", "group lag", "group describe shop", "group offsets shop",
		"cluster balance", "cluster explain orders 0", "reassign status", "config show brokers", "config alter brokers --set log.retention.ms=3d --execute",
		"user list", "quota list", "txn list", "backup list", "link status",
	} {
		began := time.Now()
		out, err := c.shell("chronik " + command + " -b " + brokers)
		t.Logf("%v: chronik %s", time.Since(began).Round(time.Millisecond), command)
		if err != nil {
			t.Errorf("chronik %s: %v\n%s", command, err, out)
		}
	}
	if status, _ = c.shell("chronik cluster status -b " + brokers); !strings.Contains(status, " 0 without a leader") {
		t.Errorf("after all these commands:\n%s", status)
	}
	select {
	case r := <-consumed:
		if r.err != nil || strings.Count(r.out, "\n") < 181 {
			t.Errorf("the consumer whose coordinator hangs: %v\n%s", r.err, r.out)
		}
	case <-time.After(bound):
		t.Error("the consumer whose coordinator hangs gets nothing")
	}
}

// A lost disk had the only replica of one topic, and one of two replicas of another. drain --wait
// names the topics and says how to go on, and that works.
func TestDrainNamesWhatIsLost(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	c.must(`chronik topic create single -p 3 -r 1
		chronik topic create double -p 3 -r 2
		chronik topic create safe -p 3 -r 3`)
	lost := c.Nodes[2]
	lost.Kill()
	c.wipe(lost)
	fresh, err := c.Add()
	if err != nil {
		t.Fatal(err)
	}
	c.run(fresh)
	out, err := c.shell("chronik cluster drain 3 --wait")
	way := "chronik cluster elect --unclean double single"
	if err == nil || strings.Contains(out, "safe-0 and") || !strings.Contains(out, way) {
		t.Fatalf("%v\n%s", err, out)
	}
	c.insist(way + " --execute")
	c.must("chronik cluster drain 3 --wait && chronik cluster remove 3 --execute")
}

// The node that leads the cluster's metadata hangs. Others take over, and decide what was asked for
// meanwhile.
func TestTopicsAreCreatedWhileTheMetadatasLeaderHangs(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	c.must("chronik topic create before -r 3 && seq 100 | chronik produce before && chronik consume before -g before -n 100")
	brokers, found := "", false
	for _, n := range c.Nodes {
		m, err := n.Metrics(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if !found && m["chronik_metadata_led"] == 1 { // another one leads soon after
			found = true
			c.hang(n)
		} else {
			brokers += "," + n.Kafka
		}
	}
	for _, command := range []string{"chronik topic create orders -p 3 -r 2", "seq 100 | chronik produce orders", "chronik consume orders -g shop -n 100"} {
		began := time.Now()
		c.must(command + " --timeout 1m -b " + brokers)
		t.Logf("%v: %s", time.Since(began).Round(time.Millisecond), command)
	}
}
