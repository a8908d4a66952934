//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// The status lists five problems, and the first restore alone has more.
func TestARestoreReportsItsOwnLossAmongMany(t *testing.T) {
	long.Test(t)
	dir := t.TempDir()
	single(t, func(c *config.Node) { c.Remote.URL = "file://" + dir })
	must(t, "", "topic", "create", "wide", "-p", "6", "-c", "remote.storage.enable=true")
	for _, partition := range strings.Fields("0 1 2 3 4 5") {
		must(t, "x\n", "produce", "wide", "--partition", partition)
	}
	must(t, "", "topic", "create", "empty", "-p", "1", "-c", "remote.storage.enable=true")
	must(t, "", "backup", "create", "b", "--wait")
	must(t, "", "topic", "delete", "wide", "--execute")
	objects, _ := filepath.Glob(dir + "/topics/*/*/records/*")
	for _, path := range objects {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	for _, as := range []string{"first", "second"} {
		code, _, errs := chronik(t, "", "topic", "restore", "wide", "--from", "b", "--as", as, "--wait")
		if code != 1 || !strings.Contains(errs, as+" is restored only in part: "+as+"-") {
			t.Errorf("%s: code %d, %s", as, code, errs)
		}
	}
	must(t, "", "topic", "restore", "empty", "--from", "b", "--as", "whole", "--wait")
}
