package monitoring

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/table/iceberg/icebergtest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	bound            = time.Minute // of every wait
	connectionsOfOne = 30          // that the single server takes from one address
	group            = "readers"
	shareGroup       = "workers"
)

// run is a cluster of three, and a single server with a small disk, certificates, a token issuer and a table writer.
type run struct {
	*harness.Cluster
	client *kgo.Client
	admin  *kadm.Client
	prom   *prometheus

	single    *harness.Node
	disk      string // where the single server's disk is mounted
	certs     string
	authority *certs.Authority
	issuer    *tokenstest.Provider

	writer *harness.Node
	lake   *icebergtest.Server
}

// TestAlertsFireForTheirFaults makes one fault after the other. The alerts of the fault must fire
// and no others, and end with it.
func TestAlertsFireForTheirFaults(t *testing.T) {
	if os.Getenv("CHRONIK_MONITORING") == "" {
		t.Skip("make suite NAME=monitoring runs this: it needs prometheus and promtool")
	}
	for _, args := range [][]string{{"check", "rules", "alerts.yml"}, {"test", "rules", "alerts_test.yml"}} {
		cmd := exec.Command("promtool", args...)
		cmd.Dir = folder
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	r := start(ctx, t)
	r.checkMetrics(ctx, t)
	r.checkDashboard(ctx, t)
	poller.NoError(t, func() error {
		firing, pending, err := r.prom.alerts(ctx)
		if names := slices.DeleteFunc(slices.Concat(firing, pending), overload); err == nil && len(names) > 0 {
			err = fmt.Errorf("a healthy cluster has the alerts %v", names)
		}
		return err
	})
	var lasting []string
	for _, f := range faults {
		if t.Run(f.name, func(t *testing.T) { r.try(ctx, t, f, lasting) }); t.Failed() {
			break
		}
		lasting = append(lasting, f.lasts...)
	}
}

// overload says whether an alert may be right at any time, because the machine that runs the test
// has too much to do.
func overload(alert string) bool {
	return alert == "ChronikNodeStoodStill" || alert == "ChronikLogStalls"
}

// try makes a fault, and waits for its alerts, and then for their end.
func (r *run) try(ctx context.Context, t *testing.T, f fault, lasting []string) {
	began := time.Now()
	end, err := f.make(ctx, r)
	if err != nil {
		t.Fatal(err)
	}
	poller.NoError(t, func() error {
		firing, _, err := r.prom.alerts(ctx)
		for _, name := range firing {
			if !overload(name) && !slices.Contains(slices.Concat(f.fires, f.also, lasting), name) {
				t.Fatalf("%s fires too", name)
			}
		}
		for _, name := range f.fires {
			if err == nil && !slices.Contains(firing, name) {
				err = fmt.Errorf("%s does not fire; others: %v", name, firing)
			}
		}
		return err
	})
	fired := time.Since(began)
	if end != nil {
		if err := end(); err != nil {
			t.Fatal(err)
		}
	}
	poller.NoError(t, func() error {
		firing, pending, err := r.prom.alerts(ctx)
		for _, name := range slices.Concat(firing, pending) {
			if err == nil && !overload(name) && !slices.Contains(slices.Concat(lasting, f.lasts), name) {
				err = fmt.Errorf("%s goes on after the end of the fault", name)
			}
		}
		return err
	})
	t.Logf("fired after %v, over after %v", fired.Round(time.Second/10), time.Since(began).Round(time.Second/10))
}

func start(ctx context.Context, t *testing.T) *run {
	t.Helper()
	dir := t.TempDir()
	bin, err := buildServer(ctx, dir)
	if err != nil {
		t.Fatal(err)
	}
	r := &run{disk: mount(t, filepath.Join(dir, "disk")), certs: filepath.Join(dir, "certs")}
	small := []string{"--kafka-config", "offsets.topic.num.partitions=3", "--kafka-config", "transaction.state.log.num.partitions=3", "--auto-create-topics=false"}
	if r.Cluster, err = harness.New(bin, dir, 3, small...); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Stop)
	p, err := certs.NewAuthority("monitoring", 2*365*24*time.Hour)
	if err == nil {
		r.authority, err = certs.ReadAuthority(p)
	}
	if err == nil {
		err = r.certify(365 * 24 * time.Hour)
	}
	if err != nil {
		t.Fatal(err)
	}
	addrs := harness.AddrsForTest(t, 2)
	r.issuer = tokenstest.New(t)
	r.single = harness.NewNode(harness.Config{Bin: bin, ID: 1, Kafka: addrs[0], Admin: addrs[1],
		Dir: filepath.Join(r.disk, "data"), LogFile: filepath.Join(dir, "single.log"),
		Prefix: []string{"env", "SSL_CERT_FILE=" + r.issuer.CAFile()},
		Flags: append(slices.Concat(small, issuerFlags(r.issuer)), "--certs-dir", r.certs, "--max-connections-per-addr", fmt.Sprint(connectionsOfOne),
			"--wal-file-bytes", "32MiB", "--wal-max-bytes", "64MiB")})
	t.Cleanup(r.single.Kill)
	if err := r.single.Start(); err != nil {
		t.Fatal(err)
	}
	if err := r.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if err := r.single.AwaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	r.fill(ctx, t)
	r.startWriter(t, bin, dir)

	var servers []string
	for _, n := range r.Nodes {
		servers = append(servers, n.Admin)
	}
	r.prom = startPrometheus(t, dir, quickRules(t), map[string][]string{
		"chronik": servers, "chronik-single": {r.single.Admin}, "iceberg-tables": {r.writer.Admin},
	})
	return r
}

