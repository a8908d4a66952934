package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestAPlansMistakes(t *testing.T) {
	topics := kadm.TopicDetails{
		"t":      {Partitions: kadm.PartitionDetails{0: {Replicas: []int32{1, 7}}}},
		"typo":   {Err: kerr.UnknownTopicOrPartition},
		"hidden": {Err: kerr.TopicAuthorizationFailed},
	}
	for _, c := range []struct {
		entry planElement
		nodes []int32
		want  string
	}{
		{planElement{"t", 0, []int32{1, 2}}, []int32{1, 2}, "<nil>"},
		{planElement{"t", 0, []int32{2, 7}}, []int32{1, 2}, "<nil>"},
		{planElement{"t", 0, []int32{9}}, nil, "<nil>"},
		{planElement{"hidden", 4, []int32{1}}, []int32{1, 2}, "<nil>"},
		{planElement{"t", 0, []int32{9}}, []int32{1, 2}, "no node 9"},
		{planElement{"t", 1, []int32{1}}, []int32{1, 2}, "t-1: UNKNOWN_TOPIC_OR_PARTITION"},
		{planElement{"typo", 0, []int32{1}}, nil, "typo-0: UNKNOWN_TOPIC_OR_PARTITION"},
	} {
		got := fmt.Sprint(planMistakes(plan{Partitions: []planElement{c.entry}}, topics, c.nodes))
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestAPartlyRejectedPlanSaysWhatStarted(t *testing.T) {
	rejected := errors.Join(kerr.InvalidReplicaAssignment)
	if err := withStarted(rejected, 3); !strings.Contains(err.Error(), "other 2 partitions are moving") {
		t.Errorf("one of three was rejected: %v", err)
	}
	if err := withStarted(rejected, 1); strings.Contains(err.Error(), "moving") {
		t.Errorf("the only one was rejected: %v", err)
	}
}

func TestAMistakenReassignmentMovesNothing(t *testing.T) {
	beside(t)
	three(t)
	must(t, "", "topic", "create", "m", "-r", "3", "-p", "2")

	const good = `{"partitions":[{"topic":"m","partition":1,"replicas":[1]},`
	for _, c := range []struct{ stdin, args, want string }{
		{"", "--topic m --replicas 3", "name one with --partition"},
		{good + `{"topic":"m","partition":0,"replicas":[9]}]}`, "--plan -", "no node 9"},
		{good + `{"topic":"n","partition":0,"replicas":[1]}]}`, "--plan -", "nothing was started: n-0"},
	} {
		code, _, errs := chronik(t, c.stdin, strings.Fields("reassign start --wait "+c.args)...)
		if code != 1 || !strings.Contains(errs, c.want) {
			t.Errorf("%+v: code %d: %s", c, code, errs)
		}
	}

	// The plan has the reassignments' targets, also of those that are still in progress.
	p, err := parsePlan([]byte(must(t, "", "reassign", "plan", "m")))
	if err != nil || len(p.Partitions[0].Replicas) != 3 || len(p.Partitions[1].Replicas) != 3 {
		t.Errorf("afterwards: %+v, %v", p, err)
	}
}

// DescribeCluster leaves out the nodes that lack the client's listener. They can hold replicas all the same.
func TestAPlanMayNameANodeThatLacksTheClientsListener(t *testing.T) {
	nodes := nodetest.Start(t, 3, nil, func(cfg *config.Node) {
		if cfg.NodeID != 3 {
			cfg.KafkaAddr = "plaintext://127.0.0.1:0?name=outside,127.0.0.1:0"
		}
	})
	reach(t, nodes[0].KafkaAddr())
	must(t, "", "cluster", "balance", "--pause")
	must(t, "", "topic", "create", "m", "-r", "1", "-p", "1")

	must(t, "", "reassign", "start", "--topic", "m", "--partition", "0", "--replicas", "1,2,3")
}

// wantNothingStarted starts a plan whose second entry names an unknown node.
func wantNothingStarted(t *testing.T) {
	t.Helper()
	const plan = `{"partitions":[{"topic":"m","partition":0,"replicas":[1]},{"topic":"m","partition":1,"replicas":[9]}]}`
	_, _, errs := chronik(t, plan, "reassign", "start", "--plan", "-")
	if !strings.Contains(errs, "nothing was started") {
		t.Errorf("the command says: %s", errs)
	}
}

// Any user may list the nodes, so a hidden topic is no reason to skip their check.
func TestAPlansNodesAreCheckedIfItsTopicIsHidden(t *testing.T) {
	ca := certstest.New(t, "ca")
	nodes := nodetest.Start(t, 3, nil, func(cfg *config.Node) {
		cfg.CertsDir = ca.Dir(cfg.NodeID)
		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		cfg.BootstrapUserFile = savedSecret(t, "admin:sesame")
	})
	reach(t, nodes[0].KafkaAddr())
	logInAs(t, "admin", "sesame")
	poll.Until(t, bound, "the first user exists", func() bool {
		code, _, _ := chronik(t, "", "user", "list")
		return code == 0
	})
	must(t, "", "topic", "create", "m", "-r", "3", "-p", "2")
	must(t, "secret", "user", "create", "ann", "--from", "-")
	must(t, "", "acl", "mode", "trial")
	must(t, "", "acl", "allow", "ann", "alter", "--cluster")
	must(t, "", "acl", "mode", "enforce")

	logInAs(t, "ann", "secret")
	wantNothingStarted(t)
}
