package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestATeamPrunesOnlyItsOwnPrefix(t *testing.T) {
	const file = `
topics: [{name: TEAM-t, configs: {max.message.bytes: 5000}}]
groups: [{name: TEAM-g, configs: {consumer.session.timeout.ms: 50s}}]
users: [{name: TEAM-u, password: {env: CI_PASSWORD}}]
acls: [{principal: TEAM-u, allow: read, topic: TEAM-*}]
quotas: [{user: TEAM-u, limits: {produce: 1MiB}}]`
	asDeployer(t)
	logInAs(t, "admin", "sesame")
	dir := t.TempDir()
	for _, team := range []string{"shop", "bank"} {
		if err := os.WriteFile(filepath.Join(dir, team+".yaml"), []byte(strings.ReplaceAll(file, "TEAM", team)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	applied(t, "cluster: {configs: {log.retention.ms: 30d}}", "--execute -f "+dir, 0, "+ user bank-u")

	const emptied = "{cluster: {configs: {}}, topics: [{name: shop-t}, {name: bank-t}], groups: [], users: [], acls: [], quotas: []}"
	applied(t, emptied, "--execute --prune --prune-prefix=", 1, "is empty")
	applied(t, emptied, "--execute --prune --prune-prefix shop-*", 1, "without *")
	applied(t, emptied, "--execute --prune-prefix shop-", 1, "needs --prune")
	for _, section := range []string{"groups", "users", "acls", "quotas"} {
		applied(t, section+": []", "--execute --prune", 1, "may belong to other teams")
	}
	out := must(t, emptied, "apply", "-f", "-", "--execute", "--prune", "--prune-prefix", "shop-")
	if strings.Count(out, "\n") != 5 || strings.Contains(out, "bank") || strings.Contains(out, "cluster") {
		t.Errorf("pruned:\n%s", out)
	}

	// The ACLs that are hidden while authorization is off are pruned by the same rule.
	applied(t, "cluster: {configs: {authorizer.mode: off}}", "--execute", 0, "all changes")
	applied(t, "{cluster: {configs: {authorizer.mode: enforce}}, acls: []}", "--execute --prune --prune-prefix shop-", 0, "all changes")
	must(t, "", "apply", "-f", filepath.Join(dir, "bank.yaml"), "--check")
}

func TestApplyTellsDriftFromErrors(t *testing.T) {
	beside(t)
	single(t)
	applied(t, "topics: []", "--check --detailed-exit-code", 0, "matches")
	applied(t, "topics: [{name: a}]", "--check --detailed-exit-code", 3, "differs")
	applied(t, "topics: [{name: a}]", "--detailed-exit-code", 3, "differs")
	applied(t, "topics: [{name: a, replicas: 2}]", "--detailed-exit-code", 1, "INVALID_REPLICATION_FACTOR")
}

func TestApplyWarnsOfAMissingDeadLetterTopic(t *testing.T) {
	beside(t)
	single(t)
	const group = "groups: [{name: g, configs: {" + config.DeadLetterTopic + ": dlq.g}}]\n"
	warns := func(file string, want bool) {
		t.Helper()
		code, _, errs := chronik(t, file, "apply", "-f", "-", "--execute")
		if code != 0 || strings.Contains(errs, "stdin:1: group g: its dead-letter topic dlq.g does not exist") != want {
			t.Errorf("%s: code %d\n%s", file, code, errs)
		}
	}
	warns(group, true)
	warns("groups: [{name: g}]", true)
	warns(group+"topics: [{name: dlq.g}]", false)
	warns(group, false)
	if _, _, errs := chronik(t, group+"topics: [{name: dlq.g}]", "apply", "-f", "-"); !strings.Contains(errs, "need "+config.DeadLetterEnable) {
		t.Errorf("a topic that takes no dead letters:\n%s", errs)
	}
	single(t, func(cfg *config.Node) { cfg.Kafka[config.DeadLetterAutoCreate] = "true" })
	warns(group, false)
}

func TestApplyKnowsThatADeadLetterTopicStaysEnabled(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "dlq.g", "--config", config.DeadLetterEnable+"=true")
	const file = "groups: [{name: g, configs: {" + config.DeadLetterTopic + ": dlq.g}}]\ntopics: [{name: dlq.g}]"
	for _, prune := range []bool{false, true} {
		_, _, errs := chronik(t, file, "apply", "-f", "-", "--allow-data-loss", fmt.Sprint("--prune=", prune))
		if strings.Contains(errs, "need "+config.DeadLetterEnable) != prune {
			t.Errorf("with --prune=%v:\n%s", prune, errs)
		}
	}
}

func TestEachTopicOfABatchHasItsOwnError(t *testing.T) {
	asDeployer(t)
	const file = "topics:\n- {name: other}\n- {name: ci-a, replicas: 2}\n- {name: ci-b}"
	logInAs(t, "admin", "sesame")
	applied(t, "acls: [{principal: ci, allow: all, topic: ci-*}]", "--execute --prune-all", 0, "all changes")
	logInAs(t, "ci", "first")
	applied(t, file, "", 1, "changed:\nstdin:3: topic ci-a: INVALID_REPLICATION_FACTOR")
	applied(t, file, "--execute", 1, "changed:\nstdin:2: topic other: TOPIC_AUTHORIZATION_FAILED")
}

func TestAQuotaDelaysBatchesBeyondTheTimeout(t *testing.T) {
	long.Test(t)
	beside(t)
	single(t)
	applied(t, "quotas: [{client-id: <default>, limits: {controller_mutation_rate: 11}}]", "--execute", 0, "all changes")
	file := "topics:\n"
	for i := range 201 {
		file += fmt.Sprintf("- {name: t%d}\n", i)
	}
	applied(t, file, "--execute --timeout 5s", 0, "waiting for a quota")
	applied(t, file, "--check", 0, "matches")
}

func TestApplyRefusesAnACLThatAnotherTeamWouldPrune(t *testing.T) {
	asDeployer(t)
	logInAs(t, "admin", "sesame")
	for topic, want := range map[string]bool{"shop-orders": true, "bank-loans": false, `"*"`: false} {
		code, _, errs := chronik(t, "acls: [{principal: bank-u, allow: read, topic: "+topic+"}]", "apply", "-f", "-", "--prune", "--prune-prefix", "bank-")
		if code != 1 || strings.Contains(errs, "outside --prune-prefix") != want {
			t.Errorf("%s: code %d\n%s", topic, code, errs)
		}
	}
}
