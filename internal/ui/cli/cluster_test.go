package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// The commands that show and change where partitions are, on a cluster of three.
func TestClusterFromTheCommandLine(t *testing.T) {
	long.TestOrRace(t)
	beside(t)
	nodes := three(t)
	must(t, "", "topic", "create", "wide", "-r", "3", "-p", "3")
	must(t, "", "topic", "create", "narrow", "-r", "1", "-p", "6")
	must(t, "a\nb\n", "produce", "wide")

	text := must(t, "", "cluster", "status")
	for _, want := range []string{"9 partitions: 0 without a leader, 0 lack a replica", "1 topic has fewer than 3 replicas",
		"chronik reassign plan narrow -r 3"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in:\n%s", want, text)
		}
	}
	must(t, "", "cluster", "restart-ready", "2", "--wait")
	if lines := must(t, "", "cluster", "explain", "narrow", "0"); !strings.Contains(lines, "should lead it") || strings.Count(lines, "\n") != 3 {
		t.Errorf("explained with:\n%s", lines)
	}

	// A topic with a replica on each node keeps a node from being emptied. Without it the node gets
	// empty.
	if code, _, errs := chronik(t, "", "cluster", "drain", "3"); code == 0 || !strings.Contains(errs, " has 3 replicas") {
		t.Errorf("drained, although it must hold a replica of every partition (%d): %s", code, errs)
	}
	must(t, "", "topic", "delete", "wide", "--execute")
	must(t, "", "cluster", "balance", "--pause")
	must(t, "", "cluster", "drain", "3", "--wait")
	held := func() int {
		var status struct {
			Nodes []struct {
				Node, Replicas int
				Draining       bool
			}
		}
		if err := json.Unmarshal([]byte(must(t, "", "cluster", "status", "-o", "json")), &status); err != nil || len(status.Nodes) != 3 {
			t.Fatal(err, status)
		}
		return status.Nodes[2].Replicas
	}
	if n := held(); n != 0 {
		t.Errorf("the drained node holds %d replicas", n)
	}
	must(t, "", "cluster", "drain", "3", "--cancel")
	if plan := must(t, "", "cluster", "balance"); strings.Count(plan, "\n") != 3 {
		t.Errorf("two of six partitions should go to the empty node:\n%s", plan)
	}
	must(t, "", "cluster", "balance", "--resume")
	poll.NoError(t, bound, func() error {
		if n := held(); n != 2 {
			return fmt.Errorf("the node that takes part again holds %d replicas", n)
		}
		return nil
	})
	for _, bad := range [][]string{{"cluster", "drain", "x"}, {"cluster", "drain", "9"}, {"cluster", "restart-ready", "9"},
		{"cluster", "explain", "none", "0"}} {
		if code, _, errs := chronik(t, "", bad...); code == 0 || errs == "" {
			t.Errorf("%q: exit code %d, %q", bad, code, errs)
		}
	}

	// The metadata has no leader while most nodes are down. The status is shown nevertheless.
	for _, n := range nodes[1:] {
		if err := n.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	poll.NoError(t, bound, func() error {
		code, out, errs := chronik(t, "", "cluster", "status")
		if code == 0 || !strings.Contains(out, "the cluster's metadata has no leader") || !strings.Contains(out, "node 3") {
			return fmt.Errorf("code %d: %s%s", code, out, errs)
		}
		return nil
	})
}

// The only voter on the metadata can be stopped and removed as soon as drain --wait says so.
func TestADrainWaitsForTheVote(t *testing.T) {
	long.TestOrRace(t)
	beside(t)
	nodes := nodetest.Start(t, 2, nil, func(c *config.Node) { c.Peers = c.Peers[:1] }) // node 2 joins
	reach(t, nodes[1].KafkaAddr())
	must(t, "", "cluster", "drain", "1", "--wait")
	var status struct{ Nodes []struct{ Votes bool } }
	if err := json.Unmarshal([]byte(must(t, "", "cluster", "status", "-o", "json")), &status); err != nil {
		t.Fatal(err)
	}
	if len(status.Nodes) != 2 || status.Nodes[0].Votes {
		t.Fatalf("the metadata still needs the drained node: %+v", status.Nodes)
	}
	if err := nodes[0].Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	poll.NoError(t, bound, func() error {
		if code, _, errs := chronik(t, "", "cluster", "remove", "1", "--execute"); code != 0 {
			return fmt.Errorf("remove: %s", errs)
		}
		return nil
	})
}