// fill creates topics and records, so that there is something to see.
func (r *run) fill(ctx context.Context, t *testing.T) {
	t.Helper()
	var err error
	if r.client, err = kgo.NewClient(kgo.SeedBrokers(r.Brokers()...), kgo.ConsumeTopics("orders")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.client.Close)
	r.admin = kadm.NewClient(r.client)
	alone, err := kgo.NewClient(kgo.SeedBrokers(r.single.Kafka))
	if err != nil {
		t.Fatal(err)
	}
	defer alone.Close()
	for _, topic := range []struct {
		admin              *kadm.Client
		name               string
		partitions, copies int
	}{
		{r.admin, "orders", 6, 3}, {r.admin, "without-copies", 9, 1},
		{kadm.NewClient(alone), "alone", 1, 1}, {kadm.NewClient(alone), tableTopic, 1, 1},
	} {
		if _, err := topic.admin.CreateTopic(ctx, int32(topic.partitions), int16(topic.copies), nil, topic.name); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.produce(ctx, r.client, "orders", 100); err != nil {
		t.Fatal(err)
	}
	if err := r.produce(ctx, alone, "alone", 10); err != nil {
		t.Fatal(err)
	}
	if err := r.client.PollFetches(ctx).Err(); err != nil {
		t.Fatal(err)
	}
	poller.NoError(t, func() error { return r.commit("orders") })
	poller.NoError(t, func() error { return r.startQueue(ctx, r.admin.ListStartOffsets) })
	if _, err := r.admin.ListOffsetsAfterMilli(ctx, 0, "orders"); err != nil {
		t.Fatal(err)
	}
	// One request that is refused, so that there is a series of errors.
	if res, err := r.admin.DeleteTopics(ctx, "missing"); err != nil || res.Error() == nil {
		t.Fatalf("a topic was deleted that does not exist: %v, %v", res, err)
	}
}

func (r *run) produce(ctx context.Context, c *kgo.Client, topic string, n int) error {
	records := make([]*kgo.Record, n)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Value: fmt.Appendf(nil, "a record of %s", topic)}
	}
	return c.ProduceSync(ctx, records...).FirstErr()
}

// commit commits the ends of a topic's partitions, as a group that has read everything.
func (r *run) commit(topic string) error {
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	ends, err := r.admin.ListEndOffsets(ctx, topic)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		return err
	}
	res, err := r.admin.CommitOffsets(ctx, group, ends.Offsets())
	if err != nil {
		return err
	}
	return res.Error()
}

// startQueue has the share group begin anew in the topic orders.
func (r *run) startQueue(ctx context.Context, at func(context.Context, ...string) (kadm.ListedOffsets, error)) error {
	starts, err := at(ctx, "orders")
	if err == nil { // The client finds a coordinator that has moved with this request, but not with the next.
		_, err = r.admin.DescribeShareGroups(ctx, shareGroup)
	}
	if err == nil {
		_, err = r.admin.AlterShareGroupOffsets(ctx, shareGroup, starts.Offsets())
	}
	return err
}

// certify gives the single server a certificate that is valid for so long, and tells it if it runs.
func (r *run) certify(valid time.Duration) error {
	p, err := r.authority.Node(1, []string{"localhost", "127.0.0.1"}, valid)
	if err != nil {
		return err
	}
	if err := certs.Replace(r.certs, "node", p, r.authority.PEM()); err != nil || r.single == nil {
		return err
	}
	return r.single.Signal(syscall.SIGHUP)
}

// mount mounts a disk of its own for a server, small enough to be filled.
func mount(t *testing.T, dir string) string {
	t.Helper()
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("chronik", dir, "tmpfs", 0, "size=900m"); err != nil {
		t.Fatalf("a disk that can be filled needs root: %v", err)
	}
	t.Cleanup(func() {
		poller.NoError(t, func() error { return syscall.Unmount(dir, 0) }) // the kernel closes the files of a killed process a little later
	})
	return dir
}

// checkMetrics has promtool check the names and texts of the metrics, and waits until Prometheus
// has read those of all servers.
func (r *run) checkMetrics(ctx context.Context, t *testing.T) {
	t.Helper()
	metrics, err := r.Nodes[0].MetricsText(ctx)
	harness.Check(t, err)
	check := exec.CommandContext(ctx, "promtool", "check", "metrics")
	check.Stdin = strings.NewReader(metrics)
	if out, err := check.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("promtool check metrics: %v\n%s", err, out)
	}
	poller.NoError(t, func() error {
		n, err := r.prom.query(ctx, "count_over_time(up[1m]) > 5 and up == 1")
		if err == nil && n < len(r.Nodes)+2 {
			err = fmt.Errorf("Prometheus reads the metrics of %d servers", n)
		}
		return err
	})
}

// checkDashboard checks that each query of the dashboard finds something.
func (r *run) checkDashboard(ctx context.Context, t *testing.T) {
	t.Helper()
	for _, p := range dashboard(t) {
		for _, q := range p.Targets {
			expr := strings.NewReplacer("$job", "chronik", "$__rate_interval", "30s").Replace(q.Expr)
			poller.NoError(t, func() error {
				n, err := r.prom.query(ctx, expr)
				if err == nil && n == 0 {
					err = fmt.Errorf("%s finds nothing", expr)
				}
				if err != nil {
					err = fmt.Errorf("panel %q: %w", p.Title, err)
				}
				return err
			})
		}
	}
}

var poller = poll.Every(100 * time.Millisecond).For(bound)
