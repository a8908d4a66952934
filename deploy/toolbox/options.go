//go:build linux

package main

import (
	"os"
	"os/exec"
	"slices"
	"strings"
)

// invocation is an applet's arguments, sorted into options and operands.
type invocation struct {
	options  []string // with their values
	letters  string   // of all options; a long one counts as "-"
	operands []string // these may include the value of a long option
}

// parse sorts the arguments of an applet that runs no command. withValue has the letters that take a value.
func parse(args []string, withValue string) invocation {
	var call invocation
	optionsEnded := false
	isValue := false // of the previous option
	for _, arg := range args {
		switch {
		case isValue:
			isValue = false
			call.options = append(call.options, arg)
		case optionsEnded, arg == "-", !strings.HasPrefix(arg, "-"):
			call.operands = append(call.operands, arg)
		case arg == "--":
			optionsEnded = true
		default:
			isValue = awaitsValue(arg, withValue)
			call.options = append(call.options, arg)

			letters := arg[1:]
			if last := strings.IndexAny(letters, withValue+"-"); last >= 0 {
				letters = letters[:last+1]
			}
			call.letters += letters
		}
	}
	return call
}

// awaitsValue reports whether the argument after a group of options, such as -qe, is the last one's value.
func awaitsValue(group, withValue string) bool {
	return !strings.HasPrefix(group, "--") && strings.IndexAny(group, withValue) == len(group)-1
}

func (c invocation) hasAny(letters string) bool { return strings.ContainsAny(c.letters, letters) }

// takeScript moves the first operand of grep or sed to the option -e, unless options give the pattern or script.
// The remaining operands are files.
func (c *invocation) takeScript() {
	if !c.hasAny("ef") && len(c.operands) > 0 {
		c.options = append(c.options, "-e", c.operands[0])
		c.operands = c.operands[1:]
	}
}

// namesNoFile reports whether the applet surely has no file to read. A long option leaves that open.
func (c invocation) namesNoFile() bool { return len(c.operands) == 0 && !c.hasAny("-") }

// withCommandPath gives the command of env or xargs its full path, because BusyBox would prefer its own sh, nc or
// timeout to the image's. withValue has the letters that take a value.
func withCommandPath(args []string, withValue string) []string {
	isValue := false // of the previous option
	for i, arg := range args {
		switch {
		case isValue:
			isValue = false
		case strings.HasPrefix(arg, "-"):
			isValue = awaitsValue(arg, withValue)
		case strings.HasPrefix(arg, "PATH="):
			os.Setenv("PATH", strings.TrimPrefix(arg, "PATH=")) // env looks for its command there.
		case !strings.Contains(arg, "="):
			path, err := exec.LookPath(arg)
			if err != nil {
				return args // BusyBox may have it, and otherwise reports it.
			}
			return slices.Concat(args[:i], []string{path}, args[i+1:])
		}
	}
	return args
}
