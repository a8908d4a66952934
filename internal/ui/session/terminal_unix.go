//go:build unix

package session

import (
	"os"

	"golang.org/x/sys/unix"
)

// LeadsTerminal reports whether f is the terminal that controls this process, and this process
// leads its process group.
func LeadsTerminal(f *os.File) bool {
	_, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
	return err == nil && unix.Getpgrp() == os.Getpid()
}
