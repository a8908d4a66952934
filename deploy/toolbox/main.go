//go:build unix

// Command toolbox is the shell and the small utilities of the image chronik:VERSION-kafka. The name
// that it is invoked by selects the utility. Under its own name it lists the utilities.
//
// The utilities have the options that start scripts and health checks use, and refuse the others.
// They are Go, so that the image is built from one commit, without a base image.
package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/pflag"
	"mvdan.cc/sh/v3/interp"
)

// commands return an interp.ExitStatus to fail without a message.
var commands = map[string]func(args []string) error{
	"sh": shell, "bash": shell, "echo": builtin("echo"), "test": builtin("test"), "true": builtin("true"),
	"cat": cat, "cut": cut, "grep": grep, "head": head, "sed": sed, "seq": seq, "tail": tail, "wc": wc,
	"chmod": chmod, "env": env, "mkdir": mkdir, "sleep": sleep, "timeout": timeout, "touch": touch,
	"awk": runAwk, "cp": copyPaths, "ls": list, "rm": remove,
	"basename": basename, "date": date, "dirname": dirname, "mv": move, "sort": sortLines, "tee": tee, "tr": translate, "xargs": xargs,
	"hostname": hostname, "nc": netcat,
}

func main() {
	name := filepath.Base(os.Args[0])
	command, ok := commands[name]
	if !ok {
		for _, name := range slices.Sorted(maps.Keys(commands)) {
			fmt.Println(name)
		}
		return
	}
	err := command(os.Args[1:])
	if status, ok := errors.AsType[interp.ExitStatus](err); ok {
		os.Exit(int(status))
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(1)
	}
}

// operands parses the flags that a command has defined, and returns its other arguments. It ends
// the process after an unknown flag, or with fewer arguments than least.
func operands(args []string, least int) []string {
	_ = pflag.CommandLine.Parse(args) // It exits on an error.
	if pflag.NArg() < least {
		fmt.Fprintf(os.Stderr, "%s: an argument is missing\n", os.Args[0])
		os.Exit(2)
	}
	return pflag.Args()
}
