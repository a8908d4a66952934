//go:build unix

package main

import (
	"bufio"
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

// scanLines calls more for each line of files, or of standard input if there are none, until it returns false.
// It does not wait for the end of the input, so it suits a consumer's output. A missing file does not hide the others.
func scanLines(paths []string, more func(line string) bool) (unopened error) {
	var inputs []io.Reader
	for _, path := range paths {
		file, err := os.Open(path)
		if err != nil {
			unopened = errors.Join(unopened, err)
			continue
		}
		defer file.Close()
		inputs = append(inputs, file)
	}
	if len(paths) == 0 {
		inputs = append(inputs, os.Stdin)
	}
	for _, input := range inputs {
		for r := bufio.NewReader(input); ; {
			line, err := r.ReadString('\n')
			if line != "" && !more(strings.TrimSuffix(line, "\n")) {
				return unopened
			}
			if err == io.EOF {
				break
			}
			if err != nil {
				return err
			}
		}
	}
	return unopened
}

// readLines reads its whole input.
func readLines(paths []string) (lines []string, err error) {
	err = scanLines(paths, func(line string) bool {
		lines = append(lines, line)
		return true
	})
	return lines, err
}

func joinLines(lines []string) string {
	return strings.Join(append(slices.Clip(lines), ""), "\n")
}

func cat(args []string) error { return copyFiles(os.Stdout, operands(args, 0)) }

func tee(args []string) error {
	appends := pflag.BoolP("append", "a", false, "append to the files")
	paths := operands(args, 0)
	mode := os.O_TRUNC
	if *appends {
		mode = os.O_APPEND
	}
	outputs := []io.Writer{os.Stdout}
	unopened := each(paths, func(path string) error {
		file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|mode, 0o666) // It stays open until the process ends.
		if err == nil {
			outputs = append(outputs, file)
		}
		return err
	})
	return errors.Join(unopened, copyFiles(io.MultiWriter(outputs...), nil))
}

func cut(args []string) error {
	delimiter := pflag.StringP("delimiter", "d", "\t", "what separates the fields")
	field := pflag.IntP("fields", "f", 1, "the one field to print, from 1")
	return scanLines(operands(args, 0), func(line string) bool {
		switch fields := strings.Split(line, *delimiter); {
		case len(fields) == 1:
			fmt.Println(line)
		case *field >= 1 && *field <= len(fields):
			fmt.Println(fields[*field-1])
		default:
			fmt.Println()
		}
		return true
	})
}

// countAndPaths reads the arguments of head and tail. fromStart says that the count has a plus sign.
func countAndPaths(args []string) (count int, fromStart bool, paths []string, err error) {
	if len(args) > 0 && regexp.MustCompile(`^-\d+$`).MatchString(args[0]) {
		args[0] = "-n" + args[0][1:]
	}
	wanted := pflag.StringP("lines", "n", "10", "the number of lines")
	paths = operands(args, 0)
	if count, err = strconv.Atoi(*wanted); err != nil || count < 0 {
		return 0, false, nil, fmt.Errorf("-n supports only N and +N, not %q", *wanted)
	}
	return count, strings.HasPrefix(*wanted, "+"), paths, nil
}

// head reads on after its last line. Otherwise the program before it would get SIGPIPE, and fail a script with pipefail.
func head(args []string) error {
	count, _, paths, err := countAndPaths(args)
	if err != nil {
		return err
	}
	return scanLines(paths, func(line string) bool {
		if count--; count >= 0 {
			fmt.Println(line)
		}
		return true
	})
}

func tail(args []string) error {
	if slices.Equal(args, []string{"-f", os.DevNull}) { // This keeps a container alive.
		return sleep([]string{"infinity"})
	}
	count, fromStart, paths, err := countAndPaths(args)
	if err != nil {
		return err
	}
	if fromStart {
		return scanLines(paths, func(line string) bool {
			if count--; count <= 0 {
				fmt.Println(line)
			}
			return true
		})
	}
	lines, err := readLines(paths)
	fmt.Print(joinLines(lines[max(0, len(lines)-count):]))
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

func grep(args []string) error {
	extended := pflag.BoolP("extended-regexp", "E", false, "the pattern is an extended regular expression")
	fixed := pflag.BoolP("fixed-strings", "F", false, "the pattern is plain text")
	anyCase := pflag.BoolP("ignore-case", "i", false, "ignore case")
	word := pflag.BoolP("word-regexp", "w", false, "match whole words")
	whole := pflag.BoolP("line-regexp", "x", false, "match whole lines")
	invert := pflag.BoolP("invert-match", "v", false, "select the other lines")
	quiet := pflag.BoolP("quiet", "q", false, "print nothing")
	most := pflag.IntP("max-count", "m", -1, "stop after this many selected lines")
	count := pflag.BoolP("count", "c", false, "print the number of lines")
	only := pflag.BoolP("only-matching", "o", false, "print each match on its own line")
	args = operands(args, 1)
	if *only && *word {
		return errors.New(`-o with -w is not supported: put \b around the pattern`)
	}
	alternatives := strings.Split(args[0], "\n")
	for i, text := range alternatives {
		if *fixed {
			alternatives[i] = regexp.QuoteMeta(text)
		} else if !*extended {
			alternatives[i] = fromBasic(text)
		}
	}
	text := strings.Join(alternatives, "|")
	if *whole {
		text = "^(?:" + text + ")$"
	} else if *word {
		text = `(?:^|\W)(?:` + text + `)(?:\W|$)`
	}
	if *anyCase {
		text = "(?i)" + text
	}
	pattern, err := compileExtended(text)
	if err != nil {
		return err
	}
	selected := 0
	err = scanLines(args[1:], func(line string) bool {
		if pattern.MatchString(line) != *invert && *most != 0 {
			selected++
			switch {
			case *count || *quiet:
			case *only:
				fmt.Print(joinLines(slices.DeleteFunc(pattern.FindAllString(line, -1), func(match string) bool { return match == "" })))
			default:
				fmt.Println(line)
			}
		}
		return selected != *most
	})
	if *count {
		fmt.Println(selected)
	}
	if err == nil && selected == 0 {
		return interp.ExitStatus(1)
	}
	return err
}
