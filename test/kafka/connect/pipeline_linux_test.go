package connect

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/docpage"
	"github.com/chronik-go/chronik/test/support/harness"
)

// allOrders lists the rows for compareRows. Debezium drops the trailing zeros of a numeric without a precision.
const allOrders = "SELECT to_jsonb(orders) || jsonb_build_object('rate', trim_scale(rate)) FROM orders ORDER BY id"

func TestCopiesEqualTheSourceAfterKills(t *testing.T) {
	tools := os.Getenv("CHRONIK_CONNECT")
	if tools == "" {
		t.Skip("make suite NAME=connect runs this test")
	}
	p := startPipeline(t, tools)
	p.awaitCopies(t)

	stopChanges := p.startChanges(t)
	p.awaitProgress(t, "changes arrive")
	for round, node := range slices.Repeat(p.cluster.Nodes, 3) {
		node.Kill()
		p.awaitProgress(t, fmt.Sprintf("changes arrive without node %d", node.ID))
		killAndStart(t, p.writer)
		harness.Within(t, timeout, node.StartAndAwait)
		if round == 3 {
			p.postgres.shop(t, "BEGIN; ALTER TABLE orders ADD coupon text; UPDATE orders SET coupon = '€' || id WHERE id % 9 = 0; COMMIT")
		}
	}
	p.cluster.Stop()
	harness.Within(t, timeout, p.cluster.Start)
	p.awaitProgress(t, "changes arrive through the restarted cluster")
	killAndStart(t, p.worker)
	stopChanges()
	p.awaitProgress(t, "changes arrive through the new worker")
	p.awaitCopies(t)

	t.Log("repeating the last events, as a source without exactly-once does")
	p.repeatEvents(t, 500)
	p.awaitCopies(t)

	t.Log("adding a column with a default")
	p.postgres.shop(t, "ALTER TABLE orders ADD channel text NOT NULL DEFAULT 'web'; UPDATE orders SET id = id")
	p.awaitCopies(t)
	t.Logf("%d records, %d orders", len(p.records), strings.Count(p.postgres.shop(t, allOrders), "\n"))
}

func killAndStart(t *testing.T, process *harness.Node) {
	t.Helper()
	process.Kill()
	harness.Check(t, process.Start())
}

