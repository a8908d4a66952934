package schema

import (
	"fmt"
	"testing"
)

// A lookahead needs the backtracking matcher. A bracket without its escape must not turn \p and \u{...} into letters.
func TestALoneBracketKeepsAPatternsUnicodeClasses(t *testing.T) {
	t.Parallel()
	for pattern, values := range map[string]struct{ matching, other string }{
		`^(?=.)\$\{\p{L}+}$`:      {"${abc}", "${p{L}}"},
		`^(?!b)[\]{]\p{L}{2,}{x$`: {"]aé{x", "]a{x"},
		`^(?!b)\[\p{L}+]$`:        {"[aé]", "[p{L}]"},
	} {
		s := parsedAs(t, JSON, fmt.Sprintf(`{"type":"string","pattern":%q}`, pattern))

		if _, err := s.Encode(1, fmt.Appendf(nil, "%q", values.matching)); err != nil {
			t.Errorf("%s refuses %s: %v", pattern, values.matching, err)
		}
		if _, err := s.Encode(1, fmt.Appendf(nil, "%q", values.other)); err == nil {
			t.Errorf("%s accepts %s", pattern, values.other)
		}
	}
}
