package certs

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// A revocation takes up to a second, so a script may run many at once. Each must be in the file.
func TestRevocationsAtTheSameTimeAreAllKept(t *testing.T) {
	const names = 100
	dir := t.TempDir()
	var all sync.WaitGroup
	for i := range names {
		all.Go(func() {
			if err := Revoke(dir, fmt.Sprint("client-", i)); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	text, err := os.ReadFile(filepath.Join(dir, RevokedFile))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := parseRevocations(text); err != nil || len(got) != names {
		t.Errorf("%d of %d are revoked, %v", len(got), names, err)
	}
}
