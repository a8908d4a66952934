package freeport

import (
	"os"
	"path/filepath"
	"testing"
)

// A port is given once, also while nobody listens on it: a server that is down between a kill and a
// restart must find its port free.
func TestPortsAreGivenOnce(t *testing.T) {
	seen := map[int]bool{}
	for range 8 {
		ports, err := Ports(100)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range ports {
			if seen[p] {
				t.Fatalf("port %d was given twice", p)
			}
			seen[p] = true
		}
	}
}

// A port that was given back can be had again, and nothing of it stays on the disk.
func TestLeasedPortsAreGivenBack(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for range 100 {
		ports, release, err := Lease(6)
		if err != nil || len(ports) != 6 {
			t.Fatal(ports, err)
		}
		held, err := filepath.Glob(filepath.Join(os.TempDir(), "*", "*"))
		if err != nil || len(held) != 6 {
			t.Fatalf("files of 6 ports: %v, %v", held, err)
		}
		if f, err := claim(held[0]); f != nil || err != nil {
			t.Fatalf("a port was given twice: %v", err)
		}
		release()
		f, err := claim(held[0])
		if f == nil {
			t.Fatalf("a port was not given back: %v", err)
		}
		give([]*os.File{f})
	}
	if left, _ := filepath.Glob(filepath.Join(os.TempDir(), "*", "*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}
