//go:build unix

package cli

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

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/ui/console"
	"github.com/chronik-go/chronik/internal/ui/kafkaenv"
)

// drainTime is how long a node may take to stop: it transfers its leaderships, finishes requests and syncs
// its data.
const drainTime = 10 * time.Second

// kafkaStarted has the words for which Testcontainers and scripts wait in the log of a Kafka container.
const kafkaStarted = "for tools that wait for Kafka: [KafkaServer id=%d] started (kafka.server.KafkaServer), " +
	"Transitioning from RECOVERY to RUNNING, Kafka Server started\n"

func serverCommand(code *int) *cobra.Command {
	return &cobra.Command{
		Use:                "server",
		Short:              "Run a node in the foreground (the same as chronik-server)",
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			*code = Server(args, cmd.OutOrStdout(), cmd.ErrOrStderr())
			return nil
		},
	}
}

// Server runs a node until a signal or a fatal error, and returns the exit code: 0 after an orderly
// stop, 1 after a failure, and settingsCode for a bad command line or configuration.
func Server(args []string, stdout, stderr io.Writer) int {
	f, err := parseServer(args, stderr)
	switch {
	case err != nil: // the help has been printed
		return 0
	case f.version:
		fmt.Fprintln(stdout, Version())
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
	return serve(cfg, f.container, log, stdout, stderr)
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
	if cfg.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}

func serve(cfg *config.Node, container *kafkaenv.Container, log *slog.Logger, stdout, stderr io.Writer) int {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	garbage := &collector{cfg: cfg}
	garbage.adjust()
	following := garbage.follow(ctx)
	defer func() { cancel(); following() }()
	var n *node.Node
	err := container.WithFreeAdminPort(cfg, log, func() (err error) {
		n, err = node.Open(node.Options{Config: cfg, Logger: log, CleanerMemory: garbage.hold, InitialUsers: container.InitialUsers,
			Console: func(n *node.Node) node.Console { return console.New(n) }})
		return err
	})
	if err != nil {
		fmt.Fprintf(stderr, "chronik-server: %v\n", err)
		return 1
	}
	log.Info("starting", "version", Version())
	super := findSupervisor(log)
	// By default SIGHUP ends the server, as when its terminal closes. It must not do so on systemctl reload.
	if cfg.SecuresAnything() || super != nil {
		defer reloadOnHangup(ctx, n)()
	}
	started := super.follow(n.Waiting, startupTimeout)
	code, served := 0, false
	select {
	case <-n.Ready():
		served = true
		stopCreating := container.CreateTopics(ctx, n.CreateTopics, log)
		started()
		super.tell("READY=1", "STATUS=serving Kafka clients on "+n.KafkaAddr())
		fmt.Fprintf(stdout, "chronik ready: kafka %s, data %s, node %d\n", n.KafkaAddr(), cfg.DataDir, cfg.ID())
		if cfg.KafkaEnv {
			fmt.Fprintf(stdout, kafkaStarted, cfg.ID())
		}
		if at := consoleURL(n.AdminAddr()); at != "" && n.ConsoleAccess() != config.ConsoleOff {
			fmt.Fprintf(stdout, "console: %s\n", at)
		}
		select {
		case <-ctx.Done():
		case <-n.Failed():
		}
		stopCreating()
	case <-ctx.Done():
	case <-n.Failed():
	}
	if err := n.Err(); err != nil {
		log.Error("stopping after a fatal error", "error", err)
		code = 1
	}
	cancel() // lets a second signal end the process at once
	started()
	super.tell("STOPPING=1", "STATUS=transferring leadership and stopping")
	drain, done := context.WithTimeout(context.Background(), drainTime)
	defer done()
	stopped := n.Close(drain)
	switch reason := n.Err(); {
	case reason != nil && served:
		// Repeat the reason as the last line: one line for each partition that could not be closed
		// may follow the first. A node that was never ready has reported it in a single line.
		fmt.Fprintf(stderr, "chronik-server: stopped, because it can't go on: %v\n", reason)
		code = 1
	case stopped != nil:
		fmt.Fprintf(stderr, "chronik-server: stopping: %v\n", stopped)
		code = 1
	}
	return code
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
	hangup, done := make(chan os.Signal, 1), make(chan struct{})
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

// localAdminAddr returns the admin address of the local node. In a container, it may have moved from the configured one.
func localAdminAddr(configured string) string { return new(kafkaenv.Container).AdminAddr(configured) }
