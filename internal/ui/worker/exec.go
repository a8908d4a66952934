package worker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// StopTime is how long a command has to end after SIGTERM.
const StopTime = 5 * time.Second

// process runs a job and acknowledges it. ackErr means that the job may be delivered again, and err stops the worker,
// unless it is errPostponed. ctx ends at the first Ctrl-C.
func (m *groupMember) process(ctx context.Context, rec *kgo.Record) (ackErr, err error) {
	m.Consumer.JobArrived()
	m.running.Add(1)
	defer m.running.Add(-1)
	job := &heldJob{Record: rec, member: m}
	locked, unlock := context.WithCancelCause(context.WithoutCancel(ctx))
	var renewer sync.WaitGroup
	renewer.Go(func() { unlock(job.keepLock(locked)) })

	if m.postponed(locked, job) {
		unlock(nil)
		renewer.Wait()
		return nil, errPostponed
	}

	result, err := m.runCommand(ctx, locked, job)
	if err != nil {
		m.stopPolling()
		result.err = err
		result.fatal = true
	}
	status := kgo.AckRelease
	var failure jobFailure
	if result.err == nil {
		status = kgo.AckAccept
		m.failures = 0
	} else {
		failure = m.backOff(ctx, locked, job, result)
		if failure.rejected {
			status = kgo.AckReject
		}
	}
	if status == kgo.AckRelease && (err != nil || ctx.Err() != nil) {
		letFetchesExpire()
	}
	lockLost := locked.Err() != nil
	unlock(nil)
	renewer.Wait()

	ackErr = job.finish(ctx, status)
	if m.UntilEmpty {
		m.kept.set(rec, failure.kept())
	}

	switch {
	case ackErr == nil && failure.kept() && failure.policy.Keeps:
		fmt.Fprintf(m.Stderr, "%v is tried until it succeeds, because the group has no dead-letter topic\n", job)
	case ackErr == nil && failure.final():
		fmt.Fprintf(m.Stderr, "%v %s\n", job, failure.consequence())
	case ackErr != nil && lockLost && status == kgo.AckRelease:
		ackErr = fmt.Errorf("%v has lost its lock, and is left to the group", job)
	case ackErr != nil:
		ackErr = fmt.Errorf("%v may be delivered again, because its acknowledgement failed: %w", job, ackErr)
	}
	return ackErr, err
}

// backOff reports a failed attempt, and waits until the job may be released. It returns early when either context ends.
func (m *groupMember) backOff(ctx, locked context.Context, job *heldJob, result commandResult) jobFailure {
	fmt.Fprintf(m.Stderr, "%v, attempt %d: %v\n", job, job.DeliveryCount(), result.err)
	m.anyFailed.Store(true)
	failure := jobFailure{attempt: int(job.DeliveryCount()), rejected: slices.Contains(m.RejectCodes, result.code),
		policy: m.policy.get(ctx, m.Cluster, m.Group)}
	if failure.rejected || locked.Err() != nil {
		return failure
	}

	if failure.attempt == 1 {
		m.failures++
	}
	failure.inARow = m.failures

	var pause time.Duration
	switch {
	case m.BackoffSet:
		pause = failure.backoff(m.Backoff)
	case result.fatal: // The pause slows down a supervisor that restarts the worker.
		pause = failure.retryWait()
	default:
		pause = max(m.delayRetry(locked, job, failure), failure.outagePause())
	}

	if pause > 0 && ctx.Err() == nil {
		fmt.Fprintf(m.Stderr, "%v is released after a backoff of %v\n", job, pause)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		case <-locked.Done():
		}
	}
	return failure
}

// delayRetry asks the partition's leader to delay the job's next attempt, so that the member is free for other jobs.
// Kafka can't do that. The result is then how long the member must hold the job itself.
func (m *groupMember) delayRetry(ctx context.Context, job *heldJob, failure jobFailure) time.Duration {
	if failure.final() {
		return 0
	}

	err := job.askLeader(ctx, share.BackOff)
	if err != nil && failure.needsWait() {
		return failure.retryWait()
	}
	return 0
}

// dueCheckInterval is the pause between the requests of postponed.
const dueCheckInterval = 500 * time.Millisecond

// errPostponed means that a job was not run, because its leader has taken it back.
var errPostponed = errors.New("the job is not due yet")

