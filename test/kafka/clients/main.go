// Command clients runs the client matrix: unmodified Kafka clients in many languages use a cluster
// of three nodes, whose leaders are killed meanwhile. README.md describes the programs, their
// environment and their output.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/retried"
	"github.com/chronik-go/chronik/test/support/harness"
)

// options are the flags, which parseOptions describes, and the settings of CI.
type options struct {
	root, dir, cache, docs string // paths

	only    string
	peer    string
	brief   bool
	tlsOnly bool
	prepare bool

	lines   int
	jobs    int
	install time.Duration

	ci       bool
	required []string // commands that must exist in CI
}

func parseOptions() options {
	var o options
	flag.StringVar(&o.root, "root", "test/kafka/clients", "the directory with the clients")
	flag.StringVar(&o.dir, "dir", "", "the directory for the nodes' data and the clients' logs; by default a temporary one, which is kept after a failure")
	flag.StringVar(&o.cache, "cache", "", "the directory for installed clients; by default below the user's cache directory")
	flag.StringVar(&o.docs, "docs", "", "also write the table to this file, between its markers")
	flag.StringVar(&o.only, "only", "", "run only these clients, separated by commas")
	flag.StringVar(&o.peer, "peer", "", "use the brokers of another cluster, such as Apache Kafka's, "+
		"to compare with; its nodes are not killed, and their disks not read")
	flag.IntVar(&o.lines, "lines", 100_000, "how many records each client checks one by one")
	flag.IntVar(&o.jobs, "jobs", 2*runtime.NumCPU(), "how many clients run at a time; they often wait for consumer groups")
	flag.DurationVar(&o.install, "install-timeout", 30*time.Minute, "the longest time for the installation of a client, which may compile librdkafka")
	flag.BoolVar(&o.prepare, "prepare", false, "only install the clients; a failed installation is reported by the next run")
	flag.BoolVar(&o.brief, "brief", false, "leave out what takes longest: transactions, MirrorMaker, "+
		"most cases of queues and streams groups, and the runs over TLS")
	flag.BoolVar(&o.tlsOnly, "tls-only", false, "leave out the runs without TLS")
	flag.Parse()

	o.ci = os.Getenv("CI") == "true"
	o.required = strings.Fields(os.Getenv("CHRONIK_CI_TOOLCHAINS"))
	return o
}

func main() {
	o := parseOptions()
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer cancel()
	if err := run(ctx, o); err != nil {
		fmt.Fprintf(os.Stderr, "clients: %v\n", err)
		os.Exit(1)
	}
}

// run installs and tests the clients that the options select, and reports the results.
func run(ctx context.Context, o options) (err error) {
	if o.lines < 1000 || o.jobs < 1 {
		return errors.New("-lines must be at least 1000, and -jobs at least 1")
	}

	if o.cache == "" {
		dir, err := os.UserCacheDir()
		if err != nil {
			return fmt.Errorf("no directory to install clients in (set -cache): %w", err)
		}
		o.cache = filepath.Join(dir, "chronik-clients")
	}
	if o.dir == "" {
		o.dir, err = os.MkdirTemp("", "chronik-clients")
		if err != nil {
			return err
		}
		defer func() {
			if err != nil {
				fmt.Fprintf(os.Stderr, "clients: data and logs are kept in %s\n", o.dir)
				return
			}
			os.RemoveAll(o.dir)
		}()
	}

	programs, err := discover(o.root, o.only)
	if err != nil {
		return err
	}
	if o.brief {
		programs = shorten(programs)
		if len(programs) == 0 {
			return errors.New("-brief leaves out all cases of these clients")
		}
	}
	if o.prepare {
		installAll(ctx, o, programs)
		return ctx.Err()
	}

	bin, err := harness.Build(ctx, o.dir)
	if err != nil {
		return err
	}
	rows, err := matrix(ctx, o, bin, programs)
	if err != nil {
		return err
	}
	return report(o, rows)
}

// report prints the table of results, and returns an error if a client has failed.
func report(o options, rows []row) error {
	t := newTable(rows)
	fmt.Print(t.text())
	retried.Report(t.retried...)

	if o.docs != "" {
		if err := t.writeInto(o.docs); err != nil {
			return err
		}
	}
	if t.failed > 0 {
		return fmt.Errorf("%d of %d clients failed", t.failed, len(rows))
	}
	return nil
}
