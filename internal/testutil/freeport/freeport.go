// Package freeport reserves free ports for test servers.
//
// A process claims a port by locking a file that is named after the port.
package freeport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// Ports reserves n ports without a listener. They are below the kernel's ephemeral port range, because otherwise a peer
// or client that dials a stopped server could get the server's port as its source port.
//
// The ports stay reserved until this process exits. go test runs packages in parallel, and another package must not get
// a port whose server is only temporarily down.
func Ports(n int) ([]int, error) {
	return keep(func() ([]int, []*os.File, error) { return singles(n) })
}

// Run is like Ports, but returns n consecutive ports.
func Run(n int) ([]int, error) { return keep(func() ([]int, []*os.File, error) { return find(n) }) }

// kept holds the claims of Ports and Run: an unreferenced file would be closed, and its lock lost.
var kept struct {
	mu     sync.Mutex
	claims []*os.File
}

func keep(find func() ([]int, []*os.File, error)) ([]int, error) {
	ports, claims, err := find()
	kept.mu.Lock()
	defer kept.mu.Unlock()
	kept.claims = append(kept.claims, claims...)
	return ports, err
}

// Lease is Ports, but the ports belong to this process only until release is called.
func Lease(n int) (ports []int, release func(), err error) {
	ports, claims, err := singles(n)
	return ports, func() { give(claims) }, err
}

func singles(n int) (ports []int, claims []*os.File, err error) {
	for len(ports) < n {
		port, files, err := find(1)
		if err != nil {
			give(claims)
			return nil, nil, err
		}
		ports, claims = append(ports, port...), append(claims, files...)
	}
	return ports, claims, nil
}

// find claims n consecutive ports. They stay reserved until give releases the claims or this process exits.
func find(n int) (ports []int, claims []*os.File, err error) {
	// Each user has a directory: no user can lock the files of another.
	dir := filepath.Join(os.TempDir(), fmt.Sprintf("chronik-test-ports-%d", os.Getuid()))
	for range 1000 {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, nil, err
		}
		ports, claims, err := claimRun(dir, 12000+rand.IntN(20000-n), n)
		if err != nil || ports != nil {
			return ports, claims, err
		}
	}
	return nil, nil, fmt.Errorf("no %d free ports in a row between 12000 and 32000", n)
}

// claimRun claims n consecutive ports, starting at base. It returns nil if any of them is in use.
func claimRun(dir string, base, n int) (ports []int, claims []*os.File, err error) {
	defer func() {
		if len(ports) < n {
			give(claims)
			ports, claims = nil, nil
		}
	}()
	for port := base; port < base+n; port++ {
		f, err := claim(filepath.Join(dir, fmt.Sprint(port)))
		if f == nil {
			return ports, claims, err
		}
		claims = append(claims, f)
		if free, err := isFree(port); !free {
			return ports, claims, err
		}
		ports = append(ports, port)
	}
	return ports, claims, nil
}

// isFree reports whether a server could listen on a port. It holds syscall.ForkLock, because a child process that is
// forked meanwhile would keep the socket, and so the port, until its exec. Package net can't be used for this, since it
// takes the same lock on macOS.
func isFree(port int) (bool, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return false, os.NewSyscallError("socket", err)
	}
	defer syscall.Close(socket)
	err = syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})
	return err == nil, nil
}

// claim locks a port's file. It returns nil if any process, including this one, already holds the lock. The kernel
// releases the lock when the process exits, even by a crash.
func claim(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil && current(f, name) {
		return f, nil
	}
	f.Close()
	if err != nil && !errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, err
	}
	return nil, nil
}

// current reports whether a file still has its name. Its last owner may have removed it between
// open and lock, and another process may have locked a new file of that name since.
func current(f *os.File, name string) bool {
	mine, err := f.Stat()
	if err != nil {
		return false
	}
	now, err := os.Stat(name)
	return err == nil && os.SameFile(mine, now)
}

// give removes the lock files of claims, and releases the locks.
func give(claims []*os.File) {
	for _, f := range claims {
		os.Remove(f.Name())
		f.Close()
	}
}