// postponed reports whether the leader has taken a retry back because it may be early. Otherwise a node's restart during
// a short outage would use up the job's attempts. Without an answer, it asks again until the retry is due in any case.
// ctx ends with the job's lock.
func (m *groupMember) postponed(ctx context.Context, job *heldJob) bool {
	if m.BackoffSet || job.DeliveryCount() == 1 {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, share.RetrySpan)
	defer cancel()

	for {
		err := job.askLeader(ctx, share.CheckDue)
		if answersDueCheck(err) {
			return errors.Is(err, kerr.ThrottlingQuotaExceeded)
		}

		policy := m.policy.get(ctx, m.Cluster, m.Group)
		if int(job.DeliveryCount()) < policy.Attempts {
			return false
		}

		if clock.Sleep(ctx, clock.System{}, dueCheckInterval) != nil {
			return false
		}
	}
}

// answersDueCheck reports whether the result of a share.CheckDue is final. That includes the refusals of Kafka.
func answersDueCheck(err error) bool {
	refusal, _ := errors.AsType[*kerr.Error](err)
	if refusal == nil {
		return err == nil
	}
	return !refusal.Retriable || needsSession(err) || errors.Is(err, kerr.ThrottlingQuotaExceeded)
}

// askLeader sends one of Chronik's own acknowledgement types for the job.
func (j *heldJob) askLeader(ctx context.Context, kind int8) error {
	// A lost lock does not cancel the request, because that would close a connection that all members use.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statusTimeout)
	defer cancel()

	return j.answerWithoutSession(ctx, kgo.AckStatus(kind))
}

// commandResult is the outcome of a job's command. The zero value means success.
type commandResult struct {
	err   error
	code  int  // the exit code, or -1 if the command was stopped
	fatal bool // the command can't be run, so the worker stops
}

// runCommand runs the command on a job. It stops the command when locked ends, at --job-timeout, or at the second
// Ctrl-C. An error means that the command can't be run at all, so it would exhaust the attempts of every job.
func (w *worker) runCommand(ctx, locked context.Context, job *heldJob) (commandResult, error) {
	input, err := w.Consumer.Format(ctx, job.Record)
	if err != nil {
		return commandResult{}, err
	}
	var watcher sync.WaitGroup
	defer watcher.Wait()
	running, stop := context.WithCancelCause(locked)
	defer stop(nil)
	var stopped time.Time
	watcher.Go(func() {
		stop(w.awaitSecondSignal(ctx, running))
		stopped = time.Now()
	})
	if w.JobTimeout > 0 {
		timer := time.AfterFunc(w.JobTimeout, func() { stop(fmt.Errorf("it has exceeded the --job-timeout of %v", w.JobTimeout)) })
		defer timer.Stop()
	}
	cmd := shellCommand(running, w.Command)
	cmd.Stdin = input
	cmd.Stdout = w.Stdout
	cmd.Stderr = printable.Raw(w.Stderr)
	cmd.WaitDelay = StopTime
	cmd.Env = append(os.Environ(), "JOB_TOPIC="+job.Topic, fmt.Sprint("JOB_PARTITION=", job.Partition),
		fmt.Sprint("JOB_OFFSET=", job.Offset), fmt.Sprint("JOB_ATTEMPT=", job.DeliveryCount()))

	err = runWatched(cmd)
	switch {
	case err == nil, errors.Is(err, exec.ErrWaitDelay): // It has succeeded, and may have left a process behind.
		return commandResult{}, nil
	case running.Err() != nil:
		watcher.Wait()
		killChildren(cmd, stopped.Add(StopTime))
		return commandResult{err: fmt.Errorf("the command was stopped: %w", context.Cause(running)), code: -1}, nil
	case cmd.Process == nil || CannotRun(cmd.ProcessState.ExitCode()):
		return commandResult{}, fmt.Errorf("--exec can't run its command, so no further job is taken: %w", err)
	}
	return commandResult{err: err, code: cmd.ProcessState.ExitCode()}, nil
}

// CannotRun reports whether an exit code is one with which shells say that they can't run a command.
func CannotRun(code int) bool { return code == 126 || code == 127 }

// awaitSecondSignal lets a job's command keep running after the first signal, which cancels ctx. It
// returns at the second signal, or when the running context ends.
func (w *worker) awaitSecondSignal(ctx, running context.Context) error {
	select {
	case <-running.Done():
		return nil
	case <-ctx.Done():
	}
	second, stop := signal.NotifyContext(running, os.Interrupt, syscall.SIGTERM)
	defer stop()
	w.Consumer.Note("waiting for the running job: another Ctrl-C stops it")
	<-second.Done()
	return errors.New("the worker was interrupted")
}
