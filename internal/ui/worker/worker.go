package worker

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

const (
	// These say how often a worker asks whether its queue is empty, and whether it drops jobs or is stalled.
	emptyInterval  = 500 * time.Millisecond
	statusInterval = time.Minute
	// statusTimeout bounds the latter request, which must not hold up the worker's exit for long.
	statusTimeout = 2 * time.Second
)

var errCountedJobFailed = errors.New("not all of the --count jobs have succeeded")

// worker runs the command of --exec for the jobs of a share group.
type worker struct {
	Config

	policy      cachedPolicy
	stopPolling context.CancelFunc // makes all members take no further jobs
	claimed     atomic.Int64       // the jobs that members have taken or are polling for
	running     atomic.Int64
	kept        keptJobs
	anyFailed   atomic.Bool
	statuses    []string // the result of the last reportStatus
}

// groupMember is a member of the share group that runs one job at a time. Each has its own client, because a client
// accepts all its unacknowledged jobs when it polls again.
type groupMember struct {
	*worker
	acks     Acks
	client   *kgo.Client
	clientID string                 // unique to this member
	id       atomic.Pointer[string] // caches the result of memberID
	failures int                    // failed first attempts since the last success
}

// Run works until ctx ends, a member fails, or Count or UntilEmpty is reached. Running jobs are finished first, unless
// a signal follows the end of ctx. The end of ctx is no error, and a failed job only with Count.
func Run(ctx context.Context, cfg Config) error {
	polling, stop := context.WithCancel(ctx)
	defer stop()
	w := &worker{Config: cfg, stopPolling: stop}

	var members, watchers sync.WaitGroup
	errs := make([]error, w.Concurrency)
	for i := range errs {
		members.Go(func() {
			errs[i] = w.runMember(ctx, polling)
			if errs[i] != nil {
				stop()
			}
		})
	}

	watchers.Go(func() {
		w.reportStatus(polling)
		for clock.Sleep(polling, clock.System{}, statusInterval) == nil {
			w.reportStatus(polling)
		}
	})
	var unfinished error
	if w.UntilEmpty {
		watchers.Go(func() {
			unfinished = w.awaitEmpty(polling)
			stop()
		})
	}

	members.Wait()
	stop()
	watchers.Wait()

	if w.anyFailed.Load() {
		w.reportStatus(context.WithoutCancel(ctx))
		if w.Count > 0 && unfinished == nil {
			unfinished = errCountedJobFailed
		}
	}
	return cmp.Or(cmp.Or(errs...), unfinished)
}

// claim reserves one of the jobs that --count allows. A member claims a job before it polls, because a job that is
// acquired and not run loses an attempt.
func (w *worker) claim() bool { return w.Count <= 0 || w.claimed.Add(1) <= int64(w.Count) }

// runMember joins the group, and runs jobs until polling ends. ctx ends at the first Ctrl-C.
func (w *worker) runMember(ctx, polling context.Context) (err error) {
	if !w.claim() {
		return nil
	}
	m := &groupMember{worker: w, clientID: adminapi.WorkerClient + "-" + rand.Text()[:10]}
	m.client, err = kgo.NewClient(slices.Concat(w.Cluster.Client.Opts(), MemberOptions(w.Group, w.Topics, 1, &m.acks), []kgo.Opt{kgo.ClientID(m.clientID)})...)
	if err != nil {
		return err
	}
	defer m.client.Close()
	for more := true; more && polling.Err() == nil; {
		fetches := m.client.PollRecords(polling, 1)
		for rec := range fetches.RecordsAll() {
			if time.Now().After(rec.AcquisitionDeadline()) { // Another worker may have it by now.
				m.discard(polling, rec)
				continue
			}

			ackErr, err := m.process(ctx, rec)
			if errors.Is(err, errPostponed) {
				m.discard(polling, rec)
				continue
			}

			more = w.claim()
			if err != nil || (ackErr != nil && (w.Consumer.CountReached() || ctx.Err() != nil)) {
				return errors.Join(err, ackErr)
			}
			if ackErr != nil {
				fmt.Fprintln(w.Stderr, "note:", ackErr)
			}
		}
		if err := w.Consumer.CheckFetches(polling, fetches); err != nil {
			return err
		}
	}
	if polling.Err() != nil {
		letFetchesExpire() // Closing the client releases a job that its last fetch has acquired.
	}
	return nil
}

// discard makes the client forget a job whose lock has ended. Its next poll would otherwise try to accept the job.
func (m *groupMember) discard(ctx context.Context, rec *kgo.Record) {
	rec.Ack(kgo.AckRelease)
	_ = m.acks.Flush(ctx, m.client) // The leader refuses a release without a lock.
}

// letFetchesExpire is called before a stopping worker releases a job. The fetches of its idle members outlive their
// polls, so one after the other would acquire the job and release it, until it has no attempts left.
func letFetchesExpire() { time.Sleep(5 * shareFetchWait) }

// awaitEmpty returns when the queue is empty or ctx ends. An empty poll would prove nothing, because jobs may be waiting
// for a retry, for a leader, or for another worker that is about to fail. It returns an error if only jobs are left
// that keep failing.
func (w *worker) awaitEmpty(ctx context.Context) error {
	for clock.Sleep(ctx, clock.System{}, emptyInterval) == nil {
		if w.running.Load() > 0 && !w.anyFailed.Load() { // Jobs that keep failing may leave the worker no rest.
			continue
		}
		limited, cancel := context.WithTimeout(ctx, w.Timeout)
		partitions, topicErr := w.Consumer.CountPartitions(limited) // The group learns of added partitions only with a delay.
		queue, err := w.Cluster.Queue(limited, w.Group)
		cancel()
		err = cmp.Or(topicErr, err)
		if err == nil && queue.Empty(partitions) {
			return nil
		}
		if rest, kept := w.kept.without(queue); err == nil && rest.Empty(partitions) {
			return fmt.Errorf("%d jobs have failed every attempt, and stay in the queue\n"+
				"Fix the cause and run the worker again, or give the group a dead-letter topic", kept)
		}
		if err != nil && ctx.Err() == nil {
			w.Consumer.Note("it is not known yet whether the queue is empty: " + err.Error())
		}
	}
	return nil
}

// reportStatus prints what is new about the group's dropped jobs, stalls and blocked dead letters, whichever worker has caused them.
func (w *worker) reportStatus(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	queue, err := w.Cluster.Queue(ctx, w.Group)
	if err != nil {
		return // The members report a cluster that fails.
	}
	blocked, _ := w.Cluster.BlockedDeadLetters(ctx, w.Group, w.Topics) // Kafka does not report them.
	statuses := append(queue.Statuses(w.Group), blocked...)
	for _, status := range statuses {
		if !slices.Contains(w.statuses, status) {
			fmt.Fprintln(w.Stderr, "note:", status)
		}
	}
	w.statuses = statuses
}
