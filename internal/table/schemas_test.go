//go:build unix

package table_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/table"
	"github.com/chronik-go/chronik/internal/table/source"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// register registers an Avro record with one long field, in a subject of its own.
func (w *world) register(registry, field string) { w.registerAs(registry, field, field) }

func (w *world) registerAs(registry, subject, field string) {
	file := filepath.Join(w.TempDir(), "order.avsc")
	check(w, os.WriteFile(file, []byte(orderSchema(field)), 0o600))
	w.must(fmt.Sprintf("schema register %s %s --registry %s", subject, file, registry))
}

func orderSchema(field string) string {
	return fmt.Sprintf(`{"type":"record","name":"Order","fields":[{"name":%q,"type":"long"}]}`, field)
}

// lookUp asks for a schema as a new writer with these flags does.
func (w *world) lookUp(id int32, flags ...string) (*schema.Schema, error) {
	var options session.Options
	registry := session.RegistryClient{Options: &options}
	cmd := session.AddFlags(&cobra.Command{}, &options)
	registry.AddFlag(cmd.Flags(), "")
	check(w, cmd.ParseFlags(append(flags, "-b", w.addr)))
	s, ctx, done, err := options.Open(cmd, true)
	check(w, err)
	defer done()
	schemas := table.SchemaLookup{Cluster: s.Cluster}
	if registry.URLs != "" {
		schemas.Registry = registry.Get
	}
	fetch := source.Fetch{At: time.Now(), Broker: 1}
	found, err := schemas.Schema(ctx, records.SchemaID{Subject: "orders-value", ID: id}, fetch, false)
	return found.Schema, err
}

// A fetch over quota is empty, like that from a follower which is behind.
func TestAnEmptyFetchIsNoMissingSchema(t *testing.T) {
	long.Test(t)
	registry := freeAddr(t)
	w := newWorld(t, func(c *config.Node) { c.Registry.Addr = registry })
	w.register(registry, "total")
	uncompressed := w.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	check(t, uncompressed.ProduceSync(t.Context(), kgo.SliceRecord(make([]byte, 130<<10))).FirstErr())
	w.must("quota set user:* fetch=10KiB")
	check(t, w.client(kgo.ConsumeTopics("orders")).PollFetches(t.Context()).Err())
	if found, err := w.lookUp(1); found == nil {
		t.Errorf("got no schema, and the error %v", err)
	}
}

func TestAClusterWithoutARegistryHasNoSchemas(t *testing.T) {
	w := newWorld(t)
	check(t, w.client().ProduceSync(t.Context(), kgo.SliceRecord([]byte{0, 0, 0, 0, 1, 2})).FirstErr())
	w.spawn(write+"-e").exits(0, "1 could not be decoded")
}

func TestAWrongRegistryURLIsNoMissingSchema(t *testing.T) {
	registry := freeAddr(t)
	w := newWorld(t, func(c *config.Node) { c.Registry.Addr = registry })
	w.register(registry, "total")
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"message":"no route"}`, http.StatusNotFound)
	}))
	defer gateway.Close()
	for _, url := range []string{registry + "/api", gateway.URL} {
		if _, err := w.lookUp(1, "--registry", url); err == nil {
			t.Errorf("%s gives no error", url)
		}
	}
	if found, err := w.lookUp(2, "--registry", registry); found != nil || err != nil {
		t.Errorf("an unknown id gives %v and %v", found, err)
	}
}

// The restore loses only schemas, so the topic has no gap.
func TestSchemaIDsThatARestoreReusesAreReadAgain(t *testing.T) {
	long.Test(t)
	for _, lost := range [][]string{{"refund"}, {"refund", "discount", "fee"}} {
		registry := freeAddr(t)
		serve := func(c *config.Node) { c.Registry.Addr = registry }
		w := newWorld(t, serve)
		w.register(registry, "total")
		check(t, w.client().ProduceSync(t.Context(), kgo.SliceRecord([]byte{0, 0, 0, 0, 1, 2})).FirstErr())
		w.stop()
		saved := w.disk.CrashClone(1)
		w.start(w.disk, serve)
		for _, field := range lost {
			w.register(registry, field)
		}
		p := w.spawn(write + "--every 50ms")
		p.says("committed 1 row")

		p.signal(syscall.SIGSTOP)
		w.stop()
		w.start(saved, serve)
		w.register(registry, "tax")
		check(t, w.client().ProduceSync(t.Context(), kgo.SliceRecord([]byte{0, 0, 0, 0, 2, 14})).FirstErr())
		p.signal(syscall.SIGCONT)
		poll.Until(t, bound, "the second row is committed", func() bool { return len(w.lake.Data(name)) == 2 })
		type order struct {
			Tax    int64 `parquet:"tax,optional"`
			Refund int64 `parquet:"refund,optional"`
		}
		if got := readRows[order](t, w.lake.Data(name)); !slices.Equal(got, []order{{}, {Tax: 7}}) {
			t.Errorf("after the loss of %v, the rows are %+v", lost, got)
		}
	}
}
