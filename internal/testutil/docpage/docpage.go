// Package docpage locates the pages of the manual, and checks that the generated ones are up to date.
package docpage

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Command regenerates all generated pages.
const Command = "make docs"

// packageDir is the directory in which go test starts a package's tests. A test may leave it later.
var packageDir, _ = os.Getwd()

// Path returns where a file of the repository is. The name is relative to the module's root, such as "docs/apis.md".
func Path(t testing.TB, name string) string {
	t.Helper()
	for dir := packageDir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return filepath.Join(dir, filepath.FromSlash(name))
		}
	}
	t.Fatalf("there is no go.mod in or above %q", packageDir)
	return ""
}

// Check fails the test if a page, named as for Path, differs from want. With CHRONIK_WRITE_DOCS it writes the page.
func Check(t *testing.T, page, want string) {
	t.Helper()
	path := Path(t, page)
	if os.Getenv("CHRONIK_WRITE_DOCS") != "" {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is out of date: %s rewrites it", page, Command)
	}
}

// CheckPart is Check for the part of a page between the lines "<!-- begin NAME: make docs writes this -->" and
// "<!-- end NAME -->". The rest of that page is written by hand. want must end with a newline.
func CheckPart(t *testing.T, page, name, want string) {
	t.Helper()
	text, err := os.ReadFile(Path(t, page))
	if err != nil {
		t.Fatal(err)
	}

	begin := "<!-- begin " + name + ": " + Command + " writes this -->\n"
	end := "<!-- end " + name + " -->\n"
	before, rest, _ := strings.Cut(string(text), begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		t.Fatalf("%s lacks the lines %q and %q", page, begin, end)
	}
	Check(t, page, before+begin+"\n"+want+"\n"+end+after)
}
