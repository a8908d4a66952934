package gateway

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/kafka/server"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// framedSeven is the Avro int 7 with the schema id 1.
const framedSeven = "\x00\x00\x00\x00\x01\x0e"

// duringOutage returns a gateway whose schema registry hangs for the next minute.
func duringOutage(t *testing.T) *Gateway {
	g := smallGateway(t)
	back := time.Now().Add(time.Minute)
	g.cfg.Registry = func(ctx context.Context, _ auth.Connection, _ registry.Request) (int, []byte, error) {
		if time.Now().Before(back) {
			<-ctx.Done()
			return http.StatusInternalServerError, []byte(`{"message":"no leader"}`), nil
		}
		return http.StatusOK, []byte(`{"schema":"\"int\""}`), nil
	}
	return g
}

func decodingReader(t *testing.T, g *Gateway) *reader {
	x := admitted(t, g, "ann", "GET")
	x.decodes = true
	x.enterBudget(Client{})
	return &reader{x: x, name: "t", most: maxRecords, cursor: &cursor{positions: []partitionCursor{{}}}}
}

func fetchOf(t *testing.T, values ...string) []kmsg.FetchResponseTopicPartition {
	b := record.NewBuilder()
	for _, v := range values {
		b.Add(1, nil, []byte(v))
	}
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return []kmsg.FetchResponseTopicPartition{{RecordBatches: batch}}
}

func TestARegistryOutageSkipsAndGarblesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := decodingReader(t, duringOutage(t))
		var out page
		fetched := fetchOf(t, "plain", framedSeven)
		if err := r.collect(&out, fetched); statusOf(err) != 503 || out.count != 1 || r.cursor.positions[0].offset != 1 {
			t.Errorf("a read: %s, %v", out.text, err)
		}
		take := takeRequest{collected: map[holder][]int64{}, exchange: r.x, maxJobs: 1, schemas: r.x.newDecoder()}
		err := take.add(receipt{}, 1, record.Record{Value: []byte(framedSeven)})
		if err != nil || !strings.Contains(string(take.jobs.text), `"value_error":"schema registry: no leader"`) {
			t.Errorf("a take: %s, %v", take.jobs.text, err)
		}
		r.x.query.Set("subject", "t-value")
		if err := (&input{x: r.x}).encodeBySubject(records.Value, "subject", "message"); statusOf(err) != 503 {
			t.Errorf("a write: %v", err)
		}
		time.Sleep(time.Minute)
		if err := r.collect(&out, fetched); err != nil || out.count != 2 || !strings.Contains(string(out.text), `"value":"7"`) {
			t.Errorf("afterwards: %s, %v", out.text, err)
		}
	})
}

// All readers of a node share the broker's memory, including Kafka consumers.
func TestReadersWaitForTheRegistryWithoutTheBrokersMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := duringOutage(t)
		fetched := fetchOf(t, framedSeven, strings.Repeat("x", 900_000))
		resp := kmsg.FetchResponse{Version: 16, Topics: []kmsg.FetchResponseTopic{{Partitions: fetched}}}
		var held atomic.Int64
		finish := func(context.Context) ([]payload.Part, func(), error) {
			held.Add(1)
			return []payload.Part{{Bytes: resp.AppendTo([]byte{0})}}, func() { held.Add(-1) }, nil
		}
		var all sync.WaitGroup
		for range 5 {
			r := decodingReader(t, g)
			r.x.conn.begin = func(context.Context, int16, int16, []byte) (server.Finish, bool, error) { return finish, false, nil }
			all.Go(func() {
				defer r.x.releaseMemory()
				got, err := r.x.askFetch(r.cursor.request(time.Now(), pageBytes))
				if err == nil {
					err = r.collect(new(page), got.Topics[0].Partitions)
				}
				if err == nil || !strings.Contains(err.Error(), "no leader") {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		if held.Load() > 0 {
			t.Errorf("%d fetch responses are held", held.Load())
		}
		all.Wait()
	})
}
