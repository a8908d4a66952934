package freeport

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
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

// A child process holds copies of all open sockets between its fork and its exec. The socket with
// which a port was tried must not be among them, or the port is taken when its server starts.
func TestPortsAreFreeWhileProcessesStart(t *testing.T) {
	done := make(chan struct{})
	defer func() { <-done }()
	go func() {
		defer close(done)
		for range 300 {
			if err := exec.Command("true").Run(); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	for {
		ports, release, err := Lease(1)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.DialTimeout("tcp", fmt.Sprintf("127.0.0.1:%d", ports[0]), time.Second)
		release()
		if err == nil {
			conn.Close()
			t.Fatalf("port %d has a listener", ports[0])
		}
		select {
		case <-done:
			return
		default:
		}
	}
}

func TestAPortWithAListenerIsNotGiven(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ports, _, err := claimRun(t.TempDir(), l.Addr().(*net.TCPAddr).Port, 1)
	if ports != nil || err != nil {
		t.Errorf("got ports %v, and the error %v", ports, err)
	}
}
