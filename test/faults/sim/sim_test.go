// Package sim runs the first seeds of the simulator in internal/sim. The command chronik sim and
// the suites sim and soak run many more.
package sim

import (
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/sim"
	"github.com/chronik-go/chronik/internal/testutil/leaktest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// hashesOf tells a child process the seeds whose trace hashes it is to print.
const hashesOf = "CHRONIK_SIM_HASHES_OF"

// brief is Options.Brief for the tests of the simulator itself.
var brief = long.Or(true, false)

// asWorker makes a child process a worker of a campaign. The worker "dead" ends when it gets its
// first order.
const asWorker = "CHRONIK_SIM_WORKER"

func TestMain(m *testing.M) {
	switch os.Getenv(asWorker) {
	case "":
	case "dead":
		_, _ = os.Stdin.Read(make([]byte, 1))
		fmt.Fprintln(os.Stderr, "worn out")
		os.Exit(3)
	default:
		if err := sim.Work(os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if seeds := os.Getenv(hashesOf); seeds != "" {
		for s := range strings.SplitSeq(seeds, ",") {
			seed, err := strconv.ParseUint(s, 10, 64)
			if err != nil {
				fmt.Println(err)
				os.Exit(1)
			}
			fmt.Printf("%x\n", sim.Run(sim.Options{Seed: seed, Brief: brief}).Hash)
		}
		return
	}
	leaktest.Main(m)
}

// firstBrief is how many of the allBrief brief clusters a plain go test runs. make suite NAME=long runs the others.
const firstBrief, allBrief = 8, 100

// TestSimulation runs clusters under faults, and compares what clients were told with what the
// replicas hold.
func TestSimulation(t *testing.T) {
	seeds := testenv.Seeds(1, long.Or[uint64](firstBrief, 60))
	simulate(t, seeds.First, seeds.Count, brief && !seeds.Chosen)
}

func TestMoreBriefClusters(t *testing.T) {
	long.Test(t)
	simulate(t, firstBrief+1, allBrief-firstBrief, true)
}

func simulate(t *testing.T, from, count uint64, short bool) {
	var out strings.Builder
	c := sim.Campaign{From: from, Seeds: count, Brief: short, Failures: 5, Out: &out}
	c.Jobs, c.Worker = 2, worker(t, "alive") // go test starts this package last, and it runs alone
	total := c.Run()
	if !total.Passed() {
		t.Errorf("%s", out.String())
	}
	t.Logf("%s", total)
}

// TestSameSeedSameRun repeats runs: in this process, with and without a trace, and in another
// process that has one thread, uses no optional features of the processor, and hashes its maps with
// other seeds. The traces must be the same. Those of different seeds must differ.
func TestSameSeedSameRun(t *testing.T) {
	long.Test(t)
	list := []uint64{3, 11, 14, 1_000_003}
	var names []string
	hashes := map[uint64]uint64{}
	for _, seed := range list {
		names = append(names, strconv.FormatUint(seed, 10))
		a := sim.Run(sim.Options{Seed: seed, Brief: brief})
		b := sim.Run(sim.Options{Seed: seed, Brief: brief, Trace: func(string) {}})
		if a.Hash != b.Hash {
			t.Errorf("seed %d: trace hashes %x and %x: %s", seed, a.Hash, b.Hash, firstDifference(seed))
		}
		for other, hash := range hashes {
			if hash == a.Hash {
				t.Errorf("seeds %d and %d: the same trace", seed, other)
			}
		}
		hashes[seed] = a.Hash
	}
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(exe)
	cmd.Env = append(os.Environ(), hashesOf+"="+strings.Join(names, ","), "GOMAXPROCS=1", "GODEBUG=cpu.all=off")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for i, line := range strings.Fields(string(out)) {
		if want := fmt.Sprintf("%x", hashes[list[i]]); line != want {
			t.Errorf("seed %d: trace hash %s here and %s in another process", list[i], want, line)
		}
	}
}

// worker returns a function that starts this test's binary as a worker.
func worker(t *testing.T, kind string) func() *exec.Cmd {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return func() *exec.Cmd {
		cmd := exec.Command(exe)
		cmd.Env = append(os.Environ(), asWorker+"="+kind)
		return cmd
	}
}

// TestWorkersReportWhatOneProcessDoes runs seeds in several processes. The report must be that of
// one process, whatever the order in which they finish.
func TestWorkersReportWhatOneProcessDoes(t *testing.T) {
	long.Test(t)
	var out [2]strings.Builder
	c := sim.Campaign{From: 21, Seeds: 5, Brief: brief, Out: &out[0]}
	one := c.Run()
	c.Jobs, c.Worker, c.Out = 3, worker(t, "alive"), &out[1]
	many := c.Run()
	one.Wall, many.Wall = 0, 0
	if !reflect.DeepEqual(one, many) || one.Runs != 5 {
		t.Errorf("one process:\n%s\nthree:\n%s", one, many)
	}
	for i := range out {
		for line := range strings.Lines(out[i].String()) {
			if !strings.HasPrefix(line, "…") { // a slow machine reports progress
				t.Error(line)
			}
		}
	}
}

// TestWorkerThatDiesIsAViolation checks that a run which ends its process is reported as a
// violation.
func TestWorkerThatDiesIsAViolation(t *testing.T) {
	var out strings.Builder
	total := sim.Campaign{From: 7, Seeds: 3, Whole: true, Brief: brief, Jobs: 2, Worker: worker(t, "dead"), Out: &out}.Run()
	if total.Violations != 1 || total.Runs != 1 || total.Passed() {
		t.Errorf("%d runs, %d violations", total.Runs, total.Violations)
	}
	for _, want := range []string{"seed 7: the worker has ended", "exit status 3", "worn out"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in what was told:\n%s", want, out.String())
		}
	}
}

// TestPowerCuts lets the power of whole clusters fail a hundred times for each seed. make suite NAME=powercuts
// does so as often as it is told.
func TestPowerCuts(t *testing.T) {
	long.Test(t)
	const storms = 5
	var out strings.Builder
	total := sim.Campaign{From: 1, Seeds: storms, Failures: 3, Power: true, Out: &out}.Run()
	if !total.Passed() || total.Cuts() < 100*storms {
		t.Errorf("%d power cuts of a whole cluster\n%s", total.Cuts(), out.String())
	}
	t.Logf("%s", total)
}

// firstDifference runs a seed twice more, and returns the first lines in which the traces differ.
func firstDifference(seed uint64) string {
	var runs [2][]string
	for i := range runs {
		sim.Run(sim.Options{Seed: seed, Brief: brief, Trace: func(s string) { runs[i] = append(runs[i], s) }})
	}
	for i := range min(len(runs[0]), len(runs[1])) {
		if runs[0][i] != runs[1][i] {
			return "line " + strconv.Itoa(i) + "\n" + runs[0][i] + "\n" + runs[1][i]
		}
	}
	return "one trace is the beginning of the other, or they do not differ this time"
}
