package monitoring

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/table/iceberg/icebergtest"
	"github.com/chronik-go/chronik/test/support/harness"
)

// tableTopic is the single server's topic that has a table.
const tableTopic = "sales"

// startWriter starts a table writer for the single server. server is the path that buildServer has returned.
func (r *run) startWriter(t *testing.T, server, dir string) {
	t.Helper()
	command := filepath.Join(dir, "chronik")
	harness.Check(t, os.Symlink(server, command))

	r.lake = icebergtest.New(t)
	admin := harness.AddrsForTest(t, 1)[0]
	r.writer = harness.NewNode(harness.Config{ID: 1, Admin: admin, LogFile: filepath.Join(dir, "writer.log"), Command: []string{
		command, "table", "write-all", tableTopic, "lake", "--brokers", r.single.Kafka,
		"--catalog", r.lake.PropertiesFile(), "--every", "1s", "--admin-addr", admin,
	}})
	t.Cleanup(r.writer.Kill)
	harness.Check(t, r.writer.Start())
}

// denyTables has the catalog deny all requests, and gives the writer a record to write.
func denyTables(ctx context.Context, r *run) (end func() error, err error) {
	c, err := kgo.NewClient(kgo.SeedBrokers(r.single.Kafka))
	if err != nil {
		return nil, err
	}
	defer c.Close()

	r.lake.Intercept(func(icebergtest.Request) icebergtest.Fault { return icebergtest.Refuse })
	end = func() error {
		r.lake.Intercept(nil)
		return nil
	}
	return end, r.produce(ctx, c, tableTopic, 1)
}
