package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/test/support/harness"
)

// nats makes clusters of NATS JetStream with the program in ./nats. It is a module of its own,
// which is built here, so that only a comparison downloads it.
func nats() *system {
	var program, port string
	s := &system{name: "NATS", column: jet}
	s.make = func(ctx context.Context, dir string) (*harness.Cluster, error) {
		source, err := harness.InModule("bench/nats")
		if err != nil {
			return nil, err
		}
		program = filepath.Join(dir, "nats")
		if out, err := exec.CommandContext(ctx, "go", "build", "-C", source, "-o", program, ".").CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%w: %w\n%s", errLeftOut, err, out)
		}
		version, err := exec.CommandContext(ctx, program, "version").Output()
		if err != nil {
			return nil, err
		}
		s.version = strings.TrimSpace(string(version))
		ports, err := freeport.Run(6)
		if err != nil {
			return nil, err
		}
		port = fmt.Sprint(ports[0])
		c := &harness.Cluster{}
		for i := 1; i <= 3; i++ {
			data := filepath.Join(dir, fmt.Sprintf("data-%d", i))
			c.Nodes = append(c.Nodes, harness.NewNode(harness.Config{ID: i, Kafka: fmt.Sprintf("127.0.0.1:%d", ports[i-1]), Dir: data,
				LogFile: filepath.Join(dir, fmt.Sprintf("%d.log", i)), Command: []string{program, "serve", data, fmt.Sprint(i), port}}))
		}
		return c, nil
	}
	s.ready = func(ctx context.Context, _ *harness.Cluster) error {
		for {
			out, err := exec.CommandContext(ctx, program, "ready", port).CombinedOutput()
			if err == nil {
				return nil
			}
			if ctx.Err() != nil {
				return fmt.Errorf("NATS does not take streams: %w\n%s", ctx.Err(), out)
			}
			time.Sleep(100 * time.Millisecond) // it does not listen yet
		}
	}
	s.run = func(ctx context.Context, b *bench, workload string) error {
		return b.runNATS(ctx, program, port, workload)
	}
	return s
}

// runNATS has the program run a workload, and measures the servers while it does.
func (b *bench) runNATS(ctx context.Context, program, port, workload string) error {
	cmd := exec.CommandContext(ctx, program, "-duration", b.duration.String(), "-size", fmt.Sprint(b.size), "-streams", fmt.Sprint(b.partitions),
		"-rate", fmt.Sprint(b.rate), workload, port)
	var complaint strings.Builder
	cmd.Stderr = &complaint
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewScanner(out)
	var r struct {
		Bytes    int64
		P50, P99 float64
	}
	lines.Scan() // begin
	cpu, elapsed, _, err := b.usage(func() error {
		if !lines.Scan() {
			return errors.New("no figures")
		}
		return json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "end ")), &r)
	})
	if err = errors.Join(err, cmd.Wait()); err != nil {
		return fmt.Errorf("%w\n%s", err, complaint.String())
	}
	mbps := fmt.Sprintf("%.1f MB/s", mb(r.Bytes)/elapsed.Seconds())
	last := figure{name: "p99", value: r.P99, unit: "ms", less: true}
	switch workload {
	case "latency":
		last.main = true
		b.report(fmt.Sprintf("latency: p50 %.2f p99 %.2f ms; servers: %.2f cores", r.P50, r.P99, cpu.Seconds()/elapsed.Seconds()),
			figure{name: "p50", value: r.P50, unit: "ms", main: true, less: true}, last, cores(cpu, elapsed))
	case "consume":
		b.report("consume: "+mbps, throughput(r.Bytes, elapsed), cpuPerMB(cpu, r.Bytes))
	default:
		b.report("produce: "+mbps, throughput(r.Bytes, elapsed), last, cpuPerMB(cpu, r.Bytes))
	}
	return nil
}
