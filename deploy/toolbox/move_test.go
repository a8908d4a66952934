//go:build unix

package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestAMoveBetweenVolumesKeepsItsSourceUntilItSucceeds(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("a", 0o700), os.WriteFile("a/f", []byte("1"), 0o600), os.WriteFile("file", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if moveByCopy("a", "file") == nil || moveByCopy("a/f", "a/f") == nil {
		t.Error("a directory has replaced a file, or a file itself")
	}
	if err := moveByCopy("a", "b"); err != nil {
		t.Fatal(err)
	}
	left, _ := filepath.Glob("*")
	if content, err := os.ReadFile("b/f"); string(content) != "1" || !slices.Equal(left, []string{"b", "file"}) {
		t.Errorf("%q, %v, %v", content, left, err)
	}
}