// startChanges commits and rolls back transactions in the source until stop is called.
func (p *pipeline) startChanges(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		pace := time.Tick(200 * time.Millisecond)
		for n := 1; ctx.Err() == nil; n++ {
			if _, err := p.postgres.sql("shop", fmt.Sprintf("CALL change_orders(%d); BEGIN; CALL add_orders(1, 1); ROLLBACK", n)); err != nil {
				t.Error(err)
				return
			}
			<-pace
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// awaitProgress inserts enough rows to reach every partition, and waits until the second database has them.
func (p *pipeline) awaitProgress(t *testing.T, what string) {
	t.Helper()
	// The other changes spare multiples of five, and use no negative ids.
	p.postgres.shop(t, "INSERT INTO orders (id, customer) SELECT -5 * nextval('orders_id_seq'), 'marker' FROM generate_series(1, 50)")
	const markers = "SELECT jsonb_build_object('id', id) FROM orders WHERE id < 0 ORDER BY id"
	p.await(t, what, func() error { return p.compareDatabases(t, markers) })
}

func (p *pipeline) compareDatabases(t *testing.T, query string) error {
	copied, err := p.postgres.sql("reports", query)
	if err != nil {
		return err
	}
	return compareRows(p.postgres.shop(t, query), copied)
}

// awaitCopies waits until the topic and both copies agree with the source, which must not change meanwhile.
func (p *pipeline) awaitCopies(t *testing.T) {
	t.Helper()
	p.awaitEvents(t)
	p.await(t, "the second database equals the source", func() error { return p.compareDatabases(t, allOrders) })
	p.await(t, "the Iceberg table has one row for each record", func() error {
		got, err := duckDB(t, "SELECT count(*), count(DISTINCT (_kafka_partition, _offset)), count(_error) FROM iceberg_scan('lake/shop/orders')")
		if want := fmt.Sprintf(`"%d","%[1]d","0"`, len(p.records)); err == nil && strings.TrimSpace(got) != want {
			return fmt.Errorf("want %s rows, offsets and errors, got %s", want, got)
		}
		return err
	})

	latest, err := duckDB(t, p.page.code(t, "Query the latest row of each key", "sql"))
	harness.Check(t, err)
	// PostgreSQL reads DuckDB's result, so that both sides are printed in the same way. The temporary table hides the real one.
	const load = "CREATE TEMPORARY TABLE orders (LIKE public.orders);\nCOPY orders FROM STDIN CSV;\n%s\\.\n"
	copied := p.postgres.shop(t, fmt.Sprintf(load, latest)+allOrders)
	if err := compareRows(p.postgres.shop(t, allOrders), copied); err != nil {
		t.Fatalf("the page's query: %v", err)
	}
}

func duckDB(t *testing.T, query string) (csv string, err error) {
	return output(query, "python3", docpage.Path(t, "test/kafka/connect/testdata/query.py"))
}

// event identifies a change, like a row of the source's table events.
type event struct {
	id       int64
	op       string
	revision int
}

func parseEvent(t *testing.T, record *kgo.Record) event {
	t.Helper()
	var key struct{ Payload struct{ ID int64 } }
	harness.Check(t, json.Unmarshal(record.Key, &key))
	if record.Value == nil {
		return event{id: key.Payload.ID, op: "tombstone"}
	}
	var value struct {
		Payload struct {
			Op    string
			After struct{ Revision int }
		}
	}
	harness.Check(t, json.Unmarshal(record.Value, &value))
	return event{id: key.Payload.ID, op: value.Payload.Op, revision: value.Payload.After.Revision}
}

// awaitEvents checks that the topic has each new change exactly once, and in order for each key.
func (p *pipeline) awaitEvents(t *testing.T) {
	t.Helper()
	missing := map[int64][]event{}
	for line := range strings.Lines(p.postgres.shop(t, "SELECT concat_ws(' ', id, op, revision) FROM events ORDER BY position; TRUNCATE events")) {
		var e event
		_, err := fmt.Sscan(line, &e.id, &e.op, &e.revision)
		harness.Check(t, err)
		missing[e.id] = append(missing[e.id], e)
	}
	p.await(t, "the topic has each change once", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for _, record := range p.client.PollFetches(ctx).Records() {
			p.records = append(p.records, record)
			got := parseEvent(t, record)
			if slices.Index(missing[got.id], got) != 0 {
				t.Fatalf("partition %d has %v at offset %d, but the key's next events are %v", record.Partition, got, record.Offset, missing[got.id])
			}
			missing[got.id] = missing[got.id][1:]
			if len(missing[got.id]) == 0 {
				delete(missing, got.id)
			}
		}
		if len(missing) > 0 {
			return fmt.Errorf("events of %d keys are missing: %.500s", len(missing), fmt.Sprint(missing))
		}
		return nil
	})
}

// repeatEvents writes the last records again, and waits until the sink has applied them.
func (p *pipeline) repeatEvents(t *testing.T, count int) {
	t.Helper()
	var repeated []*kgo.Record
	var expected []string
	for _, record := range p.records[len(p.records)-count:] {
		repeated = append(repeated, &kgo.Record{Topic: topic, Partition: record.Partition, Key: record.Key, Value: record.Value})
		e := parseEvent(t, record)
		expected = append(expected, fmt.Sprintf("(%d, '%s', %d)", e.id, e.op, e.revision))
	}
	p.postgres.shop(t, "INSERT INTO events (id, op, revision) VALUES "+strings.Join(expected, ","))
	harness.Within(t, timeout, func(ctx context.Context) error { return p.client.ProduceSync(ctx, repeated...).FirstErr() })
	p.awaitProgress(t, "the sink has passed the repeated events")
}
