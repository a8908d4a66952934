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
)

// translate is tr. Like GNU's, it works on bytes.
func translate(args []string) error {
	pflag.SetInterspersed(false)
	complement := pflag.BoolP("complement", "c", false, "use the bytes that are not in the first set")
	deletes := pflag.BoolP("delete", "d", false, "delete the bytes of the first set")
	squeezes := pflag.BoolP("squeeze-repeats", "s", false, "print a repeated byte of the last set once")
	var sets [][]byte
	for _, text := range operands(args, 1) {
		set, err := parseSet(text)
		if err != nil {
			return err
		}
		sets = append(sets, set)
	}
	if *complement {
		sets[0] = bytesWhere(func(b byte) bool { return !slices.Contains(sets[0], b) })
	}
	last := sets[len(sets)-1]
	one := len(sets) == 1 && *deletes != *squeezes
	two := len(sets) == 2 && len(last) > 0 && (*squeezes || !*deletes)
	if !one && !two {
		return errors.New("give two sets, or one with -d or -s")
	}
	table := bytesWhere(func(byte) bool { return true })
	for i, b := range sets[0] {
		table[b] = last[min(i, len(last)-1)]
	}
	previous := -1
	return filterBytes(func(b byte) (byte, bool) {
		if *deletes && slices.Contains(sets[0], b) {
			return 0, false
		}
		b = table[b]
		repeated := *squeezes && int(b) == previous && slices.Contains(last, b)
		previous = int(b)
		return b, !repeated
	})
}

// filterBytes copies standard input through change. It holds nothing back while it waits for input.
func filterBytes(change func(byte) (_ byte, keep bool)) error {
	for buffer := make([]byte, 32<<10); ; {
		n, err := os.Stdin.Read(buffer)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		out := buffer[:0]
		for _, b := range buffer[:n] {
			if b, keep := change(b); keep {
				out = append(out, b)
			}
		}
		if _, err := os.Stdout.Write(out); err != nil {
			return err
		}
	}
}

func bytesWhere(wanted func(byte) bool) (set []byte) {
	for b := range 256 {
		if wanted(byte(b)) {
			set = append(set, byte(b))
		}
	}
	return set
}

var (
	bracketed   = regexp.MustCompile(`^\[(:\w+:|=.=|\\?.\*\d*)\]`)
	octalEscape = regexp.MustCompile(`^\\([0-3][0-7]{2}|[0-7]{1,2})`)
)

// parseSet expands the classes, ranges and escapes of a set.
func parseSet(text string) (set []byte, err error) {
	for text != "" {
		if name := bracketed.FindString(text); name != "" {
			class, err := regexp.Compile("[" + name + "]")
			if err != nil || name[1] != ':' {
				return nil, fmt.Errorf("%s is not supported", name)
			}
			set = append(set, bytesWhere(func(b byte) bool { return class.Match([]byte{b}) })...)
			text = text[len(name):]
			continue
		}
		first, rest := cutByte(text)
		last := first
		if len(rest) > 1 && rest[0] == '-' {
			last, rest = cutByte(rest[1:])
		}
		if last < first {
			return nil, fmt.Errorf("the range %c-%c is reversed", first, last)
		}
		set = append(set, bytesWhere(func(b byte) bool { return first <= b && b <= last })...)
		text = rest
	}
	return set, nil
}

// cutByte reads one byte, which may be escaped.
func cutByte(text string) (b byte, rest string) {
	if text[0] != '\\' || len(text) == 1 {
		return text[0], text[1:]
	}
	if escape := octalEscape.FindString(text); escape != "" {
		n, _ := strconv.ParseUint(escape[1:], 8, 8) // The pattern allows only valid numbers.
		return byte(n), text[len(escape):]
	}
	if i := strings.IndexByte("abfnrtv", text[1]); i >= 0 {
		return "\a\b\f\n\r\t\v"[i], text[2:]
	}
	return text[1], text[2:]
}
