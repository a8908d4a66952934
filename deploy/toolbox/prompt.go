//go:build unix

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"golang.org/x/term"
	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"
)

// prompt reads commands from a terminal.
func prompt() error {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGINT) // Ctrl-C ends only the running program.
	runner, err := interp.New(interp.Interactive(true), interp.StdIO(os.Stdin, os.Stdout, os.Stderr), interp.OpenHandler(open),
		interp.CallHandler(adaptCalls(syntax.Pos{})))
	if err != nil {
		return err
	}
	var editor lineEditor
	for {
		script, err := editor.readCommand()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		for _, statement := range script.Stmts {
			if err := runner.Run(context.Background(), statement); runner.Exited() {
				return err
			}
		}
	}
}

const ctrlC = 3

// lineEditor reads lines from the terminal, with cursor keys and a history.
type lineEditor struct {
	history     term.History
	interrupted bool // the last key was Ctrl-C
}

// readCommand reads lines until a command is complete. The command is empty after Ctrl-C or a syntax error.
func (e *lineEditor) readCommand() (*syntax.File, error) {
	text := ""
	for prompt := "$ "; ; prompt = "> " {
		line, err := e.readLine(prompt)
		if err != nil {
			fmt.Fprintln(os.Stderr)
			if e.interrupted {
				return &syntax.File{}, nil
			}
			return nil, err
		}
		text += line + "\n"
		script, err := parse(text, "sh")
		backslashes := len(line) - len(strings.TrimRight(line, `\`))
		if syntax.IsIncomplete(err) || backslashes%2 == 1 {
			continue
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return &syntax.File{}, nil
		}
		return script, nil
	}
}

func (e *lineEditor) readLine(prompt string) (string, error) {
	e.interrupted = false
	before, err := term.MakeRaw(syscall.Stdin)
	if err != nil {
		return "", err
	}
	defer term.Restore(syscall.Stdin, before)
	terminal := term.NewTerminal(e, prompt) // A terminal can't be used again after Ctrl-C.
	e.history = cmp.Or(e.history, terminal.History)
	terminal.History = e.history
	terminal.AutoCompleteCallback = func(line string, at int, key rune) (string, int, bool) { // Pasted tabs would be dropped.
		return line[:at] + "\t" + line[at:], at + 1, key == '\t'
	}
	if width, height, err := term.GetSize(syscall.Stdin); err == nil && width > 0 {
		_ = terminal.SetSize(width, height) // It writes nothing yet, so it can't fail.
	}
	return terminal.ReadLine()
}

// Read takes one byte at a time, which leaves the input after a command to that command.
func (e *lineEditor) Read(b []byte) (int, error) {
	n, err := os.Stdin.Read(b[:min(len(b), 1)])
	e.interrupted = n == 1 && b[0] == ctrlC
	return n, err
}

func (e *lineEditor) Write(b []byte) (int, error) { return os.Stderr.Write(b) }
