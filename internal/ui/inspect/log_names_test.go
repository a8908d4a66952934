//go:build unix

package inspect_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A start finds a partition only under the name that the metadata give it.
func TestLogVerifyChecksTheNamesOfDirectories(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "first\n", "produce", "t")
	killed := asKilled(t, dir)
	closeLeft(t, n)
	const stray = " is not the name of a partition's directory"
	topic := filepath.Join(dir, "topics", "t")
	parts, _ := filepath.Glob(filepath.Join(topic, "0.*"))
	part := parts[0]
	for to, from := range map[string]string{topic + ".bak": topic, part + ".bak": part, filepath.Join(topic, "1"+filepath.Ext(part)): part} {
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
		code, out, _ := chronik(t, "", "log", "verify", dir)
		if code != 1 || !strings.Contains(out, stray) || !strings.Contains(out, "no segments in "+part+"/0000000000000000") {
			t.Errorf("renamed to %s: code %d\n%s", to, code, out)
		}
		if err := os.Rename(to, from); err != nil {
			t.Fatal(err)
		}
	}
	// A copy is no damage. After a kill, only the entries of the metadata have the topic.
	for _, dir := range []string{dir, killed} {
		if err := os.CopyFS(filepath.Join(dir, "topics", "copy"), os.DirFS(topic)); err != nil {
			t.Fatal(err)
		}
		if out := must(t, "", "log", "verify", dir); !strings.Contains(out, "copy/"+filepath.Base(part)+stray) {
			t.Errorf("with a copy:\n%s", out)
		}
	}
}

// A partition's directory from another replica, or from before a full copy, has another generation.
func TestLogVerifyChecksTheGeneration(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "first\n", "produce", "t")
	closeLeft(t, n)
	gens, _ := filepath.Glob(filepath.Join(dir, "topics", "t", "0.*", "*"))
	if err := os.Rename(gens[0], filepath.Join(filepath.Dir(gens[0]), "0000000000000001")); err != nil {
		t.Fatal(err)
	}
	if code, out, _ := chronik(t, "", "log", "verify", dir); code != 1 || !strings.Contains(out, "no segments in "+gens[0]) {
		t.Errorf("code %d\n%s", code, out)
	}
}
