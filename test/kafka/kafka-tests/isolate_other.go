//go:build !linux

package main

import (
	"context"
	"errors"
)

var errNotLinux = errors.New("the tests run only in a network namespace of their own, which needs Linux")

func isolate(context.Context, string, []string) error { return errNotLinux }

func runIsolated(string, []string) error { return errNotLinux }
