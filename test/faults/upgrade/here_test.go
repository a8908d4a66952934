package upgrade

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
)

// shiftedClock runs as the system's clock does, and shows another time.
type shiftedClock struct {
	clock.System
	by time.Duration
}

func (c shiftedClock) Now() time.Time { return time.Now().Add(c.by) }

// serveHere runs the only node of a cluster in this process, where it can have another clock, until
// the test ends.
func (c *cluster) serveHere(clk clock.Clock) {
	t, n := c.t, c.Nodes[0]
	t.Helper()
	flags := slices.Concat(commonFlags, []string{"--kafka-addr", n.Kafka, "--admin-addr", n.Admin, "--data-dir", n.Dir, "--trust-local"})
	if c.own != nil {
		flags = append(flags, c.own(n)...)
	}
	cfg, set := config.Default(), pflag.NewFlagSet("node", pflag.ContinueOnError)
	config.Flags(set, cfg)
	if err := set.Parse(flags); err != nil {
		t.Fatal(err)
	}
	if _, err := config.Load(cfg, set, nil, os.ReadFile); err != nil {
		t.Fatal(err)
	}
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	log, err := os.Create(n.LogFile)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	here, err := node.Open(node.Options{Config: cfg, Clock: clk, Logger: slog.New(slog.NewJSONHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), bound)
		defer cancel()
		if err := here.Close(ctx); err != nil {
			t.Errorf("stopping the node: %v", err)
		}
	})
	awaitReady(t, here)
	c.clock = clk
	c.connect()
}
