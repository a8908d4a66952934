//go:build unix

package table_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/table"
	"github.com/chronik-go/chronik/internal/table/columns"
	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/iceberg/icebergtest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

const writeAll = "table write-all * shop "

// addTopics creates topics with one record each.
func (w *world) addTopics(topics ...string) {
	for _, topic := range topics {
		w.must("topic create -p 1 " + topic)
		check(w, w.client().ProduceSync(w.Context(), &kgo.Record{Topic: topic, Value: []byte(topic)}).FirstErr())
	}
}

// awaitPage waits until a URL responds with a status and has all the texts.
func (w *world) awaitPage(url string, status int, texts ...string) {
	w.Helper()
	poll.NoError(w, bound, func() error {
		resp, err := http.Get(url)
		if err != nil {
			return err
		}
		defer resp.Body.Close()

		var body output
		if _, err := io.Copy(&body, resp.Body); err != nil || resp.StatusCode != status {
			return fmt.Errorf("got %s, %v: %s", resp.Status, err, &body)
		}
		return body.has(texts...)
	})
}

func TestManyTopicsGetPortableTablesByDay(t *testing.T) {
	w := newWorld(t)
	w.produce(2, 0, 1)
	w.addTopics("EU.sales-2", "_private", "app-store-changelog", "test-1")

	w.must(writeAll+"-e --exclude test-*", "wrote 1 row to shop.eu_sales_2", "leaving out app-store-changelog")
	check(t, w.compare())
	for _, unwanted := range []string{"_private", "app_store_changelog", "test_1", "__consumer_offsets"} {
		if w.lake.Table("shop."+unwanted) != nil {
			t.Errorf("%s has a table", unwanted)
		}
	}

	orders := w.lake.Table(name)
	if orders.Properties[columns.PortableProperty] != "true" || fmt.Sprint(orders.PartitionNames()) != "[_time_day]" {
		t.Errorf("got %v, partitioned by %v", orders.Properties, orders.PartitionNames())
	}
	w.fails("table write-all nothing* shop -e", "no topic matches")
}

func TestCollidingNamesAreRefusedAndAnExistingTableGoesOnUnchanged(t *testing.T) {
	w := newWorld(t)
	w.catchUp("--portable=false")
	w.produce(1, 0)
	w.addTopics("Orders", "a.b", "a-b")

	w.fails(writeAll+"-e", "Orders and orders collide", "3 of 4 topics")
	check(t, w.compare())
	if w.lake.Table("shop.a_b") != nil || w.lake.Table(name).Properties[columns.PortableProperty] != "false" {
		t.Error("a colliding topic has a table, or the existing table has become portable")
	}
}

func TestTheMetricsOfASecuredClustersTablesHavePseudonyms(t *testing.T) {
	w, _ := newSecuredWorld(t)
	w.login += " --user admin"
	w.must("topic create orders")

	for flags, labels := range map[string][]string{
		"":             {`chronik_table_failing{table="hidden-`, `",topic="hidden-`},
		"--show-names": {`chronik_table_failing{table="shop.orders",topic="orders"}`},
	} {
		addr := freeAddr(t)
		p := w.spawn(writeAll + flags + " --admin-addr " + addr)
		w.awaitPage("http://"+addr+"/metrics", http.StatusOK, labels...)
		p.signal(syscall.SIGTERM)
		p.exits(0)
	}
}

func TestFailingTablesStopNoOthersAndRecover(t *testing.T) {
	long.Test(t)
	w := newWorld(t)
	w.addTopics("denied", "down1", "down2", "down3", "down4", "down5")
	w.lake.Intercept(func(r icebergtest.Request) icebergtest.Fault {
		switch {
		case strings.Contains(r.Path, "denied"):
			return icebergtest.Refuse
		case strings.Contains(r.Path, "down") && r.Kind == icebergtest.Commit:
			return icebergtest.FailBefore
		}
		return icebergtest.None
	})

	addr := freeAddr(t)
	url := "http://" + addr
	p := w.spawn(writeAll + "--every 200ms --admin-addr " + addr)
	w.awaitPage(url+"/readyz", http.StatusServiceUnavailable, "failing to write 6 tables")
	w.awaitPage(url+"/healthz", http.StatusOK)

	w.produce(2, 0, 1)
	w.addTopics("later")
	w.awaitRows()
	w.awaitPage(url+"/metrics", http.StatusOK,
		`chronik_table_rows_total{table="shop.later",topic="later"} 1`, `chronik_table_failing{table="shop.denied",topic="denied"} 1`)

	w.lake.Intercept(nil)
	w.must("topic delete later --execute")
	w.awaitPage(url+"/readyz", http.StatusOK, "writing 7 tables")

	// A recreated topic is a gap, which the operator crosses without a restart.
	w.addTopics("later")
	p.says("shop.later: error: the topic later does not continue")
	w.must("table write later shop.later -e --continue-at start")
	w.awaitPage(url+"/readyz", http.StatusOK, "writing 8 tables")

	p.signal(syscall.SIGTERM)
	p.exits(0, "wrote 1 row to shop.denied", "wrote 1 row to shop.down5")
}

func TestTwoPoolsThatAreKilledLeaveOneRowPerRecord(t *testing.T) {
	long.Test(t)
	w := newWorld(t)
	w.lake.Intercept(func(r icebergtest.Request) icebergtest.Fault {
		if r.Kind == icebergtest.Commit && r.N%3 == 0 {
			return icebergtest.DropAfter
		}
		return icebergtest.None
	})

	line := writeAll + "--every 10ms --partition-by hour(_time),_kafka_partition"
	cl := w.client()
	pools := []*process{w.spawn(line), w.spawn(line)}
	for round := range 10 {
		victim := pools[round%2]
		poll.Until(t, bound, "the pool has committed or lost a race", func() bool {
			w.want = append(w.want, w.send(cl, 5, 0, 1)...)
			return victim.has("committed") == nil || victim.has("another writer") == nil
		})
		victim.signal(os.Kill)
		victim.exits(-1)
		pools[round%2] = w.spawn(line)
	}
	w.awaitRows()
}

// If each turn began with the first partitions, the others would wait for the whole backlog, until retention deletes them.
func TestATurnBeginsWithThePartitionsThatHaveWaitedLongest(t *testing.T) {
	w := newWorld(t)
	w.produce(3, 0, 1)

	cfg := w.config(w.client())
	cfg.MaxRows = 1
	pool := table.NewPool(table.PoolConfig{
		Writer:  cfg,
		Topics:  table.Selection{Include: []string{"orders"}},
		Observe: func(iceberg.Name) table.Observer { return cfg.Observer },
		Note:    cfg.Observer.Note,
	})
	check(t, pool.Run(t.Context(), t.Context()))
	check(t, w.compare())

	var order []int32
	for _, r := range readRows[row](t, w.lake.Data(name)) {
		order = append(order, r.Partition)
	}
	if !slices.Equal(order, []int32{0, 1, 0, 1, 0, 1}) {
		t.Errorf("the turns have read the partitions %v", order)
	}
}
