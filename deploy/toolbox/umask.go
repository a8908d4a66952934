//go:build unix

package main

import (
	"fmt"
	"strconv"
	"syscall"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/interp"
)

// maskVariable holds the umask, so that a subshell's mask ends with it. Subshells share one process, whose mask is therefore
// set before each command and redirection.
const maskVariable = "__umask"

var inheritedMask = func() int {
	mask := syscall.Umask(0)
	syscall.Umask(mask)
	return mask
}()

func maskOf(env expand.Environ) int {
	if mask, err := strconv.ParseUint(env.Get(maskVariable).String(), 8, 9); err == nil {
		return int(mask)
	}
	return inheritedMask
}

// umask returns the command that replaces a call of umask, which the interpreter lacks.
func umask(call interp.HandlerContext, args []string) []string {
	if len(args) == 0 {
		return []string{"echo", fmt.Sprintf("%04o", maskOf(call.Env))}
	}
	if _, err := strconv.ParseUint(args[0], 8, 9); err != nil || len(args) > 1 {
		fmt.Fprintln(call.Stderr, "umask: only an octal mask such as 077 is supported")
		return []string{"false"}
	}
	return []string{"eval", maskVariable + "=" + args[0]}
}
