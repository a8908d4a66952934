//go:build unix

package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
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
	if len(objects) == 0 {
		t.Fatal("the bucket has no records")
	}
	for _, as := range []string{"first", "second"} {
		code, _, errs := chronik(t, "", "topic", "restore", "wide", "--from", "b", "--as", as, "--wait")
		if code != 1 || !strings.Contains(errs, as+" is restored only in part: "+as+"-") {
			t.Errorf("%s: code %d, %s", as, code, errs)
		}
		if !strings.Contains(errs, "and 1 more") || !strings.Contains(errs, "partitions [0 1 2 3 4 5]") {
			t.Errorf("%s: the losses are understated: %s", as, errs)
		}
	}
	origin, _, _ := strings.Cut(strings.TrimPrefix(objects[0], dir+"/"), "/0/")
	poll.NoError(t, bound, func() error {
		_, out, _ := chronik(t, "", "cluster", "status")
		for _, want := range []string{"and 7 more", "6 of first, 6 of second", "missing in its origin " + origin} {
			if !strings.Contains(out, want) {
				return fmt.Errorf("the status lacks %q:\n%s", want, out)
			}
		}
		return nil
	})
	must(t, "", "topic", "restore", "empty", "--from", "b", "--as", "whole", "--wait")
}

func TestARestoreIsAwaitedWithoutAPermissionOnItsTopic(t *testing.T) {
	long.Test(t)
	dir := t.TempDir()
	as := openUnlessCovered(t, func(c *config.Node) { c.Remote.URL = "file://" + dir })
	must(t, "", "topic", "create", "t", "-p", "2", "-c", "remote.storage.enable=true")
	must(t, "x\n", "produce", "t", "--partition", "1")
	must(t, "", "backup", "create", "b", "--wait")
	must(t, "", "acl", "allow", "ann", "alter", "--cluster")
	must(t, "", "acl", "allow", "bob", "all", "--topic", "b-*")

	as("ann")
	answers(t, "topic restore t --from b --as b-whole --wait", 0, "b-whole restored")
	as("admin")
	answers(t, "consume b-whole --until-end", 0, "x")
	must(t, "", "topic", "delete", "t", "b-whole", "--execute")
	objects, _ := filepath.Glob(dir + "/topics/*/*/records/*")
	for _, path := range objects {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	as("ann")
	answers(t, "topic restore t --from b --as b-part --wait", 1, "b-part is restored only in part: b-part-1")
}
