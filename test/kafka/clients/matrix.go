package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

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

	clients := slices.DeleteFunc(slices.Clone(programs), (*program).serializers)
	rows, err := c.testClients(ctx, o, clients)
	if err != nil {
		return nil, err
	}
	serializerRows, err := c.testSerializers(ctx, o, programs)
	return append(rows, serializerRows...), err
}

// testClients runs programs first without TLS, then over TLS with authentication.
func (c *cluster) testClients(ctx context.Context, o options, programs []*program) (rows []row, err error) {
	if len(programs) == 0 {
		return nil, nil
	}
	if !o.tlsOnly {
		rows, err = c.testPrograms(ctx, o, o.jobs, programs)
		if err != nil {
			return nil, err
		}
	}
	if o.peer != "" || o.brief {
		return rows, ctx.Err()
	}

	logins, err := c.testOverTLS(ctx, o, programs)
	if err != nil {
		return nil, err
	}
	return withLogins(rows, logins), ctx.Err()
}

// testOverTLS runs the programs that can authenticate, each as its own user.
func (c *cluster) testOverTLS(ctx context.Context, o options, programs []*program) ([]row, error) {
	var secure []*program
	for _, p := range programs {
		if q := p.loggingIn(); q != nil {
			secure = append(secure, q)
		}
	}
	if err := c.addUsers(ctx, secure); err != nil {
		return nil, fmt.Errorf("creating users: %w", err)
	}

	rows, err := c.testPrograms(ctx, o, 2*o.jobs, secure) // they mostly wait for the ends of their sessions
	if err != nil {
		return nil, err
	}

	// A client that merely reconnects passes its cases too. Only the servers' count shows re-authentication (KIP-368).
	reauthenticating := 0
	for _, p := range secure {
		if p.LogsInAgain && p.outcome.ran() {
			reauthenticating++
		}
	}
	if c.loggedInAgain < reauthenticating {
		return nil, fmt.Errorf("%d programs can log in again on a connection, and it happened %d times", reauthenticating, c.loggedInAgain)
	}
	return rows, nil
}

// testPrograms runs programs, those that fail once more by themselves, and returns a row for each
// client.
func (c *cluster) testPrograms(ctx context.Context, o options, slots int, programs []*program) ([]row, error) {
	began := time.Now()
	killsBefore := c.kills
	c.runAll(o, slots, programs)
	fmt.Printf("ran in %v; %d nodes killed, the longest was back after %v\n", time.Since(began).Round(time.Second),
		c.kills-killsBefore, c.longest.Round(time.Millisecond))
	if err := c.broken(); err != nil {
		return nil, err
	}

	var rows []row
	for _, p := range programs {
		evaluated := p.rows(ctx, o.ci, c)
		failedAmidKills := o.peer == "" && p.outcome.ran() && slices.ContainsFunc(evaluated, row.failed)
		if failedAmidKills {
			evaluated = p.secondRun(o, c, evaluated)
		}
		rows = append(rows, evaluated...)
	}
	return rows, ctx.Err()
}

// runAll runs programs side by side. Meanwhile it disrupts the cluster for their case "session" (see sessions.go).
func (c *cluster) runAll(o options, slots int, programs []*program) {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()

	// Nothing receives during a disruption, so the channel has room for each program's start and end.
	runningDelta := make(chan int, 2*len(programs))
	var disruptions sync.WaitGroup
	disruptions.Go(func() { c.runDisruptions(ctx, runningDelta) })

	inSlots(slots, programs, func(p *program) {
		if p.outcome != nil {
			return // The program is skipped, or could not be installed.
		}
		runningDelta <- len(p.Clients)
		p.run(c.ctx, o, c)
		runningDelta <- -len(p.Clients)
		fmt.Printf("%s%s: %v\n", p.name, p.round, p.took.Round(time.Second))
	})

	cancel()
	disruptions.Wait()
}

// installAll installs the programs. One that cannot be installed gets an outcome, which keeps it from running.
func installAll(ctx context.Context, o options, programs []*program) {
	began := time.Now()
	inSlots(o.jobs, programs, func(p *program) {
		p.outcome = missing(p.Toolchain, o.required)
		if p.outcome == nil {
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

	p.round += "-2"
	p.outcome = nil
	c.runAll(o, 1, []*program{p})

	second := p.rows(c.ctx, o.ci, c)
	for i := range second {
		second[i].retried = first[i].failed()
	}
	return second
}

// inSlots calls do for every program. Those that must run alone come first. The others run in as many slots as given,
// and those with the longest time limits start first.
func inSlots(slots int, programs []*program, do func(*program)) {
	for _, p := range programs {
		if p.Alone {
			do(p)
		}
	}

	taken := make(chan struct{}, max(slots, 1))
	var wg sync.WaitGroup
	for _, p := range byTime(programs) {
		if p.Alone {
			continue
		}

		taken <- struct{}{}
		wg.Go(func() {
			do(p)
			<-taken
		})
	}
	wg.Wait()
}
