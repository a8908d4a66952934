package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestTheAuditLogHasTheAttemptsThatAPlanStops(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit.log")
	m := team{t, enforcing(t, func(c *config.Node) { c.AuditLog = file }), strings.NewReplacer()}
	m.administer(
		"topic create wages -p 1",
		"policy set wages --protect deletion,retention --max-partitions 2",
		"acl allow ann delete,alter,alter-configs,create --topic wages*",
		"acl allow ann describe --cluster",
	)
	logged := func() string {
		text, err := os.ReadFile(file)
		noErrors(t, err)
		return string(text)
	}

	const failed = "a policy has refused a dry run"
	const denied = "operation=Alter resource=Cluster"
	for _, c := range [][2]string{
		{"topic delete wages --execute", failed},
		{"topic alter wages --set retention.ms=1h --execute", failed},
		{"topic grow wages -p 9 --execute", failed},
		{"topic create wages-eu -p 9", failed},
		{"cluster remove 7 --execute", denied},
		{"reassign start --topic wages --replicas 1", denied},
	} {
		before := logged()
		if c[1] == denied && strings.Contains(before, denied) { // Identical denials are merged.
			continue
		}
		code, said := m.run("ann", c[0])
		if entries := strings.TrimPrefix(logged(), before); code == 0 || !strings.Contains(entries, c[1]) {
			t.Errorf("%s: code %d, %.90s\nThe audit log lacks %q:\n%s", c[0], code, said, c[1], entries)
		}
	}
}
