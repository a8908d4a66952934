// Package diagnostics produces a node's files for chronik debug bundle.
//
// The files hold no records and no secrets. Nothing here reads the data directory, a credentials file or the environment.
// Profiles have only call stacks and counts, and all text passes through Redact.
package diagnostics

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"runtime/pprof"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/version"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// maxFileBytes keeps a file within one message between nodes.
const maxFileBytes = 32 << 20

// Collector produces the files of one node. It is safe for concurrent use.
type Collector struct {
	// Settings returns the node's settings, without the values of secret configs.
	Settings func() []string
	Metrics  prometheus.Gatherer
	Log      *RecentLog

	// busy has a channel for each file that is being produced, which is closed afterwards. Requests for the same file take
	// turns, which bounds their memory. Metrics that hang on a deadlock still leave the goroutines available.
	busy sync.Map
}

// File returns the content of the file that q names.
func (c *Collector) File(ctx context.Context, q adminapi.DiagnosticsQuery) ([]byte, error) {
	done := make(chan struct{})
	defer close(done)
	for {
		other, taken := c.busy.LoadOrStore(q.File, done)
		if !taken {
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	defer c.busy.Delete(q.File)

	var out bytes.Buffer
	switch err := c.write(ctx, &out, q); {
	case err != nil:
		return nil, err
	case out.Len() > maxFileBytes:
		return nil, fmt.Errorf("the file has %d bytes, and the limit is %d", out.Len(), maxFileBytes)
	case path.Ext(q.File) == ".pprof":
		return out.Bytes(), nil
	}
	return Redact(out.Bytes()), nil
}

func (c *Collector) write(ctx context.Context, out *bytes.Buffer, q adminapi.DiagnosticsQuery) error {
	switch q.File {
	case adminapi.VersionFile:
		return json.NewEncoder(out).Encode(version.This())
	case adminapi.SettingsFile:
		out.WriteString(strings.Join(c.Settings(), "\n") + "\n")
	case adminapi.LogFile:
		out.WriteString(c.Log.String())
	case adminapi.GoroutinesFile:
		// Level 2 would print the arguments of calls, which can be parts of records or keys.
		return pprof.Lookup("goroutine").WriteTo(out, 1)
	case adminapi.HeapFile:
		return pprof.WriteHeapProfile(out)
	case adminapi.CPUFile:
		return profileCPU(ctx, out, time.Duration(q.ProfileMs)*time.Millisecond)
	case adminapi.MetricsFile:
		return c.writeMetrics(out)
	default:
		return fmt.Errorf("this release has no file %.100q", q.File)
	}
	return nil
}

func profileCPU(ctx context.Context, out io.Writer, duration time.Duration) error {
	if err := pprof.StartCPUProfile(out); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	return clock.Sleep(ctx, clock.System{}, min(duration, adminapi.MaxCPUProfile))
}

func (c *Collector) writeMetrics(out io.Writer) error {
	families, err := c.Metrics.Gather()
	if err != nil {
		fmt.Fprintf(out, "# Some metrics are missing: %q\n", err)
	}
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(out, family); err != nil {
			return err
		}
	}
	return nil
}
