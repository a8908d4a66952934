package cli

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestARestoreRevivesNoUser(t *testing.T) {
	long.Test(t)
	bucket := "file://" + t.TempDir()
	start := func(remote config.Remote) {
		single(t, func(c *config.Node) {
			c.Remote = remote
			c.Kafka[config.RemoteTaskInterval] = "1000"
		})
	}

	start(config.Remote{URL: bucket})
	must(t, "a-long-enough-password", "user", "create", "dismissed", "--from", "-")
	must(t, "", "backup", "create", "monday", "--wait")
	must(t, "a-long-enough-password", "user", "create", "successor", "--from", "-")
	must(t, "", "user", "delete", "dismissed", "--execute")
	must(t, "", "backup", "create", "tuesday", "--wait")

	for _, old := range []bool{false, true} {
		start(config.Remote{URL: "file://" + t.TempDir(), Restore: "monday", RestoreFrom: bucket, RestoreOldAccess: old})
		users := must(t, "", "user", "list")
		if strings.Contains(users, "dismissed") != old || strings.Contains(users, "successor") == old {
			t.Errorf("with --restore-old-access=%t the users are\n%s", old, users)
		}
	}
}
