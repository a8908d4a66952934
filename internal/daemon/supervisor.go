//go:build unix

package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"
)

// startupTimeout is how long a start may wait for other nodes before systemd is told that it has
// succeeded. Otherwise a cluster could not be started node by node, and neither the machine's start
// nor a package's installation would end while the other nodes are down.
const startupTimeout = 30 * time.Second

// supervisor reports the server's progress to the service manager that started it, if any: systemd with a
// Type=notify unit, or another program that sets NOTIFY_SOCKET (sd_notify(3)).
type supervisor struct {
	socket string
	log    *slog.Logger
}

// underSupervisor says whether a service manager has started the process.
func underSupervisor() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// findSupervisor returns nil if no service manager listens. The methods of a nil supervisor do nothing.
func findSupervisor(log *slog.Logger) *supervisor {
	if !underSupervisor() {
		return nil
	}
	return &supervisor{socket: os.Getenv("NOTIFY_SOCKET"), log: log}
}

// tell sends sd_notify assignments such as READY=1. Errors are only logged, because the server works even if the
// service manager does not receive them.
func (s *supervisor) tell(state ...string) {
	if s == nil {
		return
	}
	// A name that begins with @ is abstract, for package net as for systemd.
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: s.socket, Net: "unixgram"})
	if err == nil {
		_, err = conn.Write([]byte(strings.Join(state, "\n")))
		err = errors.Join(err, conn.Close())
	}
	if err != nil {
		s.log.Warn("failed to report startup progress to the service manager", "NOTIFY_SOCKET", s.socket, "error", err)
	}
}

// follow reports in the background what a starting server is waiting for. Once patience has elapsed, it
// reports startup as successful. The returned function stops the reporting.
func (s *supervisor) follow(waitingFor func() string, patience time.Duration) (stop func()) {
	if s == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		started := time.After(patience)
		look := time.NewTicker(time.Second)
		defer look.Stop()
		for last := ""; ; {
			if now := waitingFor(); now != last {
				last = now
				s.tell("STATUS=waiting for " + now)
			}
			select {
			case <-ctx.Done():
				return
			case <-started:
				s.tell("READY=1")
			case <-look.C:
			}
		}
	}()
	return func() { cancel(); <-done }
}
