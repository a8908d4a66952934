package worker

import (
	"context"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// Config is what Run needs.
type Config struct {
	Options

	Command string // a line for the shell
	Group   string
	Topics  []string
	Count   int           // If it is positive, the worker stops after this many jobs.
	Timeout time.Duration // bounds an acknowledgement, and a check whether the queue is empty

	// Cluster stays the caller's. Each member opens a client of its own with the same options.
	Cluster  *client.Cluster
	Consumer Consumer

	// Stdout and Stderr are shared by all commands, so they must be safe for concurrent use.
	Stdout, Stderr io.Writer
}

// Options are the values of the flags that need --exec.
type Options struct {
	Concurrency int           // at least 1
	JobTimeout  time.Duration // 0 means no limit.
	Backoff     time.Duration // a member's first pause after a failure
	BackoffSet  bool          // --backoff was given, perhaps as 0s
	RejectCodes []int         // the exit codes that reject a job without retries
	UntilEmpty  bool          // The worker stops once the group has finished all jobs that are due.
}

// Consumer is the behaviour that a worker shares with the other modes of chronik consume. Members call it concurrently.
type Consumer interface {
	// JobArrived reports that the worker is no longer waiting for its first job.
	JobArrived()
	// Format returns a job as the command reads it.
	Format(ctx context.Context, job *kgo.Record) (io.Reader, error)
	// CountReached reports whether Config.Count jobs have been formatted.
	CountReached() bool
	// CheckFetches returns the first error of a poll that the client can't recover from.
	CheckFetches(ctx context.Context, fetches kgo.Fetches) error
	// CountPartitions returns the number of partitions of each topic.
	CountPartitions(ctx context.Context) (map[string]int, error)
	// Note prints a remark, unless it has been printed before.
	Note(text string)
}
