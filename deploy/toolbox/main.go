//go:build linux

// Command toolbox fills the gaps of Debian's static Bash and BusyBox in the image chronik:VERSION-kafka.
// The name that it is invoked by selects the utility.
//
// Only timeout and the port tests of nc are implemented here. The other utilities run Bash or BusyBox from the
// toolbox's own directory. deploy/release lists the links to the toolbox, and tests the three programs together.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// exitStatus is an error that ends the toolbox with that status, and without a message.
type exitStatus int

func (s exitStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// binDir is the directory of Bash, BusyBox and the toolbox.
var binDir = "/usr/bin"

func main() {
	if self, err := os.Executable(); err == nil {
		binDir = filepath.Dir(self)
	}

	name := filepath.Base(os.Args[0])
	err := run(name, os.Args[1:])
	if status, ok := errors.AsType[exitStatus](err); ok {
		os.Exit(int(status))
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(1)
	}
}

func run(name string, args []string) error {
	switch name {
	case "sh", "bash":
		// Under the name sh, Bash would enter POSIX mode, where "source FILE" ignores the working directory.
		return become("bash-static", "bash", args)
	case "nc":
		return netcat(args)
	case "timeout":
		return timeout(args)
	case "cut":
		return lineBuffered(name, args, false)
	case "grep":
		return grep(args)
	case "head":
		return head(args)
	case "sed":
		return sed(args)
	case "env":
		return busybox(name, withCommandPath(args, "u"))
	case "xargs":
		return busybox(name, withCommandPath(args, "ansEIP"))
	default:
		// sleep and tail often keep a container running, and then need the signal handling of become.
		return busybox(name, args)
	}
}

func busybox(applet string, args []string) error { return become("busybox", applet, args) }

// become replaces the toolbox with a program in binDir, which sees itself invoked as name.
//
// As a container's command the toolbox stays, and supervises the program. Otherwise "docker stop" would
// end in SIGKILL: process 1 ignores signals that it does not handle, and Bash passes none on.
func become(program, name string, args []string) error {
	path := filepath.Join(binDir, program)
	argv := append([]string{name}, args...)

	isContainerCommand := os.Getpid() == 1 || os.Getppid() == 1 // The latter holds with "docker run --init".
	if isContainerCommand {
		return supervise(path, argv, nil)
	}
	return syscall.Exec(path, argv, os.Environ())
}
