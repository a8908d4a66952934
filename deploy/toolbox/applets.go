//go:build linux

package main

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/creack/pty"
	"golang.org/x/term"
)

// appletCommand returns a command that runs one of BusyBox's applets, and does not outlive the toolbox.
func appletCommand(applet string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(binDir, "busybox"), args...)
	cmd.Args[0] = applet
	cmd.Stdin = os.Stdin
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// lineBuffered runs a filter so that a consumer's records pass through it at once. BusyBox has no option
// for that: it holds its output back unless it writes to a terminal. If drains is set, the rest of
// the standard input is the filter's to discard.
func lineBuffered(applet string, args []string, drains bool) error {
	input, err := os.Stdin.Stat()
	readsPipe := err == nil && input.Mode()&os.ModeNamedPipe != 0
	if !readsPipe {
		return busybox(applet, args)
	}

	output, terminal, err := pty.Open()
	if err != nil {
		return busybox(applet, args) // The container has no /dev/pts.
	}
	if _, err := term.MakeRaw(int(terminal.Fd())); err != nil {
		return err
	}

	cmd := appletCommand(applet, args...)
	cmd.Stdout = terminal
	if err := cmd.Start(); err != nil {
		return err
	}
	terminal.Close()

	_, err = io.Copy(os.Stdout, output)
	if err != nil && !errors.Is(err, syscall.EIO) { // EIO is a terminal's end of file.
		return err
	}
	state, err := cmd.Process.Wait()
	if err != nil {
		return err
	}

	if drains && state.Success() {
		drainInput()
	}
	return statusOf(state.Sys().(syscall.WaitStatus))
}

// drainInput gives the program that writes our input a second to finish. Otherwise SIGPIPE would make
// "kafka-topics --list | grep -q NAME" fail in a script with pipefail.
func drainInput() {
	ended := make(chan struct{})
	go func() { // It ends with the process at the latest.
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(ended)
	}()

	select {
	case <-ended:
	case <-time.After(time.Second):
	}
}
