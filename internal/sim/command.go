//go:build unix

package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"
)

type simOptions struct {
	from, seeds uint64
	minutes     float64
	seed        uint64
	trace       bool
	faults      string
	bench       bool
	scenario    string
	mode        Options // what all runs have in common
	cuts        int
	jobs        int
	worker      bool
	seedsSaid   bool
	allFaults   bool
}

// Command returns the command line of the simulator.
func Command() *cobra.Command {
	o := simOptions{}
	cmd := &cobra.Command{
		Use:   "sim",
		Short: "Test this build by simulating clusters under random faults, each repeatable from its seed",
		Long: `sim runs clusters of this build's code on simulated machines: disks lose power, networks lose messages, clocks jump. Each seed
is one simulated cluster. At its end, sim checks Chronik's guarantees against the replicas' contents.

The exit code is 0 only if no guarantee was violated. A note says if a large run did not cover some kind of fault.

Scenarios:` + scenarioHelp(),
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.worker {
				signal.Ignore(os.Interrupt, syscall.SIGTERM) // signals reach the whole process group; the process that started this one stops it
				return Work(cmd.InOrStdin(), cmd.OutOrStdout())
			}

			o.seedsSaid = cmd.Flags().Changed("seeds")
			if err := o.applyScenario(); err != nil {
				return err
			}
			if o.cuts != 0 && !o.mode.Power {
				return errors.New("--cuts needs --scenario power")
			}

			if cmd.Flags().Changed("seed") {
				return simOne(o, cmd.OutOrStdout())
			}
			if o.bench {
				return simBench(cmd.OutOrStdout())
			}
			if o.trace || o.faults != "" {
				return errors.New("--trace and --faults need --seed, because they apply to a single run")
			}
			return simMany(o, cmd.OutOrStdout())
		},
	}

	f := cmd.Flags()
	f.StringVar(&o.scenario, "scenario", namedScenarios[0].name, "the kind of clusters and faults, from the list above")
	f.Uint64Var(&o.from, "from", 1, "the first seed")
	f.Uint64Var(&o.seeds, "seeds", 1000, "the number of seeds")
	f.Float64Var(&o.minutes, "minutes", 0, "stop after this many minutes, even if seeds or cuts are left; 0 sets no limit")
	f.Uint64Var(&o.seed, "seed", 0, "run this one seed")
	f.StringVar(&o.faults, "faults", "", "with --seed: inject only these faults, by number, for example 3,17, or none")
	f.BoolVar(&o.bench, "bench", false, "measure how much faster than real time three nodes with eight partitions are simulated")
	f.BoolVar(&o.mode.Brief, "brief", false, "run each cluster for a fifth of the time; this takes half as long and finds less")
	f.IntVar(&o.cuts, "cuts", 0,
		"with --scenario power: stop after this many power cuts that followed an acknowledged write; 0 runs all seeds")
	f.BoolVar(&o.allFaults, "require-all-faults", false,
		fmt.Sprintf("fail if %d or more seeds (%d for power) have not covered every kind of fault and event",
			enoughSeeds, enoughStorms))
	f.IntVar(&o.jobs, "jobs", runtime.GOMAXPROCS(0), "the number of seeds to run at a time, each in its own process")
	f.BoolVar(&o.worker, "worker", false, "run the seeds that standard input names")
	_ = f.MarkHidden("worker")
	f.BoolVar(&o.trace, "trace", false, "with --seed: print every event")
	return cmd
}

// applyScenario sets the mode and the seeds that --scenario stands for.
func (o *simOptions) applyScenario() error {
	s, err := findScenario(o.scenario)
	if err != nil {
		return err
	}

	s.mode.Brief = o.mode.Brief
	o.mode = s.mode

	o.seed, _, err = s.seedRange(o.seed, 1)
	if err != nil {
		return err
	}
	o.from, o.seeds, err = s.seedRange(o.from, o.seeds)
	return err
}

func simOne(o simOptions, out io.Writer) error {
	opt := o.mode
	opt.Seed = o.seed
	if o.faults != "" {
		only, err := parseFaults(o.faults)
		if err != nil {
			return fmt.Errorf("--faults %w", err)
		}
		opt.Only = only
	}
	if o.trace {
		opt.Trace = func(line string) { fmt.Fprintln(out, line) }
	}
	r := Run(opt)
	fmt.Fprintf(out, "seed %d: trace hash %016x, %v of cluster time, %d operations, %d batches acknowledged\n%s", r.Seed, r.Hash,
		r.Time.Round(time.Millisecond), r.Operations, r.Acknowledged, r.Counts)
	if r.Violation != "" {
		return fmt.Errorf("seed %d: %s", r.Seed, r.Violation)
	}
	return nil
}

func simBench(out io.Writer) error {
	const runs = 20
	began, simulated, operations := time.Now(), time.Duration(0), 0
	for seed := range uint64(runs) {
		r := Run(Options{Seed: seed + 1, Bench: true})
		if r.Violation != "" {
			return fmt.Errorf("seed %d: %s", r.Seed, r.Violation)
		}
		simulated += r.Time
		operations += r.Operations
	}
	fmt.Fprintf(out, "%d runs: %v of cluster time in %v: %.0f times real time, %.0f requests a second of cluster time\n", runs, simulated.Round(time.Second),
		time.Since(began).Round(time.Millisecond), simulated.Seconds()/time.Since(began).Seconds(), float64(operations)/simulated.Seconds())
	return nil
}

func simMany(o simOptions, out io.Writer) error {
	if o.seeds == 0 || o.minutes < 0 || o.minutes > math.MaxInt32 {
		return errors.New("--seeds must be at least 1, and --minutes must not be negative")
	}
	if o.cuts < 0 || o.jobs < 1 {
		return errors.New("--cuts must not be negative, and --jobs must be at least 1")
	}
	if o.cuts > 0 && !o.seedsSaid {
		o.seeds = math.MaxUint64 - o.from // --cuts decides when to stop.
	}
	exe, err := os.Executable()
	if err != nil && o.jobs > 1 {
		return fmt.Errorf("finding this program, to run it as a worker: %w (--jobs 1 needs no workers)", err)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer cancel()
	t := Campaign{
		From: o.from, Seeds: o.seeds, For: time.Duration(o.minutes * float64(time.Minute)), Out: out,
		Stop: ctx.Done(), Cuts: o.cuts, Brief: o.mode.Brief,
		Power: o.mode.Power, Recover: o.mode.Recover, Links: o.mode.Links, Sick: o.mode.Sick, Racks: o.mode.Racks,
		Jobs: o.jobs, Worker: func() *exec.Cmd {
			cmd := exec.Command(exe, "sim", "--worker")
			cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
			return cmd
		},
	}.Run()
	fmt.Fprint(out, t)
	return campaignError(o, t, out)
}

// campaignError returns the error with which a campaign ends, or nil.
func campaignError(o simOptions, t Total, out io.Writer) error {
	switch {
	case t.Violations > 0:
		return fmt.Errorf("%d of %d runs broke a promise", t.Violations, t.Runs)
	case t.Runs == 0:
		return errors.New("stopped before the first run had ended")
	case t.Cuts() < o.cuts && !t.Late:
		return fmt.Errorf("stopped after %d of %d power cuts of the whole cluster", t.Cuts(), o.cuts)
	case len(t.Missing) > 0 && o.allFaults:
		return errors.New("no promise was broken, but the runs did not include all the faults that they should test (see above)")
	case len(t.Missing) > 0:
		fmt.Fprintln(out, "note: no promise was broken. These seeds did not draw every kind of fault and event (see above); more seeds test more")
	}
	return nil
}
