//go:build unix

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"mvdan.cc/sh/v3/interp"
)

// copyFiles writes the content of files, or of standard input if there are none.
func copyFiles(w io.Writer, paths []string) error {
	if len(paths) == 0 {
		_, err := io.Copy(w, os.Stdin)
		return err
	}
	for _, path := range paths {
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		_, err = io.Copy(w, file)
		if err := errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
	return nil
}

// readLines reads its whole input, so the filters here suit no endless stream.
func readLines(paths []string) (lines []string, err error) {
	var text strings.Builder
	err = copyFiles(&text, paths)
	for line := range strings.Lines(text.String()) {
		lines = append(lines, strings.TrimSuffix(line, "\n"))
	}
	return lines, err
}

func joinLines(lines []string) string {
	return strings.Join(append(slices.Clip(lines), ""), "\n")
}

func cat(args []string) error { return copyFiles(os.Stdout, operands(args, 0)) }

func cut(args []string) error {
	delimiter := pflag.StringP("delimiter", "d", "\t", "what separates the fields")
	field := pflag.IntP("fields", "f", 1, "the one field to print, from 1")
	lines, err := readLines(operands(args, 0))
	for _, line := range lines {
		switch fields := strings.Split(line, *delimiter); {
		case len(fields) == 1:
			fmt.Println(line)
		case *field >= 1 && *field <= len(fields):
			fmt.Println(fields[*field-1])
		default:
			fmt.Println()
		}
	}
	return err
}

// countedLines reads the arguments of head and tail. count is at most the number of lines.
func countedLines(args []string) (lines []string, count int, err error) {
	if len(args) > 0 && regexp.MustCompile(`^-\d+$`).MatchString(args[0]) {
		args[0] = "-n" + args[0][1:]
	}
	wanted := pflag.UintP("lines", "n", 10, "the number of lines")
	lines, err = readLines(operands(args, 0))
	return lines, int(min(*wanted, uint(len(lines)))), err
}

func head(args []string) error {
	lines, count, err := countedLines(args)
	fmt.Print(joinLines(lines[:count]))
	return err
}

func tail(args []string) error {
	if slices.Equal(args, []string{"-f", os.DevNull}) { // This keeps a container alive.
		return sleep([]string{"infinity"})
	}
	lines, count, err := countedLines(args)
	fmt.Print(joinLines(lines[len(lines)-count:]))
	return err
}

func wc(args []string) error {
	if !slices.Equal(args, []string{"-l"}) {
		return errors.New("only -l on standard input is supported")
	}
	lines, err := readLines(nil)
	fmt.Println(len(lines))
	return err
}

func seq(args []string) error {
	if len(args) == 1 {
		args = []string{"1", args[0]}
	}
	if len(args) != 2 {
		return errors.New("only [FIRST] LAST is supported")
	}
	first, badFirst := strconv.Atoi(args[0])
	last, badLast := strconv.Atoi(args[1])
	if err := errors.Join(badFirst, badLast); err != nil {
		return err
	}
	for i := first; i <= last; i++ {
		fmt.Println(i)
	}
	return nil
}

// fromBasic turns a basic regular expression, whose operators need a backslash, into an extended one.
var fromBasic = strings.NewReplacer(`\\`, `\\`, `\(`, `(`, `\)`, `)`, `\|`, `|`, `\+`, `+`, `\?`, `?`, `\{`, `{`, `\}`, `}`,
	`(`, `\(`, `)`, `\)`, `|`, `\|`, `+`, `\+`, `?`, `\?`, `{`, `\{`, `}`, `\}`).Replace

func grep(args []string) error {
	extended := pflag.BoolP("extended-regexp", "E", false, "the pattern is an extended regular expression")
	fixed := pflag.BoolP("fixed-strings", "F", false, "the pattern is plain text")
	anyCase := pflag.BoolP("ignore-case", "i", false, "ignore case")
	word := pflag.BoolP("word-regexp", "w", false, "match whole words")
	whole := pflag.BoolP("line-regexp", "x", false, "match whole lines")
	invert := pflag.BoolP("invert-match", "v", false, "select the other lines")
	quiet := pflag.BoolP("quiet", "q", false, "print nothing")
	count := pflag.BoolP("count", "c", false, "print the number of lines")
	args = operands(args, 1)
	text := args[0]
	if *fixed {
		text = regexp.QuoteMeta(text)
	} else if !*extended {
		text = fromBasic(text)
	}
	if *whole {
		text = "^(?:" + text + ")$"
	} else if *word {
		text = `(?:^|\W)(?:` + text + `)(?:\W|$)`
	}
	if *anyCase {
		text = "(?i)" + text
	}
	pattern, err := regexp.Compile(text)
	if err != nil {
		return err
	}
	lines, err := readLines(args[1:])
	lines = slices.DeleteFunc(lines, func(line string) bool { return pattern.MatchString(line) == *invert })
	if *count {
		fmt.Println(len(lines))
	} else if !*quiet {
		fmt.Print(joinLines(lines))
	}
	if err == nil && len(lines) == 0 {
		return interp.ExitStatus(1)
	}
	return err
}

func sed(args []string) error {
	inPlace := pflag.BoolP("in-place", "i", false, "change the file")
	args = operands(args, 1)
	if *inPlace && len(args) != 2 {
		return errors.New("-i needs one file")
	}
	lines, err := readLines(args[1:])
	if err != nil {
		return err
	}
	if lines, err = edit(lines, args[0]); err != nil {
		return err
	}
	if *inPlace {
		return os.WriteFile(args[1], []byte(joinLines(lines)), 0)
	}
	fmt.Print(joinLines(lines))
	return nil
}

// edit carries out one command of sed.
func edit(lines []string, command string) ([]string, error) {
	parts := strings.Split(command, "/")
	if len(command) > 1 && command[0] == 's' {
		parts = strings.Split(command, command[1:2])
	}
	deletes := len(parts) == 3 && parts[0] == "" && parts[2] == "d"
	replaces := len(parts) == 4 && parts[0] == "s" && !strings.ContainsAny(parts[2], `\&`) && (parts[3] == "" || parts[3] == "g")
	if !deletes && !replaces {
		return nil, errors.New("only /PATTERN/d and s/PATTERN/TEXT/[g] are supported")
	}
	pattern, err := regexp.Compile(fromBasic(parts[1]))
	if err != nil {
		return nil, err
	}
	if deletes {
		return slices.DeleteFunc(lines, pattern.MatchString), nil
	}
	for i, line := range lines {
		if parts[3] == "g" {
			lines[i] = pattern.ReplaceAllLiteralString(line, parts[2])
		} else if at := pattern.FindStringIndex(line); at != nil {
			lines[i] = line[:at[0]] + parts[2] + line[at[1]:]
		}
	}
	return lines, nil
}
