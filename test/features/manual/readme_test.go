package manual

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// Each complete Go program of the pages runs as it is printed, and prints what the text after it
// says. Each test passes.
func TestPrograms(t *testing.T) {
	long.Test(t)
	t.Parallel()
	prints := regexp.MustCompile("prints `([^`]*)`")
	programs, tests := 0, 0
	for _, page := range []string{"README.md", "docs/embedding.md"} {
		for _, b := range blocks(t, page) {
			if b.language != "go" || !strings.HasPrefix(b.code, "package ") {
				continue
			}
			verb, name, want := "test", "printed_test.go", "ok"
			if strings.HasPrefix(b.code, "package main\n") {
				verb, name = "run", "main.go"
				m := prints.FindStringSubmatch(b.after)
				if m == nil {
					t.Errorf("%s does not say what its program prints", page)
					continue
				}
				want = m[1]
				programs++
			} else {
				tests++
			}
			file := filepath.Join(t.TempDir(), name)
			if err := os.WriteFile(file, []byte(b.code), 0o644); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), bound)
			defer cancel()
			cmd := exec.CommandContext(ctx, "go", verb, file)
			cmd.Dir = root // for its go.mod
			var errs bytes.Buffer
			cmd.Stderr = &errs
			out, err := cmd.Output()
			if got := strings.TrimSpace(string(out)); err != nil || got != want && (verb == "run" || !strings.HasPrefix(got, want)) {
				t.Errorf("%s: %v: the program printed %q, want %q\n%s", page, err, got, want, &errs)
			}
		}
	}
	if programs == 0 || tests == 0 {
		t.Errorf("found %d programs and %d tests", programs, tests)
	}
}

// The commands of README.md work one after the other. A comment that is a number is what the
// command prints.
func TestCommands(t *testing.T) {
	t.Parallel()
	s := open(t)
	var running *server
	var runs string
	typed := 0
	for _, b := range blocks(t, "README.md") {
		if b.language != "sh" {
			continue
		}
		for line := range strings.Lines(b.code) {
			line, comment, _ := strings.Cut(strings.TrimSpace(line), " # ")
			line = strings.TrimSpace(line)
			typed++
			if strings.Contains(line, "chronik-server") || strings.Contains(line, "cluster up") {
				if running != nil {
					running.interrupt(t, runs)
				}
				running, runs = s.serve(t, line), line
				continue
			}
			if _, err := exec.LookPath("kcat"); strings.Contains(line, "kcat") && errors.Is(err, exec.ErrNotFound) {
				t.Logf("not typed, because kcat is not installed: %s", line)
				continue
			}
			ctx, cancel := context.WithTimeout(t.Context(), bound)
			defer cancel()
			var errs bytes.Buffer
			cmd := s.command(ctx, line)
			cmd.Stderr = &errs
			began := time.Now()
			out, err := cmd.Output()
			t.Logf("%v: %s", time.Since(began).Round(time.Millisecond), line)
			if err != nil {
				t.Fatalf("%s: %v\n%s%s", line, err, out, &errs)
			}
			// kcat reconnects after a broken connection, and still ends with the right result.
			if strings.Contains(errs.String(), "Disconnected") {
				t.Errorf("%s has lost a connection:\n%s", line, &errs)
			}
			if _, err := strconv.Atoi(comment); err == nil && strings.TrimSpace(string(out)) != comment {
				t.Errorf("%s: printed %q, want %s\n%s", line, out, comment, &errs)
			}
		}
	}
	if running == nil || typed < 8 {
		t.Fatalf("README has %d commands, and leaves a server running: %t", typed, running != nil)
	}
	running.interrupt(t, runs)
}
