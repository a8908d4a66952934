//go:build unix

package console

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/ui/console"
)

// TestBudget prints the cost of pages with CHRONIK_CONSOLE_TOPICS topics and a partition of 1 GB:
// processor time of the node and the client, time, and compressed bytes.
func TestBudget(t *testing.T) {
	topics, _ := strconv.Atoi(os.Getenv("CHRONIK_CONSOLE_TOPICS"))
	if topics == 0 {
		return
	}
	cfg := config.Default()
	cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = "127.0.0.1:0", "127.0.0.1:0", t.TempDir()
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(node.Options{Config: cfg, Logger: slog.New(slog.DiscardHandler), Console: func(n *node.Node) node.Console { return console.New(n) }})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close(context.Background())
	<-n.Ready()
	cl := client(t, n)
	admin := kadm.NewClient(cl)
	for i := 0; i < topics; i += 500 {
		var names []string
		for j := i; j < min(i+500, topics); j++ {
			names = append(names, fmt.Sprintf("team%03d.events.%05d", j%700, j))
		}
		if _, err := admin.CreateTopics(t.Context(), 1, 1, nil, names...); err != nil {
			t.Fatal(err)
		}
	}
	value := make([]byte, 1000)
	for i := range 1_000_000 {
		copy(value, fmt.Sprintf(`{"id":%d,"text":"`, i))
		cl.Produce(t.Context(), &kgo.Record{Topic: "large", Value: append([]byte(nil), value...)}, nil)
	}
	if err := cl.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{DisableCompression: true}}
	defer web.CloseIdleConnections()
	for _, path := range []string{
		"/", "/topics", "/topics?find=team007", "/topic?name=large", "/topic?name=large&find=%22id%22:999000,",
		"/groups", "/nodes", "/moves",
	} {
		const rounds = 10
		var cpu, took time.Duration
		var bytes int64
		for i := range rounds + 1 {
			before, began := used(), time.Now()
			req, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+n.AdminAddr()+path, nil)
			req.Header.Set("Accept-Encoding", "gzip")
			res, err := web.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			bytes, _ = io.Copy(io.Discard, res.Body)
			res.Body.Close()
			if i > 0 { // the first one connects
				cpu, took = cpu+used()-before, took+time.Since(began)
			}
		}
		t.Logf("%-42s processor %7v   time %7v   %6d bytes", path, (cpu / rounds).Round(100*time.Microsecond), (took / rounds).Round(100*time.Microsecond), bytes)
	}
}
