package connect

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/docpage"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

const topic = "shop.public.orders"

// pipeline holds the processes that the page describes.
type pipeline struct {
	page           page
	postgres       postgres
	cluster        *harness.Cluster
	worker, writer *harness.Node
	workerAddr     string
	client         *kgo.Client   // consumes the topic as a super user
	records        []*kgo.Record // the committed records that the client has read
}

// startPipeline follows the page. The directory tools has Kafka Connect and the plugins.
func startPipeline(t *testing.T, tools string) *pipeline {
	server := harness.BuildForTest(t, "chronik")
	t.Setenv("PATH", filepath.Dir(server)+":"+os.Getenv("PATH"))
	t.Setenv("KAFKA_HOME", tools)
	dir := enterWorkDir(t)
	harness.Check(t, os.Symlink(filepath.Join(tools, "plugins"), "plugins"))
	ports, err := freeport.Ports(2)
	harness.Check(t, err)

	p := &pipeline{
		cluster:    startSecuredCluster(t, server, dir),
		postgres:   startPostgres(t, fmt.Sprint(ports[0])),
		workerAddr: fmt.Sprint("127.0.0.1:", ports[1]),
	}
	p.page = readPage(t,
		"node1:9092,node2:9092,node3:9092", strings.Join(p.cluster.TLS.Addrs, ","),
		"localhost:8083", p.workerAddr,
		"5432", p.postgres.port,
		"--every 1m", "--every 1s")
	p.page.saveFiles(t)
	createOrders := readFile(t, docpage.Path(t, "test/kafka/connect/testdata/orders.sql"))
	p.postgres.shop(t, createOrders+readFile(t, docpage.Path(t, "test/kafka/connect/testdata/shop.sql")))
	p.postgres.shop(t, p.page.code(t, "Prepare PostgreSQL", "sql"))
	p.page.run(t, "Create the topic, users and ACLs")
	p.page.run(t, "Configure the workers")
	p.worker = p.page.start(t, "Start a worker", "worker")
	p.await(t, "the worker is ready", func() error {
		_, err := p.askWorker("/health")
		return err
	})
	p.page.run(t, "Capture the changes")
	_, err = p.postgres.sql("reports", "SET ROLE reports;"+createOrders)
	harness.Check(t, err)
	p.page.run(t, "Write to a second database")
	p.writer = p.page.start(t, "Write to an Iceberg table", "writer")
	p.client = p.cluster.ClientForTest(t,
		kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return p
}

// enterWorkDir changes to a new directory, which is kept if the test fails.
func enterWorkDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "chronik-connect")
	harness.Check(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the logs and the data are in %s", dir)
			return
		}
		os.RemoveAll(dir)
	})
	t.Chdir(dir)
	return dir
}

// startSecuredCluster starts three nodes that enforce ACLs, and makes the chronik command their administrator. Only the test's
// own client uses the plaintext listeners.
func startSecuredCluster(t *testing.T, server, dir string) *harness.Cluster {
	const password = "the administrator's password"
	harness.Check(t, os.WriteFile("admins", []byte("admin:"+password), 0o600))
	harness.Check(t, os.WriteFile("admin.password", []byte(password), 0o600))
	cluster, err := harness.New(server, dir, 3)
	harness.Check(t, err)
	harness.Check(t, cluster.Secure("ca", "--bootstrap-user-file", "admins"))
	cluster.RunForTest(t, timeout)

	t.Setenv("CHRONIK_BROKERS", strings.Join(cluster.TLS.Addrs, ","))
	t.Setenv("CHRONIK_CLIENT_CERTS_DIR", "ca")
	t.Setenv("CHRONIK_USER", "admin")
	t.Setenv("CHRONIK_PASSWORD_FILE", "admin.password")
	_, err = output("", "chronik", "acl", "mode", "enforce", "--super-users", "admin", "--super-users", "ANONYMOUS")
	harness.Check(t, err)
	return cluster
}

func (p *pipeline) askWorker(path string) (string, error) {
	return output("", "curl", "-fsS", "--max-time", "10", "http://"+p.workerAddr+path)
}

// await waits until try returns nil. It gives up at once if a process has ended or a task has failed.
func (p *pipeline) await(t *testing.T, what string, try func() error) {
	t.Helper()
	began := time.Now()
	poll.Every(time.Second).For(timeout).NoError(t, func() error {
		p.checkTasks(t)
		if t.Failed() {
			t.FailNow()
		}
		if err := try(); err != nil {
			return fmt.Errorf("waiting until %s: %w", what, err)
		}
		return nil
	})
	t.Logf("%s after %.0f s", what, time.Since(began).Seconds())
}

func (p *pipeline) checkTasks(t *testing.T) {
	t.Helper()
	response, err := p.askWorker("/connectors?expand=status")
	if err != nil {
		return // The worker is starting.
	}
	type state struct{ State, Trace string }
	var connectors map[string]struct {
		Status struct {
			Connector state
			Tasks     []state
		}
	}
	harness.Check(t, json.Unmarshal([]byte(response), &connectors))
	for name, connector := range connectors {
		for _, part := range append(connector.Status.Tasks, connector.Status.Connector) {
			if part.State == "FAILED" {
				t.Errorf("the %s has failed: %s", name, part.Trace)
			}
		}
	}
}
