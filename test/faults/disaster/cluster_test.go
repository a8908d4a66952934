package disaster

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

const bound = 3 * time.Minute // of every wait

var serverBinary string

func TestMain(m *testing.M) {
	if os.Getenv("CHRONIK_SURVIVE") == "" {
		fmt.Println("skipped: make suite NAME=survive runs these tests")
		return
	}
	os.Exit(harness.RunTests(m, func(bin string) { serverBinary = bin }, "chronik"))
}

// cluster has three nodes and a bucket. Clients that do not log in are super users.
type cluster struct {
	*harness.Cluster
	t     *testing.T
	links string      // the directory
	tls   *tls.Config // for users, and for the registry
}

func newBucket(t *testing.T) string { return "file://" + t.TempDir() }

func startCluster(t *testing.T, bucket string, flags ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, links: t.TempDir()}
	flags = append(flags, "--remote-url", bucket, "--links-dir", c.links, "--wal-file-bytes", "32MiB")
	flags = append(flags, harness.ConfigFlags(
		"super.users=User:ANONYMOUS", "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
		"group.initial.rebalance.delay.ms=0", "log.cleaner.backoff.ms=500", "log.retention.check.interval.ms=1000",
	)...)

	c.Cluster = harness.NewForTest(t, serverBinary, 3, flags...)
	c.must(c.ServeRegistry())
	c.must(c.Secure(t.TempDir()))
	c.tls = c.TLS.ClientConfig()
	c.RunForTest(t, bound)
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	harness.Check(c.t, err)
}

// bounded returns the context for one wait.
func (c *cluster) bounded() context.Context { return harness.Context(c.t, bound) }

// until repeats try until it returns nil.
func (c *cluster) until(try func() error) {
	c.t.Helper()
	logged := time.Now()
	c.must(poll.Every(300*time.Millisecond).Retry(c.bounded(), func() error {
		err := try()
		if err != nil && time.Since(logged) > bound/10 {
			c.t.Logf("still waiting: %v", err)
			logged = time.Now()
		}
		return err
	}))
}

// pause waits, and reports whether ctx goes on.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// try runs chronik with the words of a line and further arguments, and returns its standard output.
func (c *cluster) try(line string, more ...string) (string, error) {
	args := append(strings.Fields(line), more...)
	return harness.Output(c.Command(c.bounded(), harness.CLIBeside(serverBinary), args...))
}

// run is try until it succeeds, because a command may meet an election.
func (c *cluster) run(line string, more ...string) (out string) {
	c.t.Helper()
	c.until(func() (err error) {
		out, err = c.try(line, more...)
		return err
	})
	return out
}

// client returns a client, which is closed when ctx ends.
func (c *cluster) client(ctx context.Context, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.Brokers()...), kgo.WithContext(ctx)}, opts...)...)
	if err != nil {
		panic(err) // The options are constants.
	}
	context.AfterFunc(ctx, cl.Close)
	return cl
}

// read returns the values of a topic's committed records by key, each key's in their order.
func (c *cluster) read(topic string) map[string][]string {
	c.t.Helper()
	values := map[string][]string{}
	for line := range strings.Lines(c.run("consume --until-end --isolation committed", topic, "-f", `%k %v\n`)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		values[key] = append(values[key], value)
	}
	return values
}

// shows checks that a command prints some words, with any space between them.
func (c *cluster) shows(line, words string) {
	c.t.Helper()
	if out := c.run(line); !strings.Contains(strings.Join(strings.Fields(out), " "), words) {
		c.t.Errorf("chronik %s does not show %q:\n%s", line, words, out)
	}
}
