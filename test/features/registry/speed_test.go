package registry

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	batches "github.com/chronik-go/chronik/internal/storage/record"
)

// TestSpeed prints how fast three nodes with their disks in memory load, register and find schemas.
func TestSpeed(t *testing.T) {
	if os.Getenv("CHRONIK_REGISTRY_SPEED") == "" {
		t.Skip("set CHRONIK_REGISTRY_SPEED=1")
	}
	s := start(t, 3)
	var records []*kgo.Record
	for i := range 100_000 {
		records = append(records, stored(fmt.Sprint("s", i), i+1, record(i, "int")))
	}
	s.copyIn(records...)
	measure := func(what string, clients, each int, do func(client, i int)) {
		took, began := make([]time.Duration, clients*each), time.Now()
		var all sync.WaitGroup
		for c := range clients {
			all.Go(func() {
				for i := range each {
					began := time.Now()
					do(c, i)
					took[c*each+i] = time.Since(began)
				}
			})
		}
		all.Wait()
		rate := float64(len(took)) / time.Since(began).Seconds()
		slices.Sort(took)
		t.Logf("%s: %.0f a second, median %v, p99 %v", what, rate, took[len(took)/2], took[len(took)*99/100])
	}
	measure("loading", 1, 1, func(_, _ int) { s.want("GET /schemas/ids/100000", "", "200 ") })
	measure("registering", 1, 600, func(_, i int) {
		s.at(i).want(fmt.Sprintf("POST /subjects/s%d/versions", i), posted(record(i, "long")), `"version":2,`)
	})
	measure("the first page", 1, 600, func(_, i int) { s.at(i).want("GET /schemas?limit=1", "", "200 ") })
	var conns [4]net.Conn // an http.Client would take more of the processors than the node
	var answers [4]*bufio.Reader
	for i := range conns {
		conn, err := net.Dial("tcp", s.nodes[0].RegistryAddr())
		s.must(err)
		defer conn.Close()
		conns[i], answers[i] = conn, bufio.NewReader(conn)
	}
	measure("by id", len(conns), 20_000, func(c, i int) {
		fmt.Fprintf(conns[c], "GET /schemas/ids/%d HTTP/1.1\r\nHost: localhost\r\n\r\n", 1+i%100)
		if resp, err := http.ReadResponse(answers[c], nil); err != nil || resp.StatusCode != 200 {
			t.Error(resp, err)
		} else {
			_, _ = io.Copy(io.Discard, resp.Body)
		}
	})
}

// TestSpeedOfTheGuard prints how much of its speed a topic keeps if it demands a schema. The batches
// are built only once, and there is one replica in memory, so that little else takes time.
func TestSpeedOfTheGuard(t *testing.T) {
	if os.Getenv("CHRONIK_REGISTRY_SPEED") == "" {
		t.Skip("set CHRONIK_REGISTRY_SPEED=1")
	}
	for _, codec := range []batches.Codec{batches.None, batches.LZ4, batches.Zstd} {
		t.Run(codec.String(), func(t *testing.T) {
			s := start(t, 1)
			s.want("POST /subjects/guarded-value/versions", posted(`"string"`), `"id":1,`)
			topics := [2]kmsg.ProduceRequestTopic{s.guardedTopic("plain", config.TopicNameStrategy, 0), s.guardedTopic("guarded", config.TopicNameStrategy, 0)}
			s.turnGuard("plain", "false")
			b := batchOf()
			b.Codec = codec
			for i := range 150 { // 16 KiB, as Java's producer has by default
				b.Add(1, nil, fmt.Appendf(withID(1), "%s%69d", rand.Text(), i))
			}
			batch, err := b.Build()
			s.must(err)
			var took [2][]time.Duration
			for i := range 8000 {
				began := time.Now()
				s.must(kerr.ErrorForCode(s.sendBuilt(topics[i%2], batch).ErrorCode))
				took[i%2] = append(took[i%2], time.Since(began))
			}
			median := func(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }
			plain, guarded := median(took[0]), median(took[1])
			t.Logf("a batch takes %v, and guarded %v: %d %% of the speed", plain, guarded, 100*plain/guarded)
		})
	}
}
