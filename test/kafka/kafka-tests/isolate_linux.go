package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// isolate runs a program in network, mount and process namespaces of its own, with a tmpfs on tmp. It can reach only its
// own loopback interface. Its children and its files disappear with it, however it ends.
func isolate(ctx context.Context, tmp string, program []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, self, append([]string{isolatedCommand, tmp}, program...)...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
	}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}

	// Pdeathsig refers to the thread that has started the process.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	if err := cmd.Start(); err != nil {
		return notIsolated(err)
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("running %s: %w", program[0], err)
	}
	return nil
}

// runIsolated is the first process in the namespaces. It sets them up, and runs the program.
func runIsolated(tmp string, program []string) error {
	if os.Getpid() != 1 {
		return fmt.Errorf("%s is only for this program's own use", isolatedCommand)
	}

	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return notIsolated(fmt.Errorf("making mounts private: %w", err))
	}
	const procFlags = syscall.MS_NOSUID | syscall.MS_NODEV | syscall.MS_NOEXEC
	if err := syscall.Mount("proc", "/proc", "proc", procFlags, ""); err != nil {
		return notIsolated(fmt.Errorf("mounting /proc: %w", err))
	}
	if err := syscall.Mount("tmpfs", tmp, "tmpfs", 0, ""); err != nil {
		return notIsolated(fmt.Errorf("mounting a tmpfs: %w", err))
	}
	if err := enableLoopback(); err != nil {
		return notIsolated(fmt.Errorf("enabling the loopback interface: %w", err))
	}

	cmd := exec.Command(program[0], program[1:]...)
	cmd.Dir = tmp
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

func enableLoopback() error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)

	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request)
}

func notIsolated(cause error) error {
	return fmt.Errorf("%w: the tests run only in a network namespace of their own, which needs root (in a container, "+
		"CAP_SYS_ADMIN) or permission to use user namespaces", cause)
}
