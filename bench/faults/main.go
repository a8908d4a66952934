//go:build linux

// Command faults measures the impact on clients when a node, its disk or its network is slow, and
// prints a table in Markdown. The suites bench-faults, bench-vanished and bench-zones run it.
//
// Each server is a real process on a test host of its own, which is a network namespace without
// external connectivity. For each row the program starts itself again in new namespaces. When that
// trial ends, Linux ends its processes and removes its hosts, so no fault outlasts its row. It needs
// root.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
)

// table is a set of measurements with the same columns.
type table struct {
	header   []string
	rows     []row
	systems  string        // the default of -systems
	duration time.Duration // the default of -duration
	python   bool          // a row uses librdkafka
	java     bool          // a row uses Kafka's Java client
}

// row is one trial, which prints its lines of the table.
type row struct {
	name string
	run  func(context.Context, *lab) error
}

var tables = map[string]table{"sick": degradedTable(), "vanished": vanishedTable(), "zones": zonesTable()}

// options are the flags.
type options struct {
	rows, systems string
	bin, logs     string
	flags         string
	duration      time.Duration
	node          int
	group         bool
	trialDir      string
}

// setupLimit bounds the time that a trial may take beyond its duration.
const setupLimit = 8 * time.Minute

func main() {
	log.SetFlags(0)
	var o options
	flag.StringVar(&o.rows, "rows", "", "the rows to measure, separated by commas (default: all)")
	flag.StringVar(&o.systems, "systems", "", "chronik, kafka, or both with a comma (default: the table's)")
	flag.DurationVar(&o.duration, "duration", 0, "how long a fault lasts, such as 30s (default: the table's)")
	flag.StringVar(&o.bin, "bin", "", "a folder with chronik and chronik-server (default: build them)")
	flag.StringVar(&o.logs, "logs", "", "a folder in which to keep the logs of each row")
	flag.StringVar(&o.flags, "flags", "", "further flags of chronik-server, separated by spaces")
	flag.IntVar(&o.node, "node", 1, "the node that gets the fault, 1 to 3")
	flag.BoolVar(&o.group, "group", false, "in the table sick, the consumer is in a group that this node coordinates")
	flag.StringVar(&o.trialDir, "trial-dir", "", "set by the program when it starts itself for one row")
	flag.Parse()
	ctx, stop := harness.UntilInterrupted()
	err := run(ctx, o, flag.Args())
	stop()
	if err != nil {
		log.Fatal("faults: ", err)
	}
}

func run(ctx context.Context, o options, args []string) error {
	t, known := tables[strings.Join(args, " ")]
	if !known {
		return fmt.Errorf("name one table after the flags: %s", strings.Join(slices.Sorted(maps.Keys(tables)), ", "))
	}
	if err := o.complete(t); err != nil {
		return err
	}
	rows, err := t.choose(o.rows)
	if err != nil {
		return err
	}
	if o.trialDir != "" {
		return runTrial(ctx, o, rows[0])
	}
	dir, err := os.MkdirTemp("", "chronik-faults")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := install(ctx, &o, t, dir); err != nil {
		return err
	}
	printCells(t.header...)
	fmt.Println(strings.Repeat("|---", len(t.header)) + "|")
	var failed []error
	for _, r := range rows {
		for system := range strings.SplitSeq(o.systems, ",") {
			if err := isolate(ctx, o, r.name, system, dir); err != nil {
				failed = append(failed, fmt.Errorf("%s on %s: %w", r.name, system, err))
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
	return errors.Join(failed...)
}

// complete fills in the table's defaults, and checks the options.
func (o *options) complete(t table) error {
	if o.systems == "" {
		o.systems = t.systems
	}
	if o.duration == 0 {
		o.duration = t.duration
	}
	for system := range strings.SplitSeq(o.systems, ",") {
		if system != chronik && system != kafka {
			return fmt.Errorf("-systems takes %s and %s, not %q", chronik, kafka, system)
		}
	}
	if o.duration < time.Second {
		return errors.New("-duration must be a second or more")
	}
	if !slices.Contains(nodeIDs, o.node) {
		return errors.New("-node must be 1, 2 or 3")
	}
	return nil
}

// choose returns the rows that a list with commas names, or all if it is empty.
func (t table) choose(list string) ([]row, error) {
	if list == "" {
		return t.rows, nil
	}
	var names []string
	for _, r := range t.rows {
		names = append(names, r.name)
	}
	var chosen []row
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, fmt.Errorf("there is no row %q; the rows are %s", name, strings.Join(names, ","))
		}
		chosen = append(chosen, t.rows[i])
	}
	return chosen, nil
}

// isolate runs this program for one row and one system in new namespaces.
func isolate(ctx context.Context, o options, row, system, parent string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	dir := filepath.Join(parent, row+"-"+system)
	defer os.RemoveAll(dir)
	last := len(os.Args) - 1 // the table's name
	overrides := []string{"-rows", row, "-systems", system, "-bin", o.bin, "-trial-dir", dir}
	cmd := exec.CommandContext(ctx, self, slices.Concat(os.Args[1:last], overrides, os.Args[last:])...)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWPID | syscall.CLONE_NEWNET,
		Unshareflags: syscall.CLONE_NEWNS, // which also makes all mounts private
	}
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

func printCells(cells ...string) { fmt.Println("| " + strings.Join(cells, " | ") + " |") }
