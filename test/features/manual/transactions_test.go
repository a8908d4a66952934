package manual

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/test/support/harness"
)

// The program in docs/transactions.md writes one invoice for each order, while its topic is
// missing, nodes die, and processes join and are killed.
func TestTheProgramWithTransactionsWritesEachInvoiceOnce(t *testing.T) {
	long.Test(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	dir := t.TempDir()
	program := buildProgram(t, ctx, "docs/transactions.md", dir)
	nodes, err := harness.New(filepath.Join(built, "chronik-server"), dir, 3)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nodes.Stop)
	if err := nodes.Start(ctx); err != nil {
		t.Fatal(err)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(nodes.Brokers()...), kgo.ConsumeTopics("invoices"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	create := func(topic string) {
		t.Helper()
		if _, err := admin.CreateTopic(ctx, 2, 3, nil, topic); err != nil {
			t.Fatal(err)
		}
	}
	const each = 200
	ordered := 0
	order := func() {
		t.Helper()
		for range each {
			r := &kgo.Record{Topic: "orders", Key: fmt.Append(nil, ordered), Value: fmt.Append(nil, 100*ordered)}
			if err := client.ProduceSync(ctx, r).FirstErr(); err != nil {
				t.Fatal(err)
			}
			ordered++
		}
	}
	invoices := map[string]int{}
	await := func() {
		t.Helper()
		for len(invoices) < ordered {
			got := client.PollFetches(ctx)
			if ctx.Err() != nil {
				t.Fatalf("%d of %d orders have an invoice", len(invoices), ordered)
			}
			got.EachRecord(func(r *kgo.Record) { invoices[string(r.Key)+" costs "+string(r.Value)]++ })
		}
	}
	run := func(name string) (p *exec.Cmd, log *safeBuffer) {
		t.Helper()
		p, log = exec.CommandContext(ctx, program, strings.Join(nodes.Brokers(), ","), name), &safeBuffer{}
		p.Stderr = log
		if err := p.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = p.Process.Kill(); _ = p.Wait() })
		return p, log
	}

	create("orders")
	order()
	a, log := run("a")
	for !strings.Contains(log.String(), "UNKNOWN_TOPIC_OR_PARTITION") && ctx.Err() == nil {
		log.wait(ctx)
	}
	create("invoices")
	await()
	run("b")
	order()
	nodes.Node(2).Kill()
	order()
	await()
	if err := a.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	run("a")
	order()
	await()
	for i := range ordered {
		if want := fmt.Sprintf("%d costs %d", i, 119*i); invoices[want] != 1 {
			t.Errorf("%s: %d invoices", want, invoices[want])
		}
	}
}

// buildProgram builds the complete program of a page, and returns its path.
func buildProgram(t *testing.T, ctx context.Context, page, dir string) string {
	t.Helper()
	for _, b := range blocks(t, page) {
		if b.language != "go" || !strings.HasPrefix(b.code, "package main\n") {
			continue
		}
		file, out := filepath.Join(dir, "main.go"), filepath.Join(dir, "program")
		if err := os.WriteFile(file, []byte(b.code), 0o644); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(ctx, "go", "build", "-o", out, file)
		cmd.Dir = root // for its go.mod
		if text, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", page, err, text)
		}
		return out
	}
	t.Fatalf("%s has no program", page)
	return ""
}

// safeBuffer is what a process has printed.
type safeBuffer struct {
	mu    sync.Mutex
	text  strings.Builder
	grown chan struct{}
}

func (b *safeBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.grown != nil {
		close(b.grown)
		b.grown = nil
	}
	return b.text.Write(p)
}

func (b *safeBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// wait returns when something more is printed.
func (b *safeBuffer) wait(ctx context.Context) {
	b.mu.Lock()
	if b.grown == nil {
		b.grown = make(chan struct{})
	}
	grown := b.grown
	b.mu.Unlock()
	select {
	case <-grown:
	case <-ctx.Done():
	}
}
