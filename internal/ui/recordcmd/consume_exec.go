package recordcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/worker"
)

// maxConcurrency is the default of group.share.max.size.
const maxConcurrency = 200

// workerFlags are the flags that need --exec.
type workerFlags worker.Options

func (w *workerFlags) register(f *pflag.FlagSet) {
	f.IntVar(&w.Concurrency, "concurrency", 1, "with --exec, how many jobs to run at once; each takes one member of the group")
	config.DurationVar(f, &w.JobTimeout, "job-timeout", 0, "with --exec, stop a command after this time, which counts as a failed attempt")
	config.DurationVar(f, &w.Backoff, "backoff", 0,
		"with --exec, pause the worker after a failure, doubling up to 30s; by default only the failed job waits, and 0s turns that off too")
	f.IntSliceVar(&w.RejectCodes, "reject-code", nil, "with --exec, an exit code that rejects the job without retries; may be repeated")
	f.BoolVar(&w.UntilEmpty, "until-empty", false, "with --exec, exit once the group has finished all jobs that are due")
}

func (w *workerFlags) check(f *pflag.FlagSet) error {
	w.BackoffSet = f.Changed("backoff")

	for _, name := range []string{"concurrency", "job-timeout", "backoff", "reject-code", "until-empty"} {
		if f.Changed(name) && !f.Changed("exec") {
			return fmt.Errorf("--%s needs --share and --exec", name)
		}
	}
	switch {
	case w.Concurrency < 1 || w.Concurrency > maxConcurrency:
		return fmt.Errorf("--concurrency is between 1 and %d, not %d", maxConcurrency, w.Concurrency)
	case w.JobTimeout < 0 || w.Backoff < 0:
		return errors.New("--job-timeout and --backoff can't be negative")
	case slices.ContainsFunc(w.RejectCodes, func(code int) bool { return code < 1 || code > 255 || worker.CannotRun(code) }):
		return errors.New("--reject-code is between 1 and 255, except for 126 and 127, with which a shell reports that it can't run a command")
	}
	return nil
}

// runWorker runs the command of --exec for the jobs of the share group.
func (r *reader) runWorker(ctx context.Context) error {
	err := worker.Run(ctx, worker.Config{
		Options:  worker.Options(r.c.share.worker),
		Command:  r.c.share.command,
		Group:    r.c.share.group,
		Topics:   r.c.topics,
		Count:    r.c.count,
		Timeout:  r.c.ResponseTimeout,
		Cluster:  r.s.Cluster,
		Consumer: &jobConsumer{reader: r},
		Stdout:   r.s.Out,
		Stderr:   r.s.Errs,
	})
	if err != nil || ctx.Err() == nil || r.finished() {
		return err
	}
	return r.interrupted()
}

// jobConsumer implements worker.Consumer.
type jobConsumer struct {
	mu     sync.Mutex // guards the reader's output and its count of printed records
	reader *reader
}

func (c *jobConsumer) Format(ctx context.Context, rec *kgo.Record) (io.Reader, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	var input bytes.Buffer
	c.reader.out.Reset(&input)
	err := c.reader.print(ctx, rec)
	return &input, errors.Join(err, c.reader.out.Flush())
}

func (c *jobConsumer) CountReached() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reader.finished()
}

func (c *jobConsumer) JobArrived() { c.reader.s.Waits.Fetched.Store(true) }

func (c *jobConsumer) Note(text string) { c.reader.s.Note(text) }

func (c *jobConsumer) CheckFetches(ctx context.Context, fetches kgo.Fetches) error {
	return c.reader.checkFetches(ctx, fetches)
}

func (c *jobConsumer) CountPartitions(ctx context.Context) (map[string]int, error) {
	return c.reader.countPartitions(ctx)
}
