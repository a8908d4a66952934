package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
)

// A score counts runs by their status.
type score struct{ passed, failed, skipped int }

// scoreFormat is that of the score in expected.txt and in the report.
const scoreFormat = "%d passed, %d failed, %d skipped"

func (s score) String() string { return fmt.Sprintf(scoreFormat, s.passed, s.failed, s.skipped) }

func (s *score) add(st status) {
	switch st {
	case passed:
		s.passed++
	case skipped:
		s.skipped++
	default:
		s.failed++
	}
}

// An outcome is what has happened to the selected methods.
type outcome struct {
	selected      []method
	first         results
	second        results // of the methods that were run again
	adapterErrors string
}

// criteria are what an outcome is compared with.
type criteria struct {
	expected expectations
	score    *score // It is nil unless all tests were selected.
	kafka    bool   // Against Kafka's brokers no test may fail, and any may skip itself.
}

func (c criteria) allow(m method, run int, got status) bool {
	if c.kafka {
		return got != failed
	}
	return got == c.expected.of(m, run)
}

// A report compares the results of a run with the expected ones.
type report struct {
	score    score
	retried  []string // the unexpected results of first attempts
	problems []string
}

func (v report) ok() bool { return len(v.problems) == 0 }

// worthRetrying returns the methods with an unexpected result that a busy machine could have caused. An unexpected pass
// is not among those.
func worthRetrying(seen outcome, against criteria) []method {
	var methods []method
	for _, m := range seen.selected {
		var passes, others int
		for i, r := range seen.first[m] {
			switch {
			case against.allow(m, i+1, r.status):
			case r.status == passed:
				passes++
			default:
				others++
			}
		}
		if others > 0 && passes == 0 {
			methods = append(methods, m)
		}
	}
	return methods
}

// evaluate compares an outcome with what was expected.
func evaluate(seen outcome, against criteria) report {
	var v report
	for _, m := range seen.selected {
		runs := seen.first[m]
		if again, ok := seen.second[m]; ok {
			v.retried = append(v.retried, surprises(m, runs, against)...)
			runs = combine(m, runs, again, against)
		}

		for _, r := range runs {
			v.score.add(r.status)
		}
		v.problems = append(v.problems, surprises(m, runs, against)...)
	}

	if seen.adapterErrors != "" {
		v.problems = append(v.problems, "The adapter has had errors: "+seen.adapterErrors)
	}

	// The score also notices tests that have silently disappeared.
	if against.score != nil && *against.score != v.score {
		v.problems = append(v.problems, fmt.Sprintf("The score in expected.txt is %s.", against.score))
	}
	return v
}

// combine replaces the unexpected results of a method's first attempt with those of its second. If the attempts differ
// in their number of runs, as after a failed setup, only the second counts.
func combine(m method, first, second []result, against criteria) []result {
	if len(first) != len(second) {
		return second
	}

	runs := slices.Clone(first)
	for i, r := range first {
		if !against.allow(m, i+1, r.status) {
			runs[i] = second[i]
		}
	}
	return runs
}

// surprises describes each way in which the runs of a method differ from what was expected.
func surprises(m method, runs []result, against criteria) []string {
	if len(runs) == 0 {
		return []string{fmt.Sprintf("%s %s has no result", m.class, m.name)}
	}

	var found []string
	for i, r := range runs {
		if !against.allow(m, i+1, r.status) {
			found = append(found, fmt.Sprintf("%s %s %d %s unexpectedly: %s", m.class, m.name, i+1, r.status, r.detail))
		}
	}
	for _, run := range slices.Sorted(maps.Keys(against.expected[m])) {
		if run > len(runs) && !against.kafka {
			found = append(found, fmt.Sprintf("%s %s %d is listed, but there is no such run", m.class, m.name, run))
		}
	}
	return found
}

func (v report) print(w io.Writer) {
	printList(w, "These tests got a second attempt, alone, which counts instead of this one:", v.retried)
	printList(w, "Not as expected:", v.problems)

	fmt.Fprintf(w, "\nscore: %s\n", v.score)
	switch {
	case v.ok() && len(v.retried) > 0:
		fmt.Fprintf(w, "The results are as expected, but %d of them only at the second attempt.\n", len(v.retried))
	case v.ok():
		fmt.Fprintln(w, "Every failure and every skip was expected.")
	}
}

func printList(w io.Writer, heading string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(w, "\n%s\n", heading)
	}
	for _, line := range lines {
		fmt.Fprintf(w, "  %s\n", line)
	}
}
