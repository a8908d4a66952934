package main

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// history has commits from the oldest to the newest, with the versions of their packages.
var history = []struct{ built, next, want string }{
	{"v0.0.0-20261222032549-7ddd00f1df8b", "0.4.0", "0.4.0~dev.20261222032549.7ddd00f1df8b"},
	{"v0.3.1-0.20261223000000-000000000000", "0.4.0", "0.4.0~dev.20261223000000.000000000000"},
	{"v0.4.0-rc.1", "0.4.0", "0.4.0~rc.1"},
	{"v0.4.0-rc.1.0.20261224000000-7ddd00f1df8b", "0.4.0", "0.4.0~rc.1.0.20261224000000.7ddd00f1df8b"},
	{"v0.4.0", "0.4.0", "0.4.0"},
	{"v0.4.1-0.20261225000000-7ddd00f1df8b", "0.4.1", "0.4.1~dev.20261225000000.7ddd00f1df8b"},
	{"v0.4.1", "0.4.1", "0.4.1"},
}

func TestPackagesHaveTheTagOrTheComingRelease(t *testing.T) {
	for _, c := range history {
		if got, err := releaseVersion(c.built, c.next); err != nil || packageVersion(got) != c.want {
			t.Errorf("%s becomes %s, %v; want %s", c.built, packageVersion(got), err, c.want)
		}
	}
}

func TestACommitAfterAReleaseNeedsANewNumber(t *testing.T) {
	if got, err := releaseVersion("v0.4.1-0.20261225000000-7ddd00f1df8b", "0.4.0"); err == nil || !strings.Contains(err.Error(), nextFile) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestPackageManagersTakeEachLaterCommitForAnUpgrade(t *testing.T) {
	for tool, compare := range map[string]string{
		"dpkg": `dpkg --compare-versions '%s' lt '%s'`,
		"rpm":  `test "$(rpm --eval '%%{lua:print(rpm.vercmp("%s", "%s"))}')" = -1`,
	} {
		t.Run(tool, func(t *testing.T) {
			if _, err := exec.LookPath(tool); err != nil {
				t.Skip(err)
			}
			older := "0.0.0~20261221000000.7ddd00f1df8b" // the form of the packages up to 0.3.0
			for _, c := range history {
				if out, err := exec.Command("sh", "-c", fmt.Sprintf(compare, older, c.want)).CombinedOutput(); err != nil {
					t.Errorf("%s is not taken for older than %s: %v\n%s", older, c.want, err, out)
				}
				older = c.want
			}
		})
	}
}
