package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// applied runs chronik apply on a text, and checks its exit code and a part of its output.
func applied(t *testing.T, file, flags string, wantCode int, want string) {
	t.Helper()
	code, out, errs := chronik(t, file, strings.Fields("apply -f - "+flags)...)
	if code != wantCode || !strings.Contains(out+errs, want) {
		t.Fatalf("apply %s: code %d, want %d with %q\n%s%s", flags, code, wantCode, want, out, errs)
	}
}

func savedSecret(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func logInAs(t *testing.T, user, password string) {
	t.Setenv(session.UserVariable, user)
	t.Setenv(session.PasswordVariable, savedSecret(t, password))
}

func TestTheManualsFileIsAppliedAndExported(t *testing.T) {
	page, err := os.ReadFile("../../../docs/apply.md")
	if err != nil {
		t.Fatal(err)
	}
	_, file, _ := strings.Cut(string(page), "```yaml\n")
	file, _, _ = strings.Cut(file, "```")
	single(t, func(cfg *config.Node) {
		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		cfg.BootstrapUserFile = savedSecret(t, "admin:sesame\nroot:other")
		cfg.Kafka = map[string]string{config.AuthorizerClass: ""} // The file turns ACLs on.
	})
	logInAs(t, "admin", "sesame")
	t.Setenv("SHOP_PASSWORD", "first")

	empty := must(t, "", "export")
	applied(t, file, "", 1, "+ topic orders: partitions 6, retention.ms 30d")
	applied(t, file, "--check", 1, "differs")
	applied(t, strings.Replace(file, "partitions: 6", "replicas: 2", 1), "--execute", 1, "stdin:6: topic orders: INVALID_REPLICATION_FACTOR")
	if now := must(t, "", "export"); now != empty {
		t.Fatalf("the cluster has changed:\n%s", now)
	}
	applied(t, file, "--execute", 0, "authorizer.mode trial -> enforce")
	applied(t, file, "--check --prune", 0, "matches")
	applied(t, must(t, "", "export"), "--check --prune", 0, "matches")

	t.Setenv("SHOP_PASSWORD", "second")
	file = strings.NewReplacer("partitions: 6", "partitions: 7", "30d", "1d").Replace(file)
	applied(t, file, "--execute --allow-data-loss", 1, "add --allow-moving-keys")
	applied(t, file, "--execute --allow-moving-keys", 1, "add --allow-data-loss")
	applied(t, file, "--execute --allow-moving-keys --allow-data-loss", 0, "~ user shop: password")

	// A user that may only read compares all but passwords.
	must(t, "", "acl", "allow", "shop", "describe,describe-configs", "--cluster", "--topic", "*", "--group", "*")
	logInAs(t, "shop", "second")
	applied(t, file, "--check", 1, "the password of shop may differ")
	applied(t, "topics: [{name: more}]", "", 1, "+ topic more")
	applied(t, "acls: [{principal: shop, allow: read, topic: more}]", "--execute", 1, "nothing was changed")

	logInAs(t, "admin", "sesame")
	applied(t, "{topics: [], groups: [], users: [], acls: [], quotas: []}", "--execute --prune-all --allow-data-loss", 0, "- user shop")
	left := must(t, "", "export")
	if strings.Contains(left, "shop") || strings.Contains(left, "packers") || !strings.Contains(left, "name: orders") || !strings.Contains(left, "name: root") {
		t.Errorf("after pruning:\n%s", left)
	}
}

func TestApplyAddsPartitionsAndReplicasTogether(t *testing.T) {
	long.Test(t)
	beside(t)
	three(t)
	applied(t, "topics: [{name: t, partitions: 1, replicas: 1}]", "--execute", 0, "+ topic t")
	applied(t, "topics: [{name: t, replicas: 4}]", "--execute", 1, "nothing was changed")
	const file = "topics: [{name: t, partitions: 3, replicas: 3}]"
	applied(t, file, "--execute --allow-moving-keys", 0, "replicas 1 -> 3")
	applied(t, file, "--check", 0, "matches")
}

// asDeployer starts a node with a topic, and logs in as the user ci, whose only ACL is on the cluster.
func asDeployer(t *testing.T, edit ...func(*config.Node)) {
	single(t, append(edit, func(cfg *config.Node) {
		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		cfg.BootstrapUserFile = savedSecret(t, "admin:sesame")
		cfg.Kafka[config.AuthorizerMode] = config.AuthorizerEnforce
	})...)
	logInAs(t, "admin", "sesame")
	t.Setenv("CI_PASSWORD", "first")
	applied(t, "topics: [{name: t}]\nusers: [{name: ci, password: {env: CI_PASSWORD}}]\n"+
		"acls: [{principal: ci, allow: all, cluster: true}]", "--execute", 0, "all changes")
	logInAs(t, "ci", "first")
}

func TestApplyComparesNewDefaultsWithTheNodesSettings(t *testing.T) {
	asDeployer(t, func(cfg *config.Node) {
		cfg.Kafka["log.retention.ms"] = "-1"
		cfg.Kafka[config.BackupKeep] = "30"
	})
	applied(t, "cluster: {configs: {log.retention.ms: 30d}}", "--execute", 1, "add --allow-data-loss")
	applied(t, "cluster: {configs: {backup.keep: 10}}", "--execute", 1, "add --allow-data-loss")
}

func TestApplyDoesNotLockItsOwnUserOut(t *testing.T) {
	asDeployer(t)
	const refusal = "stdin:1: User:ci would lose alter"
	applied(t, "acls: []", "--execute --prune-all", 1, refusal)
	applied(t, "acls: [{principal: '*', deny: all, cluster: true}]", "--execute", 1, refusal)
	applied(t, "acls: [{principal: ci, allow: alter, cluster: true, host: 127.0.0.1}]", "--execute --prune-all", 0, "all changes")
	applied(t, "acls: []", "--execute --prune-all", 1, refusal)

	logInAs(t, "admin", "sesame")
	applied(t, "acls: [{principal: admin, allow: all, cluster: true}]", "--execute --prune-all", 0, "all changes")
	applied(t, "acls: []", "--execute --prune-all", 0, "all changes")
}

func TestTheAuditLogHasWrongPasswordsThatWereCompared(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	asDeployer(t, func(cfg *config.Node) { cfg.AuditLog = path })
	for want, password := range []string{"first", "guess"} {
		t.Setenv("CI_PASSWORD", password)
		applied(t, "users: [{name: ci, password: {env: CI_PASSWORD}}]", "--check", want, "the file")
		log, err := os.ReadFile(path)
		if err != nil || strings.Count(string(log), "User:ci has compared a password") != want {
			t.Errorf("after the password %s: %v\n%s", password, err, log)
		}
	}
	applied(t, "users: [{name: admin, password: {env: CI_PASSWORD}}]", "--check", 1, "may differ")
}

func TestApplyFailsIfItCannotCompareAPassword(t *testing.T) {
	asDeployer(t)
	const file = "users: [{name: admin, password: {env: CI_PASSWORD}}, {name: ann, password: {env: CI_PASSWORD}}]"
	applied(t, file, "--detailed-exit-code", 1, "+ user ann")
	applied(t, file, "--execute", 1, "the password of admin may differ")
	applied(t, strings.Replace(file, ", password: {env: CI_PASSWORD}", "", 1), "--execute", 0, "+ user ann")
}

func TestAnIncompleteExportFails(t *testing.T) {
	asDeployer(t)
	printsWords(t, 1, "lacks 1 of the topics", "", "export")

	logInAs(t, "admin", "sesame")
	printsWords(t, 0, "", "", "acl allow ci describe,describe-configs --topic *")
	printsWords(t, 0, "", "", "config alter group:g --set share.order=key")
	logInAs(t, "ci", "first")
	printsWords(t, 1, "lacks 1 of the groups", "", "export")
	printsWords(t, 1, "name: t", "", "export")

	logInAs(t, "admin", "sesame")
	printsWords(t, 0, "name: g", "", "export")
	printsWords(t, 0, "", "", "acl mode off --execute")
	printsWords(t, 1, "lacks the ACLs", "", "export")

	// With ACLs off and none stored, nothing is missing.
	printsWords(t, 0, "", "", "acl mode trial --execute")
	printsWords(t, 0, "", "", "acl remove ci --execute")
	printsWords(t, 0, "", "", "acl mode off --execute")
	printsWords(t, 0, "name: g", "", "export")
}

func TestApplyPrunesTheACLsThatItTurnsOnAgain(t *testing.T) {
	asDeployer(t)
	logInAs(t, "admin", "sesame")
	for _, acls := range []string{"[{principal: ann, allow: read, topic: t}]", "[]"} {
		applied(t, "cluster: {configs: {authorizer.mode: off}}", "--execute", 0, "all changes")
		file := "cluster: {configs: {authorizer.mode: enforce}}\nacls: " + acls
		applied(t, file, "--execute --prune-all", 0, "- acl")
		applied(t, file, "--check --prune", 0, "matches")
	}
}

func TestCommandsLogInByTheMechanismThatIsLeft(t *testing.T) {
	asDeployer(t)
	only := func(mechanism string) string {
		return "cluster: {configs: {sasl.enabled.mechanisms: " + mechanism + "}}"
	}
	applied(t, only("SCRAM-SHA-256"), "--execute", 0, "all changes")
	applied(t, only("PLAIN"), "--execute", 0, "all changes")
	applied(t, only("PLAIN"), "--check", 1, "--allow-plain sends")
	applied(t, only("PLAIN"), "--check --allow-plain", 0, "matches")
}
