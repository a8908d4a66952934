package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A shared machine changes its speed from minute to minute. To resolve a few percent, paired keeps a cluster of each
// server binary running, and moves the load from one to the next every second. It compares turns of the same round.

// The defaults of -duration, which is that of one turn, and of -rounds.
const pairedTurn, pairedRounds = "1s", "30"

// wholeRounds is the default of -rounds for rows whose turns are whole runs.
const wholeRounds = "3"

// pairedLoads has the workloads that can run in short turns.
var pairedLoads = map[string]func(*bench, context.Context, func(load) error) error{
	"keyed":       (*bench).withFleet,
	"beside-bulk": (*bench).withBulkLoad,
	"produce":     (*bench).withProducers,
	"consume":     (*bench).withConsumers,
	"cold-read":   (*bench).withColdRead,
}

// contender is a cluster of one server binary.
type contender struct {
	*bench
	server string
	run    load
	turns  [][]figure
}

// paired compares this checkout's server with those of -against, on each of the rows. Either all of them use TLS, or
// none.
func (p *program) paired(ctx context.Context, todo []row) (err error) {
	if i := slices.IndexFunc(todo, func(r row) bool { return r.fresh }); i >= 0 {
		return fmt.Errorf("%s starts nodes of its own, so run it without -against", todo[i].name)
	}

	dir, err := os.MkdirTemp(p.dir, "paired")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	var all []*contender
	defer func() {
		for _, c := range all {
			err = errors.Join(err, stopCluster(c.cluster, c.volumes))
		}
	}()

	for i, server := range append(strings.Split(p.against, ","), p.server) {
		s := chronik(server, strings.Fields(p.serverFlags), todo[0].tls)
		s.onVolumes = onVolumes(todo)
		cluster, err := s.launch(ctx, filepath.Join(dir, fmt.Sprint("cluster", i)))
		if err != nil {
			return fmt.Errorf("%s: %w", server, err)
		}

		c := &contender{bench: &bench{volumes: s.volumes}, server: server}
		c.printf = func(format string, args ...any) { fmt.Fprintln(os.Stderr, server+":", fmt.Sprintf(format, args...)) }
		all = append(all, c)
		if err := c.use(cluster); err != nil {
			return err
		}

		if s.onVolumes {
			if err := primeLog(ctx, cluster, p.warmUp); err != nil {
				return err
			}
		}
	}

	for _, r := range todo {
		// On a volume, short turns would let a cluster do its writes during the turns of the others.
		measure := p.inShortTurns
		if r.onVolume() || pairedLoads[r.workload()] == nil {
			measure = p.inWholeRuns
		}

		if err := measure(ctx, r, all); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
	}
	return nil
}

// inShortTurns keeps the row's clients connected to all clusters, and moves the load between them.
func (p *program) inShortTurns(ctx context.Context, r row, all []*contender) error {
	flags := slices.Concat(r.arguments[:len(r.arguments)-1], []string{"-duration", pairedTurn, "-rounds", pairedRounds})
	o, err := with(flags, p.set)
	if err != nil {
		return err
	}
	if o.rounds < 2 {
		return errors.New("-against needs -rounds of 2 or more")
	}

	turn := func(c *contender) ([]figure, error) {
		if r.workload() == "cold-read" {
			if err := c.evict(); err != nil {
				return nil, err
			}
		}
		return c.turn(ctx)
	}
	err = withLoads(ctx, r, o, all, func() error {
		// The first round only warms up.
		if err := takeTurns(all, 1, turn); err != nil {
			return err
		}
		return takeTurns(all, o.rounds, turn)
	})
	if err != nil {
		return err
	}

	printPaired(r, "turns, costs per record", all)
	return nil
}

// inWholeRuns runs the row's workload, with its set-up, on one cluster after the other.
func (p *program) inWholeRuns(ctx context.Context, r row, all []*contender) error {
	o, err := with(slices.Concat([]string{"-rounds", wholeRounds}, r.arguments), p.set)
	if err != nil {
		return err
	}
	if o.rounds < 1 {
		return errors.New("-against needs -rounds of 1 or more")
	}

	err = takeTurns(all, o.rounds, func(c *contender) ([]figure, error) {
		c.options = o
		c.figures = nil
		if err := c.runRow(ctx, r); err != nil {
			return nil, err
		}
		if len(c.figures) == 0 {
			return nil, errors.New("this workload has no figures to compare, so run it without -against")
		}
		return c.figures, c.removeTopics(ctx)
	})
	if err != nil {
		return err
	}

	printPaired(r, "runs", all)
	return nil
}

