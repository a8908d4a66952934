// Package docpage compares pages of the manual that are made from code with the code.
package docpage

import (
	"os"
	"testing"
)

// Command writes all of these pages.
const Command = "make docs"

// Check fails the test if the page differs from want. With CHRONIK_WRITE_DOCS it writes the page.
func Check(t *testing.T, page, want string) {
	t.Helper()
	if os.Getenv("CHRONIK_WRITE_DOCS") != "" {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is out of date: %s rewrites it", page, Command)
	}
}
