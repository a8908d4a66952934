package chroniktest_test

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/chroniktest"
	"github.com/chronik-go/chronik/internal/testutil/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func client(t testing.TB, srv *chroniktest.Server, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(srv.Addrs()...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.MetadataMinAge(50 * time.Millisecond)}, opts...)...) // so soon it asks again where a partition's leader is
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func produce(t testing.TB, c *kgo.Client, topic string, values ...string) {
	t.Helper()
	for _, v := range values {
		if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(v)}).FirstErr(); err != nil {
			t.Fatalf("%s: %v", v, err)
		}
	}
}

// consume returns the values of the next n records, sorted.
func consume(t testing.TB, c *kgo.Client, n int) (values []string) {
	t.Helper()
	for len(values) < n {
		f := c.PollFetches(t.Context())
		if err := f.Err(); err != nil {
			t.Fatalf("after %q: %v", values, err)
		}
		f.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	slices.Sort(values)
	return values
}

func TestTopicsAndConfigsAreThereAtTheStart(t *testing.T) {
	t.Parallel()
	srv := chroniktest.Start(t, chroniktest.Topic("orders", 6, "retention.ms=7d", "cleanup.policy=compact"), chroniktest.Topic("audit", 1),
		chroniktest.Config("num.partitions", "4"), chroniktest.Config("message.max.bytes", "2MiB"), chroniktest.Config("auto.create.topics.enable", "false"))
	c := client(t, srv)
	adm := kadm.NewClient(c)
	topics, err := adm.ListTopics(t.Context())
	if err != nil || len(topics) != 2 || len(topics["orders"].Partitions) != 6 || len(topics["audit"].Partitions) != 1 {
		t.Errorf("%v, %v", topics, err)
	}
	value := func(configs kadm.ResourceConfigs, err error, name string) string {
		t.Helper()
		if err != nil || len(configs) != 1 {
			t.Fatal(configs, err)
		}
		for _, c := range configs[0].Configs {
			if c.Key == name {
				return c.MaybeValue()
			}
		}
		return "none"
	}
	orders, err := adm.DescribeTopicConfigs(t.Context(), "orders")
	if got := value(orders, err, "retention.ms") + value(orders, err, "cleanup.policy"); got != "604800000compact" {
		t.Errorf("configs of the topic: %s", got)
	}
	broker, err := adm.DescribeBrokerConfigs(t.Context(), 1)
	for name, want := range map[string]string{"num.partitions": "4", "message.max.bytes": "2097152", "group.initial.rebalance.delay.ms": "0"} {
		if got := value(broker, err, name); got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
	ask := kmsg.NewPtrMetadataRequest()
	ask.AllowAutoTopicCreation, ask.Topics = true, []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("unknown")}}
	if res, err := ask.RequestWith(t.Context(), c); err != nil || kerr.ErrorForCode(res.Topics[0].ErrorCode) != kerr.UnknownTopicOrPartition {
		t.Errorf("a topic that nobody created: %+v, %v", res, err)
	}
}

// Each test has a server of its own, however many there are.
func TestManyAtATime(t *testing.T) {
	for i := range 8 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			srv := chroniktest.Start(t)
			c := client(t, srv, kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("a"), kgo.ConsumerGroup("g"))
			produce(t, c, "a", fmt.Sprint("of ", i))
			if got := consume(t, c, 1); got[0] != fmt.Sprint("of ", i) {
				t.Errorf("%q", got)
			}
		})
	}
}

// A broker comes back at its address with its data, after an orderly stop and after a kill.
func TestABrokerComesBack(t *testing.T) {
	t.Parallel()
	srv := chroniktest.Start(t, chroniktest.Topic("a", 1))
	c := client(t, srv, kgo.ConsumeTopics("a"))
	produce(t, c, "a", "1")
	srv.Stop()
	srv.Stop() // it is stopped already
	srv.Restart()
	produce(t, c, "a", "2")
	srv.Kill()
	srv.Restart()
	produce(t, c, "a", "3")
	srv.Restart() // while it runs
	produce(t, c, "a", "4")
	if got := consume(t, client(t, srv, kgo.ConsumeTopics("a")), 4); !slices.Equal(got, []string{"1", "2", "3", "4"}) {
		t.Errorf("%q", got)
	}
}

