package main

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const someClasses = `
# A comment.
a.A lock jaas
  # It dials.
  without dials
b.B
`

func TestTheFilesAreRead(t *testing.T) {
	got, err := parseSuite(someClasses, `
score: 5 passed, 3 failed, 1 skipped

failed, raft: Epochs differ.
  a.A one
  b.B two 1 3
skipped, adapter: It looks into a broker.
  b.B two 2
`)
	want := &suite{
		classes: []class{{"a.A", "jaas", []string{"dials"}}, {name: "b.B"}},
		expected: expectations{
			{"a.A", "one"}: {everyRun: failed},
			{"b.B", "two"}: {1: failed, 2: skipped, 3: failed},
		},
		score: score{5, 3, 1},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
}

func TestMistakesInTheFilesAreRejected(t *testing.T) {
	const reason = "failed, raft: Epochs differ.\n"
	for _, c := range []struct{ classes, expected, want string }{
		{"a.A\na.A", "", "classes.txt:2: the class is listed twice"},
		{"without dials", "", "classes.txt:1: want"},
		{someClasses, "  a.A one", "below a reason"},
		{someClasses, "failed, minor: It hardly matters.", "expected.txt:1: want"},
		{someClasses, "failed, raft: ", "expected.txt:1: want"},
		{someClasses, "score: many", "expected.txt:1:"},
		{someClasses, reason + "  c.C one", "does not include c.C.one"},
		{someClasses, reason + "  a.A dials", "does not include a.A.dials"},
		{someClasses, reason + "  a.A one 0", "not the number of a run"},
		{someClasses, reason + "  a.A one\n  a.A one 2", "listed twice"},
		{someClasses, reason + "  a.A one 2\n  a.A one", "listed twice"},
	} {
		if _, err := parseSuite(c.classes, c.expected); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q and %q: got %v, want %q", c.classes, c.expected, err, c.want)
		}
	}
}

func TestListedTestsMustExist(t *testing.T) {
	s, err := parseSuite(someClasses, "failed, raft: Epochs differ.\n  a.A one")
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		existing []method
		want     string
	}{
		{[]method{{"a.A", "one"}, {"a.A", "dials"}, {"b.B", "two"}}, "[]"},
		{[]method{{"a.A", "one"}, {"a.A", "dials"}}, "[b.B is listed, but has no tests]"},
		{[]method{{"a.A", "dials"}, {"b.B", "two"}}, "[a.A.one is listed, but is no test]"},
		{[]method{{"a.A", "one"}, {"a.A", "dialsOut"}, {"b.B", "two"}}, "[a.A.dials is listed, but is no test]"},
	} {
		if got := fmt.Sprint(s.staleEntries(c.existing)); got != c.want {
			t.Errorf("with %v: got %s, want %s", c.existing, got, c.want)
		}
	}
}

func TestWhatIsLeftOutOrDoneIsNotRun(t *testing.T) {
	s, err := parseSuite(someClasses, "")
	if err != nil {
		t.Fatal(err)
	}
	existing := []method{{"a.A", "dials"}, {"a.A", "one"}, {"a.A", "two"}, {"b.B", "two"}}

	for _, c := range []struct {
		only string
		done results
		want []string
	}{
		{"", nil, []string{"a.A\tjaas\tone\ttwo", "b.B\t\ttwo"}},
		{"", attempt(method{"b.B", "two"}, "f"), []string{"a.A\tjaas\tone\ttwo"}},
		{"A.two", nil, []string{"a.A\tjaas\ttwo"}},
		{"dials", nil, nil},
	} {
		selected := s.selection(existing, regexp.MustCompile(c.only))
		if got := plan(s.classes, selected, c.done); !slices.Equal(got, c.want) {
			t.Errorf("only %q, after %v: got %q, want %q", c.only, c.done, got, c.want)
		}
	}
}

func TestTheManualHasTheScore(t *testing.T) {
	s, err := readSuite(".")
	if err != nil {
		t.Fatal(err)
	}
	total := s.score.passed + s.score.failed + s.score.skipped

	// The pages separate thousands with commas, and wrap their lines.
	normalize := strings.NewReplacer(",", "", "\n", " ").Replace
	for page, want := range map[string]string{
		"../../../README.md": fmt.Sprintf("passes %d of %d", s.score.passed, total),
		"../../../docs/compatibility.md": fmt.Sprintf("Of these %d tests, %d pass, %d fail and %d are skipped.",
			total, s.score.passed, s.score.failed, s.score.skipped),
	} {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(normalize(string(text)), normalize(want)) {
			t.Errorf("%s lacks %q, which is the score in expected.txt", page, want)
		}
	}
}
