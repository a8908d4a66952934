package main

import (
	"slices"
	"testing"
)

// attempt returns the results of one method with a run for each letter: p has passed, f has failed, and s was skipped.
func attempt(m method, letters string) results {
	statuses := map[rune]status{'p': passed, 'f': failed, 's': skipped}
	found := results{}
	for _, letter := range letters {
		found[m] = append(found[m], result{statuses[letter], "why"})
	}
	return found
}

func TestOnlyExpectedResultsPass(t *testing.T) {
	m := method{"C", "m"}
	for _, c := range []struct {
		name          string
		expected      map[int]status
		first, second string
		adapterErrors string
		wantedScore   *score
		kafka         bool

		retry    bool
		score    score
		retried  []string
		problems []string
	}{
		{name: "a pass", first: "pp", score: score{2, 0, 0}},
		{name: "an expected failure", expected: map[int]status{everyRun: failed}, first: "ff", score: score{0, 2, 0}},
		{name: "an expected skip of one run", expected: map[int]status{2: skipped}, first: "ps", score: score{1, 0, 1}},
		{
			name: "an unexpected failure", first: "pf", second: "pf", retry: true, score: score{1, 1, 0},
			retried: []string{"C m 2 failed unexpectedly: why"}, problems: []string{"C m 2 failed unexpectedly: why"},
		},
		{
			name: "a failure that does not recur", first: "f", second: "p", retry: true, score: score{1, 0, 0},
			retried: []string{"C m 1 failed unexpectedly: why"},
		},
		{
			name: "each run passes once", first: "fp", second: "pf", retry: true, score: score{2, 0, 0},
			retried: []string{"C m 1 failed unexpectedly: why"},
		},
		{
			name: "a failed setup", first: "f", second: "ppp", retry: true, score: score{3, 0, 0},
			retried: []string{"C m 1 failed unexpectedly: why"},
		},
		{
			name: "an unexpected skip", first: "s", retry: true, score: score{0, 0, 1},
			problems: []string{"C m 1 skipped unexpectedly: why"},
		},
		{
			name: "a skip in place of a failure", expected: map[int]status{1: failed}, first: "s", retry: true,
			score: score{0, 0, 1}, problems: []string{"C m 1 skipped unexpectedly: why"},
		},
		{
			name: "an unexpected pass", expected: map[int]status{everyRun: failed}, first: "fp", score: score{1, 1, 0},
			problems: []string{"C m 2 passed unexpectedly: why"},
		},
		{
			name: "no second attempt hides an unexpected pass", expected: map[int]status{1: failed}, first: "pf",
			score: score{1, 1, 0}, problems: []string{"C m 1 passed unexpectedly: why", "C m 2 failed unexpectedly: why"},
		},
		{
			name: "a listed run that does not exist", expected: map[int]status{2: failed}, first: "p", score: score{1, 0, 0},
			problems: []string{"C m 2 is listed, but there is no such run"},
		},
		{name: "no result", expected: map[int]status{everyRun: failed}, problems: []string{"C m has no result"}},
		{
			name: "an error of the adapter", first: "p", adapterErrors: "no hook", score: score{1, 0, 0},
			problems: []string{"The adapter has had errors: no hook"},
		},
		{name: "the listed score", first: "pp", wantedScore: &score{2, 0, 0}, score: score{2, 0, 0}},
		{
			name: "a run has disappeared", first: "p", wantedScore: &score{2, 0, 0}, score: score{1, 0, 0},
			problems: []string{"The score in expected.txt is 2 passed, 0 failed, 0 skipped."},
		},
		{name: "Kafka passes", kafka: true, expected: map[int]status{1: failed}, first: "ps", score: score{1, 0, 1}},
		{
			name: "Kafka fails", kafka: true, expected: map[int]status{1: failed}, first: "f", retry: true,
			score: score{0, 1, 0}, problems: []string{"C m 1 failed unexpectedly: why"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			seen := outcome{[]method{m}, attempt(m, c.first), attempt(m, c.second), c.adapterErrors}
			against := criteria{expectations{m: c.expected}, c.wantedScore, c.kafka}

			if retry := len(worthRetrying(seen, against)) > 0; retry != c.retry {
				t.Errorf("retry: %t, want %t", retry, c.retry)
			}

			v := evaluate(seen, against)
			if v.score != c.score || !slices.Equal(v.retried, c.retried) || !slices.Equal(v.problems, c.problems) {
				t.Errorf("got %+v, want %+v", v, report{c.score, c.retried, c.problems})
			}
		})
	}
}
