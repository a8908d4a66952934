package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/test/support/harness"
)

// counters has what the nodes of a cluster have used since they started.
type counters struct {
	cpuNanos    float64
	calls       float64 // system calls that read or write; Linux counts no others without a tracer
	switches    float64 // how often a thread was given a CPU
	allocations float64
}

// countersOf reads the counters from Linux's /proc, and from the nodes' metrics.
func countersOf(ctx context.Context, cluster *harness.Cluster) (c counters, err error) {
	for _, n := range cluster.Nodes {
		dir := fmt.Sprint("/proc/", n.PID())
		calls, err := os.ReadFile(dir + "/io")
		if err != nil {
			return c, fmt.Errorf("the costs can only be measured on Linux: %w", err)
		}
		c.calls += numberAfter(calls, "syscr: ") + numberAfter(calls, "syscw: ")
		threads, _ := filepath.Glob(dir + "/task/*/schedstat") // The pattern is valid.
		for _, name := range threads {
			var running, waiting, slices float64
			text, _ := os.ReadFile(name) // The thread may have ended.
			if _, err := fmt.Sscan(string(text), &running, &waiting, &slices); err == nil {
				c.cpuNanos += running
				c.switches += slices
			}
		}
		metrics, err := download(ctx, "http://"+n.Admin+"/metrics")
		if err != nil {
			return c, err
		}
		c.allocations += numberAfter(metrics, "\ngo_memstats_mallocs_total ")
	}
	return c, nil
}

// numberAfter returns the number between a label and the end of its line, 0 if there is none.
func numberAfter(text []byte, label string) float64 {
	_, rest, _ := strings.Cut(string(text), label)
	line, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.ParseFloat(line, 64)
	return n
}

func download(ctx context.Context, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}