// Clients go on while a partition's leader is dead, and after all nodes were.
func TestFailOver(t *testing.T) {
	t.Parallel()
	srv := chroniktest.Start(t, chroniktest.Nodes(3), chroniktest.Topic("a", 3))
	c := client(t, srv, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	produce(t, c, "a", "1")
	first := srv.Leader("a", 0)
	srv.Kill(first)
	second := srv.Leader("a", 0)
	if second == first {
		t.Fatalf("node %d leads after its end", first)
	}
	produce(t, c, "a", "2")
	srv.Restart(first)
	srv.Stop(second)
	if third := srv.Leader("a", 0); third == second {
		t.Fatalf("node %d leads after its end", second)
	}
	produce(t, c, "a", "3")
	srv.Kill()
	srv.Restart()
	produce(t, c, "a", "4")
	if got := consume(t, client(t, srv, kgo.ConsumeTopics("a"), kgo.ConsumerGroup("g")), 4); !slices.Equal(got, []string{"1", "2", "3", "4"}) {
		t.Errorf("%q", got)
	}
}

// recorder is a test within a test, which may fail.
type recorder struct {
	testing.TB
	dir     string
	mu      sync.Mutex
	text    strings.Builder
	failed  bool
	cleanup []func()
}

func (r *recorder) Helper()           {}
func (r *recorder) TempDir() string   { return r.dir }
func (r *recorder) Cleanup(fn func()) { r.cleanup = append(r.cleanup, fn) }
func (r *recorder) Failed() bool      { return r.failed }

func (r *recorder) Logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(&r.text, format+"\n", args...)
}

func (r *recorder) Errorf(format string, args ...any) {
	r.Logf(format, args...)
	r.failed = true
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

// run returns what a test logged until its end, and whether it failed.
func run(t *testing.T, test func(t testing.TB)) (text string, failed bool) {
	t.Helper()
	r := &recorder{TB: t, dir: t.TempDir()}
	var wg sync.WaitGroup
	wg.Go(func() { // Goexit ends this goroutine
		defer func() {
			for _, fn := range slices.Backward(r.cleanup) {
				fn()
			}
		}()
		test(r)
	})
	wg.Wait()
	return r.text.String(), r.failed
}

func TestTheLogAppearsIfTheTestFails(t *testing.T) {
	t.Parallel()
	const line = "belongs to a cluster"
	if text, failed := run(t, func(t testing.TB) { chroniktest.Start(t) }); failed || text != "" {
		t.Errorf("a test without a fault: %s", text)
	}
	text, failed := run(t, func(t testing.TB) {
		chroniktest.Start(t, chroniktest.Nodes(2))
		t.Errorf("something else")
	})
	if !failed || strings.Count(text, line) != 2 || !strings.Contains(text, "at=2") {
		t.Errorf("the log of both nodes is not in: %s", text)
	}
	text, _ = run(t, func(t testing.TB) {
		srv := chroniktest.Start(t, chroniktest.Config("log-level", "error"))
		srv.Restart(2)
	})
	if !strings.Contains(text, "Restart: there is no node 2: the ids are 1 to 1") || strings.Contains(text, line) {
		t.Errorf("got %s", text)
	}
}

func TestMistakesAreExplained(t *testing.T) {
	t.Parallel()
	config := chroniktest.Config
	for _, c := range []struct {
		opt  chroniktest.Option
		want string
	}{
		{chroniktest.Nodes(0), "Nodes: 0 is not a number from 1 to 9"},
		{chroniktest.Topic("a", 0), "topic a: 0 partitions are too few"},
		{chroniktest.Topic("a", 1<<40), "10000"},
		{chroniktest.Topic("a/b", 1), "a/b"},
		{chroniktest.Topic("a", 1, "cleanup.policy"), `"cleanup.policy" is not name=value`},
		{chroniktest.Topic("a", 1, "cleanup.policy=no"), "cleanup.policy"},
		{chroniktest.Topic("a", 1, "cleanup=delete"), "cleanup"},
		{config("num.partitions", "many"), `num.partitions: "many"`},
		{config("num.partition", "1"), "num.partition"},
		{config("election-timeout", "1ms"), "election-timeout: 1ms is too short: at least three times heartbeat-interval"},
		{config("kafka-addr", "localhost:9092"), "kafka-addr is chosen by Start"},
		{config("log.dirs", "data"), "log.dirs is set by data-dir"},
	} {
		text, failed := run(t, func(t testing.TB) { chroniktest.Start(t, c.opt) })
		text, _, _ = strings.Cut(text, "the broker's log") // a random id there may contain "--"
		if !failed || !strings.HasPrefix(text, "chroniktest: ") || !strings.Contains(text, c.want) || strings.Contains(text, "--") {
			t.Errorf("%q is not in: %s", c.want, text)
		}
	}
	text, _ := run(t, func(t testing.TB) { chroniktest.Start(t).Leader("a", 0) })
	if !strings.Contains(text, "Leader: there is no partition 0 of topic a") {
		t.Errorf("got %s", text)
	}
}

// Nothing is left of a server but an empty directory of port locks.
func TestNothingIsLeftOnTheDisk(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Run("server", func(t *testing.T) { chroniktest.Start(t, chroniktest.Nodes(2)) })
	left, err := os.ReadDir(os.TempDir())
	if err != nil || len(left) != 1 {
		t.Fatal(left, err)
	}
	if left, err = os.ReadDir(os.TempDir() + "/" + left[0].Name()); err != nil || len(left) != 0 {
		t.Error(left, err)
	}
}
