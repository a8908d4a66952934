//go:build unix

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"
)

func TestTheInteractiveShell(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	cmd := exec.CommandContext(ctx, self)
	defer cmd.Wait()
	defer cancel()
	cmd.Args = []string{"sh"}
	terminal, err := pty.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	screen := bufio.NewReader(terminal)
	for _, c := range [][2]string{
		{"", ""},
		{"echo )\r", "sh:1:6"},
		{"echo\tn$((++n))\r", "n1"},
		{"exit\x03", ""},
		{"\x1b[A\r", "n2"},
		{"if true; then\recho n$n; fi\r", "n2"},
		{"echo n\\\r$n\r", "n2"},
		{"read a <<E; echo n$a\r3\rE\r", "n3"},
		{"umask 27; umask\r", "0027"},
	} {
		fmt.Fprint(terminal, c[0])
		shown := ""
		for !strings.HasSuffix(shown, "\n$ ") && shown != "$ " {
			b, err := screen.ReadByte()
			if err != nil {
				t.Fatalf("%q: %v after %q", c[0], err, shown)
			}
			shown += string(b)
		}
		if !strings.Contains(shown, c[1]) {
			t.Fatalf("%q: got %q, want %q", c[0], shown, c[1])
		}
	}
	fmt.Fprint(terminal, "\x04")
	_, _ = io.Copy(io.Discard, screen) // It fails when the shell ends.
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
