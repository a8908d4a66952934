// Command kafka-tests runs Apache Kafka's own integration tests against Chronik, from the jars that Kafka publishes.
//
//	make suite NAME=kafka-tests                         all tests
//	make suite NAME=kafka-tests ONLY=TopicCommandTest   the tests whose CLASS.METHOD matches a regular expression
//	make suite NAME=kafka-tests SERVER=kafka            against Kafka's brokers, which checks the adapter
//	make suite NAME=kafka-tests SERVER=PATH             against another chronik-server
//	make suite NAME=kafka-tests LANES=2                 this many tests at the same time
//	make suite NAME=kafka-tests RESULTS=DIR             continue in the directory of an earlier run
//	make suite NAME=kafka-tests SOFT=1                  continue after a failed assertEquals, and list all in mismatches.txt
//
// classes.txt lists the classes, and says which are left out. expected.txt lists each test that does not pass, with its
// reason. The run fails if any result differs from that file, if a listed test does not exist, or if the adapter has an
// error. A test that should pass or be skipped, and does not, is run once more with no other test beside it, because
// many have short timeouts. The report names these tests.
//
// A run with RESULTS keeps the results in that directory, except for the tests that ONLY selects. The directory has the
// exception and the nodes' logs for each test that has not passed (failures), the errors of all clients (clients.log),
// and the broker configs that the tests had to do without (refused-configs.txt).
//
// The Java code in adapter starts Chronik nodes where a test would start brokers. A test that looks into a broker gets
// the answer that a client could find out, or else it is skipped. BrokerHooks.java has all changes to what tests check.
//
// It needs Linux, a JDK of version 17 or later, Maven, and about 8 GB of memory. The tests run in a network namespace
// that has only loopback, with their data on a tmpfs. That needs root, or permission to create user namespaces. The jars
// are kept in the user's cache directory ($XDG_CACHE_HOME).
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"

	"github.com/chronik-go/chronik/internal/testutil/retried"
	"github.com/chronik-go/chronik/test/support/harness"
)

// maxRetries is how many methods are run again at most. If more fail, the cause is not a busy machine.
const maxRetries = 30

// isolatedCommand is the argument with which this program starts itself in new namespaces.
const isolatedCommand = "isolated"

// options are the flags of a run.
type options struct {
	only    string
	server  string
	results string
	lanes   int
	soft    bool
}

func main() {
	if len(os.Args) > 3 && os.Args[1] == isolatedCommand {
		exitOn(runIsolated(os.Args[2], os.Args[3:]))
		return
	}

	var opts options
	flag.StringVar(&opts.only, "only", "", "run the tests whose CLASS.METHOD matches this regular expression")
	flag.StringVar(&opts.server, "server", "chronik", "chronik for this checkout, kafka, or the path of a chronik-server")
	flag.StringVar(&opts.results, "results", "", "the directory for results, in which an earlier run is continued")
	flag.IntVar(&opts.lanes, "lanes", min(4*runtime.NumCPU(), 12), "how many tests run at the same time")
	flag.BoolVar(&opts.soft, "soft", false, "continue after a failed assertEquals")
	flag.Parse()

	exitOn(run(context.Background(), opts))
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "kafka-tests:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, opts options) error {
	only, err := regexp.Compile(opts.only)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}
	source, err := harness.InModule("test/kafka/kafka-tests")
	if err != nil {
		return err
	}
	suite, err := readSuite(source)
	if err != nil {
		return err
	}

	dir, err := resultsDirectory(opts.results)
	if err != nil {
		return err
	}
	fmt.Printf("To continue this run, add RESULTS=%s\n", dir)

	adapter, err := prepareAdapter(ctx, source, dir, suite.classes, opts)
	if err != nil {
		return err
	}
	existing, err := adapter.list(ctx)
	if err != nil {
		return err
	}

	// A test that is left out for what it dials must not run under a new name, so this check comes first.
	if stale := suite.staleEntries(existing); len(stale) > 0 {
		return errors.Join(stale...)
	}
	selected := suite.selection(existing, only)
	if len(selected) == 0 {
		return fmt.Errorf("no test matches %s", only)
	}

	against := criteria{expected: suite.expected, kafka: opts.server == "kafka"}
	if opts.only == "" && !against.kafka {
		against.score = &suite.score
	}
	seen, err := runAndRetry(ctx, adapter, selected, against, opts)
	if err != nil {
		return err
	}

	r := evaluate(seen, against)
	r.print(os.Stdout)
	for _, m := range seen.selected {
		if _, ranAgain := seen.second[m]; ranAgain {
			retried.Report(m.class + "." + m.name)
		}
	}

	if !r.ok() {
		return fmt.Errorf("the results are not as expected; the logs are in %s", dir)
	}
	return nil
}

// resultsDirectory makes the given directory, or else a temporary one, and returns its absolute path.
func resultsDirectory(given string) (string, error) {
	if given == "" {
		return os.MkdirTemp("", "chronik-kafka-tests")
	}
	if err := os.MkdirAll(given, 0o755); err != nil {
		return "", err
	}
	return filepath.Abs(given)
}

// runAndRetry runs the selected methods, and then those alone that have failed unexpectedly.
func runAndRetry(ctx context.Context, a *adapter, selected []method, against criteria, opts options) (outcome, error) {
	first := resultDir(a.dir)
	second := resultDir(filepath.Join(a.dir, "retry"))
	if opts.only != "" {
		if err := errors.Join(first.forget(selected), second.forget(selected)); err != nil {
			return outcome{}, err
		}
	}

	results, err := a.complete(ctx, first, selected, opts.lanes)
	if err != nil {
		return outcome{}, err
	}
	seen := outcome{selected: selected, first: results}

	again := worthRetrying(seen, against)
	if len(again) > 0 && len(again) <= maxRetries {
		fmt.Println("Some tests have failed unexpectedly, and are run again one at a time.")
		seen.second, err = a.complete(ctx, second, again, 1)
		if err != nil {
			return outcome{}, err
		}
	}

	seen.adapterErrors = first.adapterErrors() + second.adapterErrors()
	return seen, nil
}
