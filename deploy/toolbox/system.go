//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"
	"mvdan.cc/sh/v3/interp"
)

// parseTime reads seconds, or a number with its unit.
func parseTime(text string) (time.Duration, error) {
	if text == "infinity" {
		return math.MaxInt64, nil
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		text += "s"
	}
	return time.ParseDuration(text)
}

func sleep(args []string) error {
	length, err := parseTime(operands(args, 1)[0])
	time.Sleep(length)
	return err
}

func timeout(args []string) error {
	pflag.SetInterspersed(false)
	args = operands(args, 2)
	limit, err := parseTime(args[0])
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[1], args[2:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTime
	err = cmd.Run()
	if ctx.Err() != nil {
		return interp.ExitStatus(124)
	}
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return interp.ExitStatus(failed.ExitCode())
	}
	return err
}

func env(args []string) error {
	pflag.SetInterspersed(false)
	unset := pflag.StringArrayP("unset", "u", nil, "remove a variable")
	args = operands(args, 0)
	for _, name := range *unset {
		os.Unsetenv(name)
	}
	for ; len(args) > 0 && strings.Contains(args[0], "="); args = args[1:] {
		name, value, _ := strings.Cut(args[0], "=")
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	if len(args) == 0 {
		fmt.Print(joinLines(os.Environ()))
		return nil
	}
	path, err := exec.LookPath(args[0])
	if err != nil {
		return err
	}
	return syscall.Exec(path, args, os.Environ())
}

func each(paths []string, do func(string) error) (err error) {
	for _, path := range paths {
		err = errors.Join(err, do(path))
	}
	return err
}

func mkdir(args []string) error {
	parents := pflag.BoolP("parents", "p", false, "also make the directories above")
	return each(operands(args, 1), func(path string) error {
		if *parents {
			return os.MkdirAll(path, 0o777)
		}
		return os.Mkdir(path, 0o777)
	})
}

func touch(args []string) error {
	return each(operands(args, 1), func(path string) error {
		file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o666)
		if err != nil {
			return err
		}
		return errors.Join(file.Close(), os.Chtimes(path, time.Now(), time.Now()))
	})
}

func chmod(args []string) error {
	args = operands(args, 2)
	return each(args[1:], func(path string) error {
		if mode, err := strconv.ParseUint(args[0], 8, 9); err == nil {
			return os.Chmod(path, os.FileMode(mode))
		}
		if args[0] != "+x" && args[0] != "a+x" {
			return errors.New("only +x and octal modes are supported")
		}
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		return os.Chmod(path, info.Mode()|0o111)
	})
}
