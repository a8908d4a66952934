// Command run applies each mutant of test/faults/mutants to a copy of the module and shows which test
// catches it, and how fast. Its exit code is 0 only if every mutant is caught.
//
//	go run ./test/faults/mutants/run [-only id,id] [-sample] [-list] [-workers n] [-sim seeds]
//
// It has three steps:
//
//  1. It runs the tests that must catch the mutants while none is switched on. They must pass.
//  2. It applies one mutant at a time and runs its tests. Only with -fallback do other tests count,
//     because a catch by chance hides that the named ones miss it. A build that fails and a test run
//     that takes too long are errors, and do not count as a catch.
//  3. With -sim, it also runs the simulator with each mutant, and shows the first seed that violates a
//     guarantee. This does not count as a catch either; it shows how much the simulator finds.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/retried"
	"github.com/chronik-go/chronik/test/faults/mutants"
)

func main() {
	only := flag.String("only", "", "plant only the mutants whose ids begin with one of these, separated by commas")
	sample := flag.Bool("sample", false, "plant only the mutants that are marked as a sample")
	list := flag.Bool("list", false, "plant nothing, and print the mutants with the tests that must catch them")
	workers := flag.Int("workers", 1, "how many mutants to test at a time, each in its own copy of the module")
	timeout := flag.Duration("timeout", 6*time.Minute, "the longest time for one run of go test; a longer one counts as an error")
	baseline := flag.Bool("baseline", true, "first check that the tests pass without a mutant")
	fallback := flag.Bool("fallback", false, "if none of a mutant's tests fails, run all tests of the packages concerned")
	sim := flag.Uint64("sim", 0, "also run this many seeds of the simulator with each mutant")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ok, err := run(ctx, options{
		only: *only, sample: *sample, list: *list, workers: max(*workers, 1), timeout: *timeout, baseline: *baseline,
		fallback: *fallback, sim: *sim,
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

type options struct {
	only     string
	sample   bool
	list     bool
	workers  int
	timeout  time.Duration
	baseline bool
	fallback bool
	sim      uint64
}

// mutantResult is the result for one mutant.
type mutantResult struct {
	m    *mutants.Mutant
	by   string // the test that caught it, or ""
	how  string // "caught"; "elsewhere", by a test that it does not name; "SURVIVED"; "ERROR"
	took time.Duration
	test time.Duration // the failing test's own time
	seed string        // with -sim: the first seed that violates a guarantee, or why there is none
	text string
}

func (v *mutantResult) caught() bool { return v.by != "" }

func run(ctx context.Context, o options) (bool, error) {
	root, err := mutants.Root()
	if err != nil {
		return false, err
	}
	list, err := mutants.Load(root + "/test/faults/mutants")
	if err != nil {
		return false, err
	}
	list = slices.DeleteFunc(list, func(m *mutants.Mutant) bool { return o.sample && !m.Sample || !wanted(m.ID, o.only) })
	if len(list) == 0 {
		return false, fmt.Errorf("no mutant has an id that begins with %q", o.only)
	}
	if o.list {
		show(list)
		return true, nil
	}
	began := time.Now()
	var copies []*tree
	for range min(o.workers, len(list)) {
		t, err := copyTree(root, o)
		if err != nil {
			return false, err
		}
		defer t.remove()
		if err := t.addSwitches(list); err != nil {
			return false, err
		}
		copies = append(copies, t)
	}
	fmt.Printf("%d of %d mutants share one compilation\n", len(copies[0].switches), len(list))
	if o.baseline {
		ranAgain, err := copies[0].passes(ctx, list)
		defer retried.Report(ranAgain...) // This belongs at the end, below the table.
		if err != nil {
			return false, err
		}
		fmt.Printf("the tests pass without a mutant (%s)\n", time.Since(began).Round(time.Second))
	}
	results := plant(ctx, copies, list)
	if err := ctx.Err(); err != nil {
		return false, err
	}
	return table(results, time.Since(began)), nil
}

// show prints a table of mutants, sorted by area.
func show(list []*mutants.Mutant) {
	slices.SortStableFunc(list, func(a, b *mutants.Mutant) int { return cmp.Compare(a.Area, b.Area) })
	fmt.Print("| area | bug | found by | mutant |\n|---|---|---|---|\n")
	for _, m := range list {
		var tests []string
		for _, c := range m.Catch {
			tests = append(tests, strings.Join(c.Tests, ", ")+" in "+strings.TrimPrefix(c.Package, "./"))
		}
		fmt.Printf("| %s | %s | %s | %s |\n", m.Area, m.Title, strings.Join(tests, "; "), m.ID)
	}
}

func wanted(id, only string) bool {
	return only == "" || slices.ContainsFunc(strings.Split(only, ","), func(s string) bool { return s != "" && strings.HasPrefix(id, s) })
}

// plant distributes the mutants among the copies, and returns the results in the order of the
// mutants.
func plant(ctx context.Context, copies []*tree, list []*mutants.Mutant) []mutantResult {
	out := make([]mutantResult, len(list))
	next := make(chan int, len(list))
	// Those with switches come first, because any other removes the switches.
	for _, hasSwitch := range []bool{true, false} {
		for i, m := range list {
			if copies[0].switches[m] == hasSwitch {
				next <- i
			}
		}
	}
	close(next)
	var wg sync.WaitGroup
	for _, t := range copies {
		wg.Go(func() {
			for i := range next {
				if ctx.Err() != nil {
					return
				}
				out[i] = t.try(ctx, list[i])
				fmt.Println(out[i].line())
			}
		})
	}
	wg.Wait()
	return out
}

func (v *mutantResult) line() string {
	s := fmt.Sprintf("%-9s %-34s %6.1fs  %s", v.how, v.m.ID, v.took.Seconds(), v.by)
	if v.caught() {
		s += fmt.Sprintf(" (%.2fs)", v.test.Seconds())
	}
	if v.seed != "" {
		s += "  simulator: " + v.seed
	}
	if v.text != "" {
		s += "\n" + indent(v.text)
	}
	return s
}

func indent(s string) string {
	return "    " + strings.ReplaceAll(strings.TrimSpace(s), "\n", "\n    ")
}

// table prints the results as a table in Markdown, and reports whether all mutants are caught.
func table(vs []mutantResult, took time.Duration) bool {
	head, line := "", ""
	if slices.ContainsFunc(vs, func(v mutantResult) bool { return v.seed != "" }) {
		head, line = " simulator |", "---|"
	}
	fmt.Printf("\n| mutant | bug | area | caught by | test | with build |%s\n|---|---|---|---|---|---|%s\n", head, line)
	caught := 0
	var bad []string
	for i := range vs {
		v := &vs[i]
		var by string
		if v.caught() {
			caught++
			by = "`" + v.by + "`"
		} else {
			by = v.how
			bad = append(bad, v.m.ID)
		}
		fmt.Printf("| %s | %s | %s | %s | %.1f s | %.0f s |", v.m.ID, v.m.Title, v.m.Area, by, v.test.Seconds(), v.took.Seconds())
		if head != "" {
			fmt.Printf(" %s |", v.seed)
		}
		fmt.Println()
	}
	fmt.Printf("\n%d of %d mutants caught in %s\n", caught, len(vs), took.Round(time.Second))
	if len(bad) > 0 {
		fmt.Println("not caught:", strings.Join(bad, ", "))
	}
	return len(bad) == 0
}
