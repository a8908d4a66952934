//go:build unix

package daemon

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/base/version"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/daemon/kafkaenv"
	"github.com/chronik-go/chronik/internal/node"
)

// DrainTime is how long a node may take to stop: it transfers its leaderships, finishes requests and syncs
// its data.
const DrainTime = 10 * time.Second

// kafkaStarted has the words for which Testcontainers and scripts wait in the log of a Kafka container.
const kafkaStarted = "for tools that wait for Kafka: [KafkaServer id=%d] started (kafka.server.KafkaServer), " +
	"Transitioning from RECOVERY to RUNNING, Kafka Server started\n"

// NewConsole returns the web console that a node serves.
type NewConsole func(*node.Node) node.Console

// Main runs a node until a signal or a fatal error, and returns the exit code: 0 after an orderly
// stop, 1 after a failure, and settingsCode for a bad command line or configuration.
func Main(args []string, newConsole NewConsole, stdout, stderr io.Writer) int {
	f, err := parseServer(args, stderr)
	switch {
	case err != nil: // the help has been printed
		return 0
	case f.version:
		fmt.Fprintln(stdout, version.This().Version)
		return 0
	}
	defer f.container.Close()

	cfg := f.cfg
	warnings, notes, err := f.load(newLogger(stderr, cfg))
	if err != nil {
		fmt.Fprintf(stderr, "chronik-server: %v\n", err)
		return settingsCode()
	}

	if f.check {
		notes = append(notes, node.CheckRestore(context.Background(), cfg)...)
		f.report(warnings, notes, stdout, stderr)
		return 0
	}

	log := newLogger(stderr, cfg)
	for _, w := range warnings {
		log.Warn(w)
	}
	for _, line := range notes {
		log.Info(line)
	}
	return serve(cfg, f.container, newConsole, log, stdout, stderr)
}

// settingsCode returns the exit code for an invalid configuration: 2, or 78 (EX_CONFIG in sysexits.h)
// under a service manager. The manager must not restart a misconfigured server, but must restart a crashed
// one, and the Go runtime exits with 2 on a crash.
func settingsCode() int {
	if underSupervisor() {
		return 78
	}
	return 2
}

func newLogger(w io.Writer, cfg *config.Node) *slog.Logger {
	var level slog.Level
	_ = level.UnmarshalText([]byte(strings.ToUpper(cfg.LogLevel))) // Validate has checked the name
	opts := &slog.HandlerOptions{Level: level}
	w = printable.NewWriter(w) // The handlers escape only some control characters.
	if cfg.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}

// serve opens a node, runs it until a signal or a fatal error, and closes it. It returns the exit code.
func serve(cfg *config.Node, container *kafkaenv.Container, newConsole NewConsole, log *slog.Logger, stdout, stderr io.Writer) int {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	garbage := &collector{cfg: cfg}
	garbage.adjust()
	awaitCollector := garbage.follow(ctx)
	defer func() {
		cancel()
		awaitCollector()
	}()

	var n *node.Node
	err := container.WithFreeAdminPort(cfg, log, func() (err error) {
		n, err = node.Open(node.Options{Config: cfg, Logger: log, CleanerMemory: garbage.hold, InitialUsers: container.InitialUsers,
			Console: newConsole})
		return err
	})
	if err != nil {
		fmt.Fprintf(stderr, "chronik-server: %v\n", err)
		return 1
	}
	garbage.running.Store(n)
	log.Info("starting", "version", version.This().Version)

	super := findSupervisor(log)
	// By default SIGHUP ends the server, as when its terminal closes. It must not do so on systemctl reload.
	if cfg.SecuresAnything() || super != nil {
		stopReloading := reloadOnHangup(ctx, n)
		defer stopReloading()
	}

	stopReporting := super.follow(n.Waiting, startupTimeout)
	served := false
	select {
	case <-n.Ready():
		served = true
		stopCreating := container.CreateTopics(ctx, n.CreateTopics, log)
		stopReporting()
		super.tell("READY=1", "STATUS=serving Kafka clients on "+n.KafkaAddr())
		announce(n, cfg, stdout)

		select {
		case <-ctx.Done():
		case <-n.Failed():
		}
		stopCreating()
	case <-ctx.Done():
	case <-n.Failed():
	}

	code := 0
	if err := n.Err(); err != nil {
		log.Error("stopping after a fatal error", "error", err)
		code = 1
	}

	cancel() // lets a second signal end the process at once
	stopReporting()
	super.tell("STOPPING=1", "STATUS=transferring leadership and stopping")

	drain, done := context.WithTimeout(context.Background(), DrainTime)
	defer done()
	closeErr := n.Close(drain)
	switch reason := n.Err(); {
	case reason != nil && served:
		// Repeat the reason as the last line: one line for each partition that could not be closed
		// may follow the first. A node that was never ready has reported it in a single line.
		fmt.Fprintf(stderr, "chronik-server: stopped, because it can't go on: %v\n", reason)
		code = 1
	case closeErr != nil:
		fmt.Fprintf(stderr, "chronik-server: stopping: %v\n", closeErr)
		code = 1
	}
	return code
}

// announce prints the lines for which people and scripts wait.
func announce(n *node.Node, cfg *config.Node, stdout io.Writer) {
	fmt.Fprintf(stdout, "chronik ready: kafka %s, data %s, node %d\n", n.KafkaAddr(), cfg.DataDir, cfg.ID())
	if cfg.KafkaEnv {
		fmt.Fprintf(stdout, kafkaStarted, cfg.ID())
	}
	if at := consoleURL(n.AdminAddr()); at != "" && n.ConsoleAccess() != config.ConsoleOff {
		fmt.Fprintf(stdout, "console: %s\n", at)
	}
}

// consoleURL returns where a browser on this machine finds an admin address, or "" for none.
func consoleURL(admin string) string {
	host, port, err := net.SplitHostPort(admin)
	if err != nil {
		return ""
	}
	if ip, err := netip.ParseAddr(host); err == nil && (host == "127.0.0.1" || ip == netip.IPv6Loopback() || ip.IsUnspecified()) {
		host = "localhost"
	}
	return "http://" + net.JoinHostPort(host, port)
}

// reloadOnHangup reloads the node's certificates on each SIGHUP. The returned function removes the signal handler.
func reloadOnHangup(ctx context.Context, n *node.Node) (stop func()) {
	hangup := make(chan os.Signal, 1)
	done := make(chan struct{})
	signal.Notify(hangup, syscall.SIGHUP)
	go func() {
		defer close(done)
		for {
			select {
			case <-hangup:
				n.ReloadCertificates()
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() { signal.Stop(hangup); <-done }
}
