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

// pairedLoads has the workloads that can run in turns.
var pairedLoads = map[string]func(*bench, context.Context, func(load) error) error{
	"keyed":       (*bench).withFleet,
	"beside-bulk": (*bench).withBulkLoad,
}

// contender is a cluster of one server binary.
type contender struct {
	*bench
	server string
	run    load
	turns  [][]figure
}

// paired compares this checkout's server with those of -against, on each of the rows.
func (p *program) paired(ctx context.Context, todo []row) error {
	var all []*contender
	for i, server := range append(strings.Split(p.against, ","), p.server) {
		cluster, err := chronik(server, strings.Fields(p.serverFlags), p.tls).launch(ctx, filepath.Join(p.dir, fmt.Sprint("cluster", i)))
		if err != nil {
			return fmt.Errorf("%s: %w", server, err)
		}
		defer cluster.Stop()
		c := &contender{bench: &bench{}, server: server}
		if err := c.use(cluster); err != nil {
			return err
		}
		all = append(all, c)
	}
	for _, r := range todo {
		if pairedLoads[r.workload()] == nil {
			return fmt.Errorf("%s can't run with -against: choose fleet, fleet-500, fleet-5k or quiet", r.name)
		}
		flags := slices.Concat(r.arguments[:len(r.arguments)-1], []string{"-duration", pairedTurn, "-rounds", pairedRounds})
		o, err := with(flags, p.set)
		if err != nil {
			return err
		}
		if o.rounds < 2 {
			return errors.New("-against needs -rounds of 2 or more")
		}
		if err := withLoads(ctx, r, o, all, func() error { return takeTurns(ctx, all, o.rounds) }); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		printPaired(r, all)
	}
	return nil
}

// withLoads connects the row's clients to each cluster, and then calls work.
func withLoads(ctx context.Context, r row, o options, rest []*contender, work func() error) error {
	if len(rest) == 0 {
		return work()
	}
	c := rest[0]
	c.options = o
	c.turns = nil
	err := pairedLoads[r.workload()](c.bench, ctx, func(run load) error {
		c.run = run
		return withLoads(ctx, r, o, rest[1:], work)
	})
	return errors.Join(err, c.removeTopics(ctx))
}

// takeTurns measures the rounds, after one that warms up. The order is reversed in each round.
func takeTurns(ctx context.Context, all []*contender, rounds int) error {
	order := slices.Clone(all)
	for round := range rounds + 1 {
		for _, c := range order {
			figures, err := c.turn(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", c.server, err)
			}
			if round > 0 {
				c.turns = append(c.turns, figures)
			}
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

func printPaired(r row, all []*contender) {
	first := all[0]
	fmt.Printf("\n%s: medians of %d turns, costs per record, and ratios to the first row with 95 %% confidence\n\n| server |", r.name, len(first.turns))
	for _, f := range first.turns[0] {
		fmt.Printf(" %s |", f.unit)
	}
	fmt.Printf("\n|%s\n", strings.Repeat("---|", len(first.turns[0])+1))
	for _, c := range all {
		cells := []string{c.server}
		for i := range c.turns[0] {
			cell := number(median(valuesAt(c.turns, i)))
			if c != first {
				ratio, margin := pairedRatio(valuesAt(c.turns, i), valuesAt(first.turns, i))
				cell += fmt.Sprintf(" (%.2f ± %.2f)", ratio, margin)
			}
			cells = append(cells, cell)
		}
		fmt.Fprintf(os.Stdout, "| %s |\n", strings.Join(cells, " | "))
	}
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
