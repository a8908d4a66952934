package main

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A method is a test method, with the full name of its class.
type method struct{ class, name string }

func (m method) String() string { return m.class + "." + m.name }

// A class is an entry of classes.txt.
type class struct {
	name    string
	lock    string   // Tests with the same lock never overlap. Most have none.
	without []string // These methods are never run.
}

// everyRun stands for all runs of a method. The others count from 1.
const everyRun = 0

// expectations have the status of each run that does not pass.
type expectations map[method]map[int]status

// of returns the status that a run should have.
func (e expectations) of(m method, run int) status {
	return cmp.Or(e[m][run], e[m][everyRun], passed)
}

// A suite is the content of classes.txt and expected.txt, whose headers describe their formats.
type suite struct {
	classes  []class
	expected expectations
	score    score
}

func readSuite(dir string) (*suite, error) {
	classes, err := os.ReadFile(filepath.Join(dir, "classes.txt"))
	if err != nil {
		return nil, err
	}
	expected, err := os.ReadFile(filepath.Join(dir, "expected.txt"))
	if err != nil {
		return nil, err
	}
	return parseSuite(string(classes), string(expected))
}

func parseSuite(classes, expected string) (*suite, error) {
	s := &suite{expected: expectations{}}
	for number, line := range contentLines(classes) {
		if err := s.addClassLine(strings.Fields(line)); err != nil {
			return nil, fmt.Errorf("classes.txt:%d: %w", number, err)
		}
	}

	var current status
	for number, line := range contentLines(expected) {
		var err error
		switch {
		case strings.HasPrefix(line, "score: "):
			_, err = fmt.Sscanf(line, "score: "+scoreFormat, &s.score.passed, &s.score.failed, &s.score.skipped)
		case strings.HasPrefix(line, " "):
			err = s.addExpectation(current, strings.Fields(line))
		default:
			current, err = parseReason(line)
		}
		if err != nil {
			return nil, fmt.Errorf("expected.txt:%d: %w", number, err)
		}
	}
	return s, nil
}

// contentLines yields the lines that are neither empty nor comments, with their numbers.
func contentLines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for i, line := range strings.Split(text, "\n") {
			trimmed := strings.TrimSpace(line)
			if trimmed == "" || strings.HasPrefix(trimmed, "#") {
				continue
			}
			if !yield(i+1, line) {
				return
			}
		}
	}
}

func (s *suite) addClassLine(fields []string) error {
	switch {
	case fields[0] == "without" && len(fields) == 2 && len(s.classes) > 0:
		last := &s.classes[len(s.classes)-1]
		last.without = append(last.without, fields[1])
	case s.class(fields[0]) != nil:
		return errors.New("the class is listed twice")
	case len(fields) == 1:
		s.classes = append(s.classes, class{name: fields[0]})
	case len(fields) == 3 && fields[1] == "lock":
		s.classes = append(s.classes, class{name: fields[0], lock: fields[2]})
	default:
		return errors.New(`want "CLASS", "CLASS lock NAME" or "without METHOD"`)
	}
	return nil
}

var reasonLine = regexp.MustCompile(`^(failed|skipped), (raft|security|absent|released|wording|adapter): \S.*\.$`)

// parseReason returns the status of the tests that follow a reason.
func parseReason(line string) (status, error) {
	match := reasonLine.FindStringSubmatch(line)
	if match == nil {
		return "", fmt.Errorf("want a line that matches %s", reasonLine)
	}
	return status(match[1]), nil
}

func (s *suite) addExpectation(want status, fields []string) error {
	if want == "" || len(fields) < 2 {
		return errors.New(`want "CLASS METHOD [RUN...]" below a reason`)
	}
	m := method{fields[0], fields[1]}
	if c := s.class(m.class); c == nil || slices.Contains(c.without, m.name) {
		return fmt.Errorf("classes.txt does not include %s", m)
	}

	runs := []int{everyRun}
	if len(fields) > 2 {
		runs = nil
	}
	for _, field := range fields[2:] {
		run, err := strconv.Atoi(field)
		if err != nil || run < 1 {
			return fmt.Errorf("%q is not the number of a run", field)
		}
		runs = append(runs, run)
	}

	if s.expected[m] == nil {
		s.expected[m] = map[int]status{}
	}
	for _, run := range runs {
		if s.expected.of(m, run) != passed || run == everyRun && len(s.expected[m]) > 0 {
			return fmt.Errorf("%s is listed twice", m)
		}
		s.expected[m][run] = want
	}
	return nil
}

// class returns the entry of that name, or nil.
func (s *suite) class(name string) *class {
	for i := range s.classes {
		if s.classes[i].name == name {
			return &s.classes[i]
		}
	}
	return nil
}

// staleEntries returns an error for each listed class or method that Kafka's jars do not have.
func (s *suite) staleEntries(existing []method) []error {
	var stale []error
	listed := slices.Collect(maps.Keys(s.expected))
	for _, c := range s.classes {
		if !slices.ContainsFunc(existing, func(m method) bool { return m.class == c.name }) {
			stale = append(stale, fmt.Errorf("%s is listed, but has no tests", c.name))
		}
		for _, name := range c.without {
			listed = append(listed, method{c.name, name})
		}
	}

	for _, m := range listed {
		if !slices.Contains(existing, m) {
			stale = append(stale, fmt.Errorf("%s is listed, but is no test", m))
		}
	}
	return stale
}

// selection returns the methods that match, except for those that are left out.
func (s *suite) selection(existing []method, only *regexp.Regexp) []method {
	var selected []method
	for _, m := range existing {
		if only.MatchString(m.String()) && !slices.Contains(s.class(m.class).without, m.name) {
			selected = append(selected, m)
		}
	}
	return selected
}
