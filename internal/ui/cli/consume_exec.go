package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// stopTime is how long a command has to end after SIGTERM.
const stopTime = 5 * time.Second

// runJob runs the --exec command on a job, and returns the job's acknowledgement type. An error stops the worker.
func (r *reader) runJob(ctx context.Context, job *heldJob) (kgo.AckStatus, error) {
	var input bytes.Buffer
	r.out.Reset(&input)
	if err := errors.Join(r.print(ctx, job.Record), r.out.Flush()); err != nil {
		return kgo.AckRelease, err
	}
	running, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	cmd := shellCommand(running, r.c.share.command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = &input, r.s.out, r.s.errs
	cmd.WaitDelay = stopTime
	cmd.Env = append(os.Environ(), "JOB_TOPIC="+job.Topic, fmt.Sprint("JOB_PARTITION=", job.Partition),
		fmt.Sprint("JOB_OFFSET=", job.Offset), fmt.Sprint("JOB_ATTEMPT=", job.DeliveryCount()))

	var watchers sync.WaitGroup
	watchers.Go(func() { stop(job.keepLock(running)) })
	watchers.Go(func() { stop(r.awaitSecondSignal(ctx, running)) })
	err := runWatched(cmd)
	if running.Err() != nil {
		killChildren(cmd)
		err = fmt.Errorf("the command was stopped: %w", context.Cause(running))
	}
	stop(nil)
	watchers.Wait()

	status, fatal := ackForExit(err, cmd.ProcessState.ExitCode(), cmd.Process != nil)
	if fatal {
		return status, fmt.Errorf("--exec can't run its command, so no further job is taken: %w", err)
	}
	if status == kgo.AckRelease {
		fmt.Fprintf(r.s.errs, "%s-%d@%d, attempt %d: %v\n", job.Topic, job.Partition, job.Offset, job.DeliveryCount(), err)
	}
	return status, nil
}

// ackForExit maps the outcome of a job's command to an acknowledgement type. fatal means that the command
// can't be run at all, so it would exhaust the delivery attempts of every job. Shells report that with
// exit codes 126 and 127.
func ackForExit(err error, code int, started bool) (status kgo.AckStatus, fatal bool) {
	if err == nil || errors.Is(err, exec.ErrWaitDelay) { // It has succeeded, and left a process behind.
		return kgo.AckAccept, false
	}
	return kgo.AckRelease, !started || code == 126 || code == 127
}

// awaitSecondSignal lets a job's command keep running after the first signal, which cancels the worker context. It
// returns at the second signal, or when the running context ends.
func (r *reader) awaitSecondSignal(worker, running context.Context) error {
	select {
	case <-running.Done():
		return nil
	case <-worker.Done():
	}
	second, stop := signal.NotifyContext(running, os.Interrupt, syscall.SIGTERM)
	defer stop()
	r.s.note("waiting for the running job: another Ctrl-C stops it")
	<-second.Done()
	return errors.New("the worker was interrupted")
}
