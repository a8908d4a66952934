//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// The systems that can be measured.
const (
	chronik = "chronik"
	kafka   = "kafka"
)

// nodeIDs are the nodes of the measured cluster. A node's id is the number of its host.
var nodeIDs = []int{1, 2, 3}

// lab is one trial. Its processes, files and goroutines end with the process of the trial.
type lab struct {
	options
	system string
	logDir string
	faulty atomic.Bool // the fault has begun
	// fail ends the trial with the error of something that runs in the background.
	fail context.CancelCauseFunc
}

func runTrial(ctx context.Context, o options, r row) error {
	ctx, cancel := context.WithTimeout(ctx, o.duration+setupLimit)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	l := &lab{options: o, system: o.systems, logDir: o.trialDir, fail: fail}
	if o.logs != "" {
		l.logDir = filepath.Join(o.logs, filepath.Base(o.trialDir))
	}
	for _, dir := range []string{l.trialDir, l.logDir} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if err := makeNetwork(ctx); err != nil {
		return err
	}
	return r.run(ctx, l)
}

// peers returns the nodes that get no fault.
func (l *lab) peers() []int {
	return slices.DeleteFunc(slices.Clone(nodeIDs), func(id int) bool { return id == l.node })
}

// background starts a program, and fails the trial if it ends with an error.
func (l *lab) background(name string, cmd *exec.Cmd) error {
	file, err := os.Create(filepath.Join(l.logDir, name+".log"))
	if err != nil {
		return err
	}
	defer file.Close()
	cmd.Stderr = file
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		if err := cmd.Wait(); err != nil {
			said, _ := os.ReadFile(file.Name()) // the exit's error is the one to report
			l.fail(fmt.Errorf("%s has ended: %w\n%s", name, err, said))
		}
	}()
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// poller has no timeout, because the context of the trial has one.
var poller = poll.Every(100 * time.Millisecond)
