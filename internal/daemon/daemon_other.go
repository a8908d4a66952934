//go:build !unix

package daemon

import (
	"fmt"
	"io"
	"runtime"
)

// Refuse explains why a command does not run on this system, and returns exit code 1.
func Refuse(w io.Writer, command string) int {
	fmt.Fprintf(w, "%s: does not run on %s, because nodes need Linux or macOS: use one of them, a container or a virtual machine. "+
		"The commands that talk to a cluster work here (chronik --help)\n", command, runtime.GOOS)
	return 1
}
