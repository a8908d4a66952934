package cli

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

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
	p, err := change.ParsePlanFile([]byte(must(t, "", "reassign", "plan", "m")))
	if err != nil || len(p[0].Replicas) != 3 || len(p[1].Replicas) != 3 {
		t.Errorf("afterwards: %+v, %v", p, err)
	}
}

// DescribeCluster leaves out the nodes that lack the client's listener. They can hold replicas all the same.
func TestAPlanMayNameANodeThatLacksTheClientsListener(t *testing.T) {
	beside(t)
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