// Behind one address every partition seems to have one replica, on node 1. So node 2 would seem
// empty, and a plan would take all other replicas away.
func TestProxyModeIsNotTakenForTheCluster(t *testing.T) {
	long.TestOrRace(t)
	beside(t)
	nodes := nodetest.Start(t, 2, nil, func(c *config.Node) { c.ProxyMode = true })
	reach(t, nodes[0].KafkaAddr())
	must(t, "", "topic", "create", "wide", "-r", "2")
	must(t, "", "topic", "create", "narrow", "-r", "1")
	var plan struct {
		Partitions []struct {
			Topic    string
			Replicas []int32
		}
	}
	if err := json.Unmarshal([]byte(must(t, "", "reassign", "plan", "narrow", "wide")), &plan); err != nil || len(plan.Partitions) < 2 {
		t.Fatal(err, plan)
	}
	for _, p := range plan.Partitions {
		if len(p.Replicas) != map[string]int{"narrow": 1, "wide": 2}[p.Topic] {
			t.Errorf("the plan changes the number of replicas: %+v", p)
		}
	}
	for _, line := range []string{
		"reassign plan wide --to 1,2 -r 2", "reassign start --topic wide --partition 0 --replicas 1,2 --wait", "topic create pair -r 2 --dry-run",
	} {
		if code, _, errs := chronik(t, "", strings.Fields(line)...); code != 0 || !strings.Contains(errs, "-r 3 | chronik reassign start") {
			t.Errorf("%s does not warn of two replicas: code %d, %s", line, code, errs)
		}
	}
	must(t, "", "cluster", "restart-ready", "2", "--wait")
	if _, out, _ := chronik(t, "", "cluster", "status"); !strings.Contains(out, nodes[1].KafkaAddr()) {
		t.Errorf("the status lacks node 2:\n%s", out)
	}

	must(t, "", "topic", "delete", "wide", "--execute")
	must(t, "", "reassign", "start", "--topic", "narrow", "--partition", "0", "--replicas", "2", "--wait")
	must(t, "", "cluster", "drain", "2", "--wait")
	if out := must(t, "", "topic", "describe", "narrow", "-o", "json"); strings.Contains(out, `"leader": 2`) {
		t.Errorf("the drained node still leads:\n%s", out)
	}
}

func TestRestartReadySeesAStoppedNodeBehindASingleEndpoint(t *testing.T) {
	long.TestOrRace(t)
	beside(t)
	nodes := nodetest.Start(t, 3, nil, func(c *config.Node) { c.ProxyMode = true })
	reach(t, nodes[0].KafkaAddr())
	must(t, "", "topic", "create", "orders")
	must(t, "", "cluster", "restart-ready", "--wait")

	if err := nodes[2].Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	must(t, "", "cluster", "restart-ready", "3", "--wait")
	if code, _, errs := chronik(t, "", "cluster", "restart-ready", "2"); code == 0 || !strings.Contains(errs, "node 3") {
		t.Errorf("the exit code is %d: %s", code, errs)
	}

	// An audit that has missed a node must not pass.
	if _, out, errs := chronik(t, "", "cluster", "audit"); !strings.Contains(out, "FAULT: node 3 can't be reached") {
		t.Errorf("the audit says:\n%s%s", out, errs)
	}
}

func TestTheChartsHookSeesTheNodesBehindASingleEndpoint(t *testing.T) {
	beside(t)
	nodes := nodetest.Start(t, 3, nil, func(c *config.Node) { c.ProxyMode = true })
	reach(t, nodes[0].KafkaAddr())
	must(t, "", "cluster", "restart-ready", "--wait")

	code, _, errs := chronik(t, "", "pod", "check", "--nodes=2", "--shrinks")
	if code == 0 || !strings.Contains(errs, "node 3 would be stopped for good") {
		t.Errorf("the exit code of a scale-down is %d: %s", code, errs)
	}
	must(t, "", "pod", "check", "--nodes=3", "--shrinks")
}

// The sound partitions of a topic can be saved and trimmed while another has no leader.
func TestNamedPartitionsNeedOnlyTheirOwnLeaders(t *testing.T) {
	long.TestOrRace(t)
	beside(t)
	nodes := nodetest.Start(t, 2, nil, func(c *config.Node) { c.Peers = c.Peers[:1] }) // node 2 joins
	reach(t, nodes[0].KafkaAddr())
	must(t, "", "cluster", "balance", "--pause")

	// The replicas are assigned by hand, because the controller avoids a node that is slow.
	const intact = "0" // the partition on node 1
	cl, err := kgo.NewClient(kgo.SeedBrokers(nodes[0].KafkaAddr()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	create := kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}, {Partition: 1, Replicas: []int32{2}}},
	}}}
	if resp, err := create.RequestWith(t.Context(), cl); err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatalf("creating the topic: %+v, %v", resp, err)
	}

	must(t, "a\nb\n", "produce", "t", "-p", intact)
	if err := nodes[1].Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	must(t, "", "topic", "trim", "t", "--partition", intact, "--before", "1", "--execute")
	if out := must(t, "", "consume", "t", "-e", "-p", intact, "--isolation", "committed", "--from", "1h"); out != "b\n" {
		t.Errorf("read %q", out)
	}
	if code, out, _ := chronik(t, "", "consume", "t", "-e", "-p", "0,1", "--timeout", "1s"); code == 0 {
		t.Errorf("%q passes for both partitions", out)
	}
}
