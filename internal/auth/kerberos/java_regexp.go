package kerberos

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// This file gives Go's regular expressions the behaviour of Java's, for the rules that Kafka users already have.

var (
	// quoting matches escaped characters and quoted text, in which brackets have no meaning.
	quoting = regexp.MustCompile(`\\Q.*?(?:\\E|$)|\\.`)
	// classOperator matches a union or an intersection of character classes, which Go would read as plain characters.
	classOperator = regexp.MustCompile(`\[\^?\]?[^\]]*(?:\[|&&)`)
)

// compileJava compiles a Java pattern between two pieces of Go's syntax. It rejects what Go lacks or would misread.
func compileJava(before, pattern, after string) (*regexp.Regexp, error) {
	if classOperator.MatchString(quoting.ReplaceAllString(pattern, "x")) {
		return nil, errors.New("nested and intersected character classes are not supported: list the characters")
	}
	if _, err := regexp.Compile(pattern); err != nil {
		return nil, fmt.Errorf("%w (lookarounds, backreferences and possessive quantifiers are not supported)", err)
	}

	closed := quoting.ReplaceAllStringFunc(pattern, func(quoted string) string {
		if strings.HasPrefix(quoted, `\Q`) && !strings.HasSuffix(quoted, `\E`) {
			return quoted + `\E`
		}
		return quoted
	})
	return regexp.Compile(before + closed + after)
}

// substitution is Java's Matcher.replaceFirst, or replaceAll.
type substitution struct {
	// first finds the first match, as its group 1. next does the same after one character, which anchors need to see.
	first, next *regexp.Regexp
	template    string // in Go's syntax
	all         bool
}

func newSubstitution(pattern, replacement string, all bool) (s *substitution, err error) {
	s = &substitution{all: all}
	s.first, err = compileJava(`(`, pattern, `)`)
	if err != nil {
		return nil, err
	}
	s.next, err = compileJava(`\A(?s:.+?)(`, pattern, `)`)
	if err != nil {
		return nil, err
	}
	s.template, err = goTemplate(replacement, s.first)
	return s, err
}

// apply does not use Regexp.ReplaceAll, because Java also replaces an empty match that directly follows another match.
func (s *substitution) apply(text string) string {
	var out []byte
	copied := 0
	for from := 0; from <= len(text); {
		_, context := utf8.DecodeLastRuneInString(text[:from])
		base := from - context
		re := s.next
		if from == 0 {
			re = s.first
		}
		match := re.FindStringSubmatchIndex(text[base:])
		if match == nil {
			break
		}

		start := base + match[2]
		end := base + match[3]
		out = append(out, text[copied:start]...)
		out = re.ExpandString(out, s.template, text[base:], match)
		copied = end
		if !s.all {
			break
		}

		from = end
		if start == end {
			_, width := utf8.DecodeRuneInString(text[end:])
			from += max(width, 1)
		}
	}
	return string(out) + text[copied:]
}

// goTemplate translates a Java replacement. re has one group more than the Java pattern, around all of it.
func goTemplate(replacement string, re *regexp.Regexp) (string, error) {
	var out strings.Builder
	for rest := replacement; rest != ""; {
		switch {
		case rest == `\`:
			return "", errors.New("its replacement ends with a backslash")
		case rest[0] == '\\':
			out.WriteString(strings.ReplaceAll(rest[1:2], "$", "$$"))
			rest = rest[2:]
		case rest[0] == '$':
			group, after := cutGroup(rest[1:], re)
			if group < 0 {
				return "", errors.New("its replacement has a $ that names no group of the pattern")
			}
			fmt.Fprintf(&out, "${%d}", group)
			rest = after
		default:
			out.WriteByte(rest[0])
			rest = rest[1:]
		}
	}
	return out.String(), nil
}

// cutGroup reads the {name} or the number after a $, and returns that group of re, or -1. As in Java, a number has as
// many digits as still name a group.
func cutGroup(text string, re *regexp.Regexp) (group int, rest string) {
	if inner, isNamed := strings.CutPrefix(text, "{"); isNamed {
		name, rest, closed := strings.Cut(inner, "}")
		if !closed {
			return -1, ""
		}
		return re.SubexpIndex(name), rest
	}

	group = -1
	for number := 0; text != "" && text[0] >= '0' && text[0] <= '9'; text = text[1:] {
		number = number*10 + int(text[0]-'0')
		if number >= re.NumSubexp() {
			break
		}
		group = number + 1
	}
	return group, text
}
