//go:build unix

package table_test

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/table"
	"github.com/chronik-go/chronik/internal/table/columns"
	"github.com/chronik-go/chronik/internal/table/source"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// amounts is a row whose value has one of these fields.
type amounts struct {
	Total int64  `parquet:"total,optional"`
	Tax   int64  `parquet:"tax,optional"`
	Bytes string `parquet:"_bytes,optional"`
}

// seven returns the Avro number 7 in a frame.
func seven(id uint32) string { return string(binary.BigEndian.AppendUint32([]byte{0}, id)) + "\x0e" }

func (w *world) produceValues(values ...string) {
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, kgo.StringRecord(value))
	}
	check(w, w.client().ProduceSync(w.Context(), records...).FirstErr())
}

func (w *world) expectAmounts(want ...amounts) {
	w.Helper()
	if got := readRows[amounts](w, w.lake.Data(name)); !slices.Equal(got, want) {
		w.Errorf("got %#v, want %#v", got, want)
	}
}

func newWorldWithRegistry(t *testing.T) (w *world, registry string) {
	registry = freeAddr(t)
	return newWorld(t, func(c *config.Node) { c.Registry.Addr = registry }), registry
}

func TestSubjectsDecideHowValuesAreDecoded(t *testing.T) {
	w, registry := newWorldWithRegistry(t)
	w.registerAs(registry, "orders-value", "total")
	w.registerAs(registry, "orders-eu-value", "tax")
	w.produceValues(`{"tax":3}`, seven(1), seven(2))

	for _, flags := range []string{"-e", "-e --registry " + registry} {
		w.must(write + flags)
		w.expectAmounts(amounts{}, amounts{Total: 7}, amounts{Tax: 7, Bytes: seven(2)})
		w.lake.Drop(name)

		w.fails(write+flags+" --value-subject typo", "under the subject typo")
		w.must(write + flags + " --value-subject orders-eu-value")
		w.expectAmounts(amounts{Tax: 3}, amounts{Total: 7, Bytes: seven(1)}, amounts{Tax: 7})
		w.lake.Drop(name)
	}
}

func TestASchemaCountsAsSoonAsTheTopicsSubjectHasIt(t *testing.T) {
	w, registry := newWorldWithRegistry(t)
	w.registerAs(registry, "other-value", "total")
	w.produceValues(seven(1))

	p := w.spawn(write + "--every 100ms --value-format subject --registry " + registry)
	p.says("the table has 1")
	w.registerAs(registry, "orders-value", "total")
	w.produceValues(seven(1))

	p.says("the table has 2")
	w.expectAmounts(amounts{Bytes: seven(1)}, amounts{Total: 7})
}

// countRequests returns a proxy for a registry, and the number of its requests.
func countRequests(t *testing.T, registry string) (*httptest.Server, *atomic.Int64) {
	var requests atomic.Int64
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: registry})
	counting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(counting.Close)
	return counting, &requests
}

func TestSchemasOfOtherSubjectsCauseFewRequestsForEachFetch(t *testing.T) {
	const schemas, rounds = 100, 8
	w, registry := newWorldWithRegistry(t)
	w.registerAs(registry, "other-value", "total")
	values := []string{seven(1)}
	for id := uint32(2); id <= schemas; id++ {
		body := fmt.Sprintf(`{"schema":%q}`, orderSchema(fmt.Sprint("field", id)))
		resp, err := http.Post(fmt.Sprintf("http://%s/subjects/other%d/versions", registry, id), "application/json", strings.NewReader(body))
		check(t, err)
		check(t, resp.Body.Close())
		if resp.StatusCode != http.StatusOK {
			t.Fatal(resp.Status)
		}
		values = append(values, seven(id))
	}
	slices.Reverse(values)

	counting, requests := countRequests(t, registry)
	began := time.Now()
	p := w.spawn(write + "--every 100ms --value-format subject --registry " + counting.URL)
	for round := range rounds {
		w.produceValues(values...)
		p.says(fmt.Sprint("the table has ", (round+1)*schemas))
	}

	// A schema takes three requests, and is cached for ten seconds.
	refreshes := 1 + int64(time.Since(began)/(10*time.Second))
	if n := requests.Load(); n > refreshes*3*schemas+rounds*70 {
		t.Errorf("the registry has got %d requests", n)
	}

	// The limit hides no schema that the topic's subject gets.
	w.registerAs(registry, "orders-value", "total")
	w.produceValues(seven(1))
	p.says(fmt.Sprint("the table has ", rounds*schemas+1))
	if !slices.Contains(readRows[amounts](w, w.lake.Data(name)), amounts{Total: 7}) {
		t.Error("the value with the subject's schema is not decoded")
	}
}

