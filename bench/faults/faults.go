//go:build linux

package main

import (
	"context"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
)

// fault begins to harm a node, and returns. The harm lasts until the trial ends.
type fault func(context.Context, *lab, *harness.Node) error

// The system calls that a slow disk delays.
const (
	syncCalls  = "fsync,fdatasync,io_getevents" // the last waits for the syncs of several files
	writeCalls = "pwrite64,pwritev,pwritev2"
)

func noFault(context.Context, *lab, *harness.Node) error { return nil }

func kill(_ context.Context, _ *lab, n *harness.Node) error {
	n.Kill()
	return nil
}

// delaying returns the arguments with which strace makes system calls take longer.
func delaying(calls string, by time.Duration) []string {
	inject := fmt.Sprintf("inject=%s:delay_enter=%dus", calls, by.Microseconds())
	return []string{"-qq", "-f", "-o", "/dev/null", "-e", "trace=" + calls, "-e", inject}
}

func (l *lab) trace(n *harness.Node, args []string) error {
	return l.background("strace", exec.Command("strace", append(args, "-p", fmt.Sprint(n.PID()))...))
}

func slowSyncs(_ context.Context, l *lab, n *harness.Node) error {
	return l.trace(n, delaying(syncCalls, 400*time.Millisecond))
}

// slowFiles delays calls that include the writes to files. Java writes to files with the same calls
// as to sockets, so for Kafka strace gets the list of the node's files.
func slowFiles(calls string, by time.Duration) fault {
	return func(_ context.Context, l *lab, n *harness.Node) error {
		if l.system == chronik {
			return l.trace(n, delaying(calls, by))
		}
		args := delaying(calls+",write,writev", by)
		err := filepath.WalkDir(n.Dir, func(path string, _ fs.DirEntry, err error) error {
			args = append(args, "-P", path)
			return err
		})
		if err != nil {
			return err
		}
		return l.trace(n, args)
	}
}

// starve lets a node run for 50 ms of each 500.
func starve(ctx context.Context, _ *lab, n *harness.Node) error {
	hold := func(s syscall.Signal, d time.Duration) bool { return n.Signal(s) == nil && sleep(ctx, d) == nil }
	go func() {
		for hold(syscall.SIGSTOP, 450*time.Millisecond) && hold(syscall.SIGCONT, 50*time.Millisecond) {
		}
	}()
	return nil
}

func losePackets(ctx context.Context, _ *lab, n *harness.Node) error {
	return drop(ctx, n.ID, "numgen random mod 100 < 15")
}

// loseLargePackets is a path with a wrong MTU: heartbeats pass, and records do not.
func loseLargePackets(ctx context.Context, l *lab, n *harness.Node) error {
	return dropBetween(ctx, n.ID, l.peers(), fmt.Sprint("meta length > ", recordBytes))
}

func cutFromPeers(ctx context.Context, l *lab, n *harness.Node) error {
	return dropBetween(ctx, n.ID, l.peers(), "")
}

func cutOneLink(ctx context.Context, l *lab, n *harness.Node) error {
	return dropBetween(ctx, n.ID, l.peers()[:1], "")
}

// vanish cuts the node's cable, so that nothing closes its connections.
func vanish(ctx context.Context, _ *lab, n *harness.Node) error {
	return script(ctx, "ip link set port%d down", n.ID)
}
