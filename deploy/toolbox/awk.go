//go:build unix

package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"
	"mvdan.cc/sh/v3/interp"

	"github.com/chronik-go/chronik/deploy/toolbox/awk"
)

func runAwk(args []string) error {
	separator := pflag.StringP("field-separator", "F", " ", "what separates the fields")
	variables := pflag.StringArrayP("assign", "v", nil, "set a variable, as name=value")
	args = operands(args, 1)
	program, err := awk.Parse(args[0])
	if err != nil {
		return err
	}
	program.Set("FS", *separator)
	for _, pair := range *variables {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return fmt.Errorf("-v %s is not name=value", pair)
		}
		program.Set(name, value)
	}
	status, err := program.Run(os.Stdout, func(more func(string) bool) error { return scanLines(args[1:], more) })
	if err == nil && status != 0 {
		return interp.ExitStatus(status)
	}
	return err
}