func TestUnknownIDsCauseFewRequestsAndHideNoSchemaOfTheTopic(t *testing.T) {
	w, registry := newWorldWithRegistry(t)
	w.registerAs(registry, "orders-value", "total")

	counting, requests := countRequests(t, registry)

	var values []string
	for id := range uint32(2000) {
		values = append(values, seven(id+2))
	}
	w.produceValues(append(values, seven(1))...)

	w.must(write+"-e --registry "+counting.URL, "wrote 2001 rows", "2000 could not be decoded")
	if n := requests.Load(); n > 100 {
		t.Errorf("the registry has got %d requests", n)
	}

	var records []*kgo.Record
	for range 300 {
		records = append(records, sevenWithGUID(uuid.New()))
	}
	records = append(records, sevenWithGUID(w.guidOf(registry, "orders-value")))
	check(t, w.client().ProduceSync(t.Context(), records...).FirstErr())

	requests.Store(0)
	w.must(write+"-e --registry "+counting.URL, "wrote 301 rows", "300 could not be decoded")
	if n := requests.Load(); n > 100 {
		t.Errorf("the registry has got %d requests for GUIDs", n)
	}
}

// sevenWithGUID returns a record with the Avro number 7, which names its schema in a header.
func sevenWithGUID(guid uuid.UUID) *kgo.Record {
	header := kgo.RecordHeader{Key: "__value_schema_id", Value: append([]byte{1}, guid[:]...)}
	return &kgo.Record{Value: []byte{14}, Headers: []kgo.RecordHeader{header}}
}

func (w *world) guidOf(registry, subject string) uuid.UUID {
	resp, err := http.Get("http://" + registry + "/subjects/" + subject + "/versions/latest")
	check(w, err)
	defer resp.Body.Close()

	var version struct{ GUID uuid.UUID }
	check(w, json.NewDecoder(resp.Body).Decode(&version))
	return version.GUID
}

func TestASchemaIDThatIsReusedWithinABatchFillsItsOwnColumn(t *testing.T) {
	w := newWorld(t)
	w.produce(1, 0)
	w.catchUp("")
	w.produceValues(seven(1))

	reading, stop := context.WithTimeout(t.Context(), bound)
	defer stop()

	field := "total"
	cfg := w.config(w.client())
	cfg.UntilEnd = false
	cfg.Schemas = func(_ context.Context, id records.SchemaID, _ source.Fetch, _ bool) (columns.Registered, error) {
		parsed, err := schema.Parse(orderSchema(field), "")
		return columns.Registered{Schema: parsed, Subjects: []string{id.Subject}}, err
	}
	cfg.Observer = watcher(func(p table.Progress) {
		if p.Pending == 1 && field == "total" {
			field = "tax"
			w.produceValues(seven(1))
		}
		if p.Pending == 2 {
			stop()
		}
	})

	_, err := table.Write(reading, t.Context(), cfg)
	check(t, err)
	w.expectAmounts(amounts{}, amounts{Total: 7}, amounts{Tax: 7})
}

func TestOnAStandbyARecordWaitsABoundedTimeForItsSchema(t *testing.T) {
	long.Test(t)
	w, registry := newWorldWithRegistry(t)
	w.register(registry, "total")
	w.produceValues(seven(2), "copied")

	links := t.TempDir()
	check(t, os.WriteFile(filepath.Join(links, "main.properties"), fmt.Appendf(nil, "bootstrap.servers=%s\n", w.addr), 0o600))
	standby := &world{T: t, addr: freeAddr(t), lake: w.lake}
	standby.start(vfs.NewMem(2), func(c *config.Node) { c.LinksDir = links })
	standby.must("link create main --topics orders|_schemas --execute")
	poll.NoError(t, bound, func() error { return standby.try("consume orders -e", 0, "copied") })
	poll.NoError(t, bound, func() error { return standby.try("consume _schemas -e", 0, "total") })

	p := standby.spawn(write + "-e")
	p.says("has not copied schema 2")
	w.registerAs(registry, "orders-value", "tax")
	p.exits(0)
	w.expectAmounts(amounts{Tax: 7}, amounts{})

	// If each of these records waited by itself, the command would not end in time.
	var values []string
	for id := range uint32(200) {
		values = append(values, seven(id+3))
	}
	w.produceValues(append(values, "last")...)
	poll.NoError(t, bound, func() error { return standby.try("consume orders -e", 0, "last") })
	standby.spawn(write+"-e --schema-wait 1s").exits(0, "200 could not be decoded")
}
