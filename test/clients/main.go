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
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/test/harness"
)

type options struct {
	root, dir, cache, docs, only, peer string
	lines, jobs                        int
	install                            time.Duration
	ci, prepare, brief, tlsOnly        bool
	required                           []string // commands that must exist in CI
}

func main() {
	var o options
	flag.StringVar(&o.root, "root", "test/clients", "the directory with the clients")
	flag.StringVar(&o.dir, "dir", "", "the directory for the nodes' data and the clients' logs; by default a temporary one, which is kept after a failure")
	flag.StringVar(&o.cache, "cache", "", "the directory for installed clients; by default below the user's cache directory")
	flag.StringVar(&o.docs, "docs", "", "also write the table to this file, between its markers")
	flag.StringVar(&o.only, "only", "", "run only these clients, separated by commas")
	flag.StringVar(&o.peer, "peer", "", "use the brokers of another cluster, such as Apache Kafka's, "+
		"to compare with; its nodes are not killed, and their disks not read")
	flag.IntVar(&o.lines, "lines", 100_000, "how many records each client checks one by one")
	flag.IntVar(&o.jobs, "jobs", 2*runtime.NumCPU(), "how many clients run at a time; they often wait for consumer groups")
	flag.DurationVar(&o.install, "install-timeout", 10*time.Minute, "the longest time for the installation of a client")
	flag.BoolVar(&o.prepare, "prepare", false, "only install the clients; a failed installation is reported by the next run")
	flag.BoolVar(&o.brief, "brief", false, "leave out what takes longest: transactions, MirrorMaker, "+
		"most cases of queues and streams groups, and the runs over TLS")
	flag.BoolVar(&o.tlsOnly, "tls-only", false, "leave out the runs without TLS")
	flag.Parse()
	o.ci = os.Getenv("CI") == "true"
	o.required = strings.Fields(os.Getenv("CHRONIK_CI_TOOLCHAINS"))
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer cancel()
	if err := run(ctx, o); err != nil {
		fmt.Fprintf(os.Stderr, "clients: %v\n", err)
		os.Exit(1)
	}
}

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
		if o.dir, err = os.MkdirTemp("", "chronik-clients"); err != nil {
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
		if programs = shorten(programs); len(programs) == 0 {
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
	t := newTable(rows)
	fmt.Print(t.text())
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

// matrix installs all programs, and then runs them with one cluster.
func matrix(ctx context.Context, o options, bin string, programs []*program) ([]row, error) {
	installAll(ctx, o, programs)
	c, err := startCluster(ctx, bin, filepath.Join(o.dir, "cluster"), o.peer)
	if err != nil {
		return nil, err
	}
	defer c.stop()
	if err := c.prepareGaps(ctx, programs); err != nil {
		return nil, fmt.Errorf("preparing the case gaps: %w", err)
	}
	rows, err := c.testClients(ctx, o, slices.DeleteFunc(slices.Clone(programs), (*program).serializers))
	if err != nil {
		return nil, err
	}
	more, err := c.testSerializers(ctx, o, programs)
	return append(rows, more...), err
}

// testClients runs programs first without TLS, then over TLS with authentication.
func (c *cluster) testClients(ctx context.Context, o options, programs []*program) (rows []row, err error) {
	if len(programs) == 0 {
		return nil, nil
	}
	if !o.tlsOnly {
		if rows, err = c.testPrograms(ctx, o, o.jobs, programs); err != nil {
			return nil, err
		}
	}
	if o.peer != "" || o.brief {
		return rows, ctx.Err()
	}
	var secure []*program
	for _, p := range programs {
		if q := p.loggingIn(); q != nil {
			secure = append(secure, q)
		}
	}
	if err := c.addUsers(ctx, secure); err != nil {
		return nil, fmt.Errorf("creating users: %w", err)
	}
	logins, err := c.testPrograms(ctx, o, 2*o.jobs, secure) // they mostly wait for the ends of their sessions
	if err != nil {
		return nil, err
	}
	able := 0
	for _, p := range secure {
		if p.LogsInAgain && p.outcome.ran() {
			able++
		}
	}
	if c.loggedInAgain < able {
		return nil, fmt.Errorf("%d programs can log in again on a connection, and it happened %d times", able, c.loggedInAgain)
	}
	return withLogins(rows, logins), ctx.Err()
}

// testPrograms runs programs, those that fail once more by themselves, and returns a row for each
// client.
func (c *cluster) testPrograms(ctx context.Context, o options, slots int, programs []*program) ([]row, error) {
	began, kills := time.Now(), c.kills
	c.runAll(o, slots, programs)
	fmt.Printf("ran in %v; %d nodes killed, the longest was back after %v\n", time.Since(began).Round(time.Second),
		c.kills-kills, c.longest.Round(time.Millisecond))
	if err := c.broken(); err != nil {
		return nil, err
	}
	var rows []row
	for _, p := range programs {
		evaluated := p.rows(ctx, o.ci, c)
		if o.peer == "" && p.outcome.ran() && slices.ContainsFunc(evaluated, row.failed) {
			evaluated = p.secondRun(o, c, evaluated)
		}
		rows = append(rows, evaluated...)
	}
	return rows, ctx.Err()
}

// runAll runs programs side by side, and holds trials for those that ask for them.
func (c *cluster) runAll(o options, slots int, programs []*program) {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	running := make(chan int, 2*len(programs))
	var trials sync.WaitGroup
	trials.Go(func() { c.holdTrials(ctx, running) })
	inSlots(slots, programs, func(p *program) {
		if p.outcome == nil {
			running <- len(p.Clients)
			p.run(c.ctx, o, c)
			running <- -len(p.Clients)
			fmt.Printf("%s%s: %v\n", p.name, p.round, p.took.Round(time.Second))
		}
	})
	cancel()
	trials.Wait()
}

func installAll(ctx context.Context, o options, programs []*program) {
	began := time.Now()
	inSlots(o.jobs, programs, func(p *program) {
		if p.outcome = missing(p.Toolchain, o.required); p.outcome == nil {
			p.install(ctx, o)
		}
	})
	fmt.Printf("installed in %v\n", time.Since(began).Round(time.Second))
}

// secondRun runs a program that failed once more by itself. In the first run, the kills of all
// programs affect each of them, and many clients give up, or reorder records that they send again,
// when the third node dies within ten seconds. The first failures are printed. A server error that
// shows in both runs fails the matrix.
func (p *program) secondRun(o options, c *cluster, first []row) []row {
	for _, r := range first {
		for _, f := range r.failures {
			fmt.Printf("--- %s, which runs again by itself: %s\n", r.client, f)
		}
	}
	p.round, p.outcome = p.round+"-2", nil
	c.runAll(o, 1, []*program{p})
	return p.rows(c.ctx, o.ci, c)
}

// inSlots calls do for every program, with as many at a time as their weights allow. Those with the
// longest time limits start first.
func inSlots(slots int, programs []*program, do func(*program)) {
	var mu sync.Mutex
	free := sync.NewCond(&mu)
	var wg sync.WaitGroup
	left := slots
	for _, p := range byTime(programs) {
		w := min(max(p.Weight, 1), slots)
		mu.Lock()
		for left < w {
			free.Wait()
		}
		left -= w
		mu.Unlock()
		wg.Go(func() {
			do(p)
			mu.Lock()
			left += w
			mu.Unlock()
			free.Broadcast()
		})
	}
	wg.Wait()
}
