package registry

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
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
