package cli

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/profile"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func TestProfilesKeepClustersAndLogins(t *testing.T) {
	admins, dir := filepath.Join(t.TempDir(), "admins"), filepath.Join(t.TempDir(), "profiles")
	if err := os.WriteFile(admins, []byte("admin:open sesame\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv(profile.DirVariable, dir)
	single(t, func(cfg *config.Node) { cfg.KafkaAddr, cfg.BootstrapUserFile = "sasl_plaintext://127.0.0.1:0", admins })
	must(t, "open sesame\n", "profile", "set", "prod", "-b", os.Getenv(session.BrokersVariable), "--user", "admin", "--password-file", "-")
	single(t) // another cluster, which takes no logins
	other := os.Getenv(session.BrokersVariable)
	converse(t,
		exchange{"topic create there --profile prod", 0, "", "created"},
		exchange{"topic list --profile prod --user eve", 1, "", "must be used together"},
		exchange{"topic list --profile none", 1, "", "no profile none"},
		exchange{"profile set ../x -b " + other, 1, "", "not a valid profile name"},
		exchange{"profile use prod", 0, "", session.BrokersVariable},
		exchange{"topic list -o json", 0, "[]", ""})
	if t.Failed() {
		return // the next commands would go to the default address
	}
	t.Setenv(session.BrokersVariable, "")
	converse(t,
		exchange{"topic describe there", 0, "*", "using the profile prod"},
		exchange{"topic list -o json -b " + other, 0, "[]", ""})
	if out := must(t, "", "profile", "list") + must(t, "", "profile", "list", "-o", "json"); strings.Contains(out, "sesame") ||
		!strings.Contains(out, `"current": true`) {
		t.Errorf("the list:\n%s", out)
	}
	if file := filepath.Join(dir, "prod.toml"); runtime.GOOS != "windows" {
		for _, path := range []string{dir, file} {
			if info, err := os.Stat(path); err != nil || info.Mode()&0o077 != 0 {
				t.Errorf("%s: %v, %v", path, info, err)
			}
		}
		if err := os.Chmod(file, 0o644); err != nil {
			t.Fatal(err)
		}
		converse(t, exchange{"topic list", 1, "", "chmod 600"})
	}
	converse(t, exchange{"profile delete prod", 0, "", ""}, exchange{"profile list -o json", 0, "[]", ""})
	if name := profile.Current(); name != "" {
		t.Errorf("%s is still in use", name)
	}
}