// withLoads connects the row's clients to each cluster, and then calls work.
func withLoads(ctx context.Context, r row, o options, rest []*contender, work func() error) error {
	if len(rest) == 0 {
		return work()
	}
	c := rest[0]
	c.options = o
	err := pairedLoads[r.workload()](c.bench, ctx, func(run load) error {
		c.run = run
		return withLoads(ctx, r, o, rest[1:], work)
	})
	return errors.Join(err, c.removeTopics(ctx))
}

// takeTurns measures the rounds, which replace any earlier ones. The order is reversed in each round.
func takeTurns(all []*contender, rounds int, turn func(*contender) ([]figure, error)) error {
	for _, c := range all {
		c.turns = nil
	}

	order := slices.Clone(all)
	for range rounds {
		for _, c := range order {
			figures, err := turn(c)
			if err != nil {
				return fmt.Errorf("%s: %w", c.server, err)
			}
			c.turns = append(c.turns, figures)
		}
		slices.Reverse(order)
	}
	return nil
}

// turn runs the load once. The costs are those of all nodes together, for each record.
func (c *contender) turn(ctx context.Context) ([]figure, error) {
	before, err := countersOf(ctx, c.cluster)
	if err != nil {
		return nil, err
	}
	var delays distribution
	began := time.Now()
	records, err := c.run(c.duration, &delays)
	if err != nil {
		return nil, err
	}
	elapsed := time.Since(began)
	after, err := countersOf(ctx, c.cluster)
	n := float64(records)
	return []figure{
		throughput(records*int64(c.size), elapsed),
		{unit: "p50, ms", value: delays.at(.5)},
		{unit: "CPU, µs", value: (after.cpuNanos - before.cpuNanos) / 1e3 / n},
		{unit: "read and write calls", value: (after.calls - before.calls) / n},
		{unit: "context switches", value: (after.switches - before.switches) / n},
		{unit: "allocations", value: (after.allocations - before.allocations) / n},
	}, err
}

func printPaired(r row, what string, all []*contender) {
	first := all[0]
	fmt.Printf("\n%s: medians of %d %s, and ratios to the first row ± two standard errors\n\n| server |", r.name, len(first.turns), what)
	for _, f := range first.turns[0] {
		fmt.Printf(" %s |", strings.TrimSpace(f.name+" "+f.unit))
	}
	fmt.Printf("\n|%s\n", strings.Repeat("---|", len(first.turns[0])+1))
	for _, c := range all {
		cells := []string{c.server}
		for i := range c.turns[0] {
			cell := number(median(valuesAt(c.turns, i)))
			if c != first {
				ratio, margin := pairedRatio(valuesAt(c.turns, i), valuesAt(first.turns, i))
				cell += describeRatio(ratio, margin)
			}
			cells = append(cells, cell)
		}
		fmt.Fprintf(os.Stdout, "| %s |\n", strings.Join(cells, " | "))
	}
}

// describeRatio leaves out what is undefined: the ratio to zero, and the margin of a single round.
func describeRatio(ratio, margin float64) string {
	switch {
	case math.IsNaN(ratio) || math.IsInf(ratio, 0):
		return ""
	case math.IsNaN(margin):
		return fmt.Sprintf(" (%.2f)", ratio)
	}
	return fmt.Sprintf(" (%.2f ± %.2f)", ratio, margin)
}

// pairedRatio returns the geometric mean of a[i]/b[i], and twice its standard error.
func pairedRatio(a, b []float64) (ratio, margin float64) {
	n := float64(len(a))
	var mean, variance float64
	for i := range a {
		mean += math.Log(a[i]/b[i]) / n
	}
	for i := range a {
		deviation := math.Log(a[i]/b[i]) - mean
		variance += deviation * deviation / (n - 1)
	}
	ratio = math.Exp(mean)
	return ratio, ratio * 2 * math.Sqrt(variance/n)
}
