//go:build unix

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/pflag"
)

// backupSuffix matches options such as -in. Read as -i -n, that would empty the file.
var backupSuffix = regexp.MustCompile(`^-[nE]*i.`)

func sed(args []string) error {
	inPlace := pflag.BoolP("in-place", "i", false, "change the file")
	quiet := pflag.BoolP("quiet", "n", false, "print only with p")
	extended := pflag.BoolP("regexp-extended", "E", false, "patterns are extended regular expressions")
	if slices.ContainsFunc(args, backupSuffix.MatchString) {
		return errors.New("a backup suffix after -i is not supported: write -i by itself")
	}
	args = operands(args, 1)
	if *inPlace && len(args) != 2 {
		return errors.New("-i needs one file")
	}
	command, err := parseEdit(args[0], *extended)
	if err != nil {
		return err
	}
	lines, err := readLines(args[1:])
	if err != nil {
		return err
	}
	text := joinLines(command.apply(lines, *quiet))
	if *inPlace {
		return overwrite(args[1], []byte(text))
	}
	_, err = fmt.Print(text)
	return err
}

// overwrite writes the part that extends the file first, so that a full disk leaves the old content. It can't rename a new file
// into place, because the old one may be a mount.
func overwrite(path string, content []byte) (err error) {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	size := int64(len(content))
	reused := min(info.Size(), size)
	if _, err := file.WriteAt(content[reused:], reused); err != nil {
		return errors.Join(err, file.Truncate(info.Size()))
	}
	if _, err := file.Write(content[:reused]); err != nil {
		return err
	}
	return file.Truncate(size)
}

// edit is one command of sed.
type edit struct {
	first, last string         // line numbers or $; empty for all lines
	selects     *regexp.Regexp // matches every line if the address is no pattern
	pattern     *regexp.Regexp // nil unless the command is s
	template    string         // the replacement, for Regexp.Expand
	flags       string         // d, p, or the flags of s
}

var (
	sedCommand = regexp.MustCompile(`(?s)^(?:([1-9]\d*|\$)(?:,(\d+|\$))?|/((?:\\.|[^\\/])+)/)? *([dp]|s[[:ascii:]].*)$`)
	errEdit    = errors.New("only one command p, d or s/PATTERN/TEXT/[gp] is supported, optionally after N, N,M, $ or /PATTERN/")
)

func parseEdit(text string, extended bool) (e edit, err error) {
	compile := func(pattern string) (*regexp.Regexp, error) {
		if !extended {
			pattern = fromBasic(pattern)
		}
		return compileExtended(pattern)
	}
	m := sedCommand.FindStringSubmatch(text)
	if m == nil {
		return e, errEdit
	}
	command := m[4]
	e = edit{first: m[1], last: cmp.Or(m[2], m[1]), flags: command}
	if e.selects, err = compile(m[3]); err != nil || command[0] != 's' {
		return e, err
	}
	delimiter := fmt.Sprintf(`\x%02x`, command[1])
	part := `((?:\\.|[^\\` + delimiter + `])*)` + delimiter
	parts := regexp.MustCompile(`^` + part + part + `([gp]*)$`).FindStringSubmatch(command[2:])
	if parts == nil || parts[1] == "" && m[3] == "" {
		return e, errEdit
	}
	e.flags = parts[3]
	if e.pattern, err = compile(cmp.Or(strings.ReplaceAll(parts[1], `\`+command[1:2], command[1:2]), m[3])); err != nil {
		return e, err
	}
	e.template, err = templateOf(parts[2], e.pattern.NumSubexp())
	return e, err
}

// templateOf translates the replacement for a pattern with some groups.
func templateOf(replacement string, groups int) (template string, err error) {
	known := map[string]string{"&": "${0}", "$": "$$", `\$`: "$$", `\n`: "\n", `\t`: "\t"}
	for i := range groups + 1 {
		known[fmt.Sprintf(`\%d`, i)] = fmt.Sprintf("${%d}", i)
	}
	template = regexp.MustCompile(`\\.|[&$]`).ReplaceAllStringFunc(replacement, func(special string) string {
		if known[special] == "" && unicode.In(rune(special[1]), unicode.Letter, unicode.Digit) {
			err = fmt.Errorf("%s is not supported in this replacement", special)
		}
		return cmp.Or(known[special], special[1:])
	})
	return template, err
}

func (e edit) apply(lines []string, quiet bool) (out []string) {
	number := func(address string) int {
		if address == "$" {
			return len(lines)
		}
		n, _ := strconv.Atoi(address) // An overflow gives the largest number.
		return n
	}
	first := number(cmp.Or(e.first, "1"))
	last := max(first, number(cmp.Or(e.last, "$")))
	for i, line := range lines {
		selected := first <= i+1 && i < last && e.selects.MatchString(line)
		if selected && e.pattern != nil {
			line, selected = e.substitute(line)
		}
		if selected && e.flags == "d" {
			continue
		}
		if selected && strings.Contains(e.flags, "p") {
			out = append(out, line)
		}
		if !quiet {
			out = append(out, line)
		}
	}
	return out
}

func (e edit) substitute(line string) (_ string, matched bool) {
	at := e.pattern.FindStringSubmatchIndex(line)
	switch {
	case at == nil:
		return line, false
	case strings.Contains(e.flags, "g"):
		return e.pattern.ReplaceAllString(line, e.template), true
	}
	return line[:at[0]] + string(e.pattern.ExpandString(nil, e.template, line, at)) + line[at[1]:], true
}
