package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

// audited starts a node that enforces ACLs. logged returns the entries of its audit log that contain a text.
func audited(t *testing.T) (m team, logged func(text string) string) {
	file := filepath.Join(t.TempDir(), "audit.log")
	m = team{t, enforcing(t, func(c *config.Node) { c.AuditLog = file }), strings.NewReplacer()}
	return m, func(text string) (entries string) {
		all, err := os.ReadFile(file)
		noErrors(t, err)
		for line := range strings.Lines(string(all)) {
			if strings.Contains(line, text) {
				entries += line
			}
		}
		return entries
	}
}

func TestAnAllowedChangeLeavesNoDenial(t *testing.T) {
	m, logged := audited(t)
	m.administer("topic create wages -p 1", "acl allow ann alter --cluster")

	if code, said := m.run("ann", "acl allow bob read --topic wages"); code != 0 {
		t.Fatalf("code %d: %s", code, said)
	}
	if denials := logged("a request was refused"); denials != "" {
		t.Errorf("ann has done only what she may, but the audit log has:\n%s", denials)
	}
}

// The cluster's dry run does not know that an earlier step loosens the policy, and apply ignores that refusal.
func TestAFileThatIsAppliedLeavesNoFailure(t *testing.T) {
	m, logged := audited(t)
	m.administer("policy set wages --max-partitions 2")

	const file = "policies: [{prefix: wages, max_partitions: 20}]\ntopics: [{name: wages-eu, partitions: 9}]"
	applied(t, file, "--execute", 0, "")
	if failures := logged("a requested change has failed"); failures != "" {
		t.Errorf("the file was applied, but the audit log has:\n%s", failures)
	}
}
