//go:build unix

package main

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"
)

func basename(args []string) error {
	pflag.SetInterspersed(false)
	if args = operands(args, 1); len(args) > 2 {
		return errors.New("only PATH [SUFFIX] is supported")
	}
	name := args[0]
	if name != "" {
		name = filepath.Base(name)
	}
	if len(args) == 2 && name != args[1] {
		name = strings.TrimSuffix(name, args[1])
	}
	_, err := fmt.Println(name)
	return err
}

func dirname(args []string) error {
	return each(operands(args, 1), func(path string) error {
		dir, _ := filepath.Split(strings.TrimRight(path, "/"))
		top := "."
		if filepath.IsAbs(path) {
			top = "/"
		}
		_, err := fmt.Println(cmp.Or(strings.TrimRight(dir, "/"), top))
		return err
	})
}
