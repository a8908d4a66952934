// Package search filters records by a query, which is either free text or field comparisons.
//
// It has its own grammar so that values need no quotes: in sku = A1, Go's expression libraries would treat
// A1 as a variable. A query has at most maxTerms terms, and each scans a record in linear time, without
// building a parse tree.
package search

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Help describes searches.
const Help = `text in the key, the value or a header; or comparisons of key, header.NAME or a field, as in total > ` +
	`250 and not (items[0].sku = A1 or name contains bob)`

// Search is a parsed search. It is safe for concurrent use.
type Search struct {
	text        *text
	expression  term        // nil if the search is text
	equation    *comparison // the whole search as FIELD = VALUE; nil if that says nothing more
	comparisons []*comparison
	mistake     string
	converter   converter
}

// Parse reads a search. It is an expression if it parses and has a comparison, and otherwise text.
// A blank search is nil, which all records match.
func Parse(typed string) *Search {
	if typed = strings.TrimSpace(typed); typed == "" {
		return nil
	}
	s := &Search{text: newText(typed), equation: equation(typed)}
	p := &parser{rest: typed}
	switch e, err := p.all(); {
	case err == nil && len(p.comparisons) > 0:
		s.expression, s.comparisons = e, p.comparisons
		if c, ok := e.(*comparison); ok && s.equation != nil && c.op == "=" && c.want == s.equation.want && slices.Equal(c.path, s.equation.path) {
			s.equation = nil
		}
	case err != nil && anyOperator.MatchString(typed):
		s.mistake = "It is not an expression, because " + err.Error() + "."
	default:
		s.mistake = foreignSyntax(typed)
	}
	return s
}

// equation reads a whole search as FIELD = VALUE, where the value may have any characters, as in
// title = War and Peace. It returns nil for other searches.
func equation(typed string) *comparison {
	field, want, ok := strings.Cut(typed, "=")
	field, want = strings.TrimSpace(field), strings.TrimSpace(want)
	if !ok || field == "" || strings.ContainsAny(field, " \t\"{}<>&?") {
		return nil
	}
	if n := len(want); n >= 2 && want[0] == '"' && want[n-1] == '"' {
		want = want[1 : n-1]
	}
	return &comparison{field: field, path: strings.Split(field, "."), op: "=", want: want}
}

// habits match the query syntax of other tools, each with a hint for the user.
var habits = []struct {
	sign *regexp.Regexp
	says string
}{
	{regexp.MustCompile(`(?i)^\S+ (like|in|is|between|matches|~) `), "Fields are compared by =, !=, <, <=, >, >= and contains."},
	{regexp.MustCompile(`(?i) (and|or|&&|\|\|) |^not `), "And, or and not need comparisons, as in value contains ann or value contains bob."},
	{regexp.MustCompile(`^("[^"]*"|'[^']*')$`), "The quotes are part of the text."},
	{regexp.MustCompile(`^[\pL_][\w.]*: ?[^/]`), "To compare a field, write = in place of the colon."},
	{regexp.MustCompile(`\*`), "A * stands for itself: text is found anywhere without it."},
}

// foreignSyntax explains a text that looks like a search of another program.
func foreignSyntax(typed string) string {
	for _, h := range habits {
		if h.sign.MatchString(typed) {
			return h.says
		}
	}
	return ""
}

// Match reports whether a record matches the search. A record that contains the query as literal text always matches.
func (s *Search) Match(record *kgo.Record) bool {
	if s == nil {
		return true
	}

	r := candidate{record, s.converter.readable(record)}
	return s.expression != nil && s.expression.match(r) || s.equation != nil && s.equation.match(r) || s.text.match(r)
}

// Reading returns a sentence that explains how the query was interpreted.
func (s *Search) Reading() string {
	switch {
	case s.expression != nil:
		return fmt.Sprintf("Read as the expression %v. Records that contain the search as text match too.", s.expression)
	case s.equation != nil:
		return fmt.Sprintf("Read as the text %v, in upper or lower case, and as %v.", s.text, s.equation)
	}
	return fmt.Sprintf("Read as the text %v, in upper or lower case.", s.text)
}

// Doubts returns warnings about likely mistakes in the query, based on its syntax and on the records searched so far.
func (s *Search) Doubts() (all []string) {
	if s.text.found.Load() || s.equation != nil && s.equation.has(matched) {
		return nil
	}
	if s.mistake != "" {
		all = append(all, s.mistake)
	}
	for _, c := range s.comparisons {
		if d := c.warning(); d != "" && !slices.Contains(all, d) {
			all = append(all, d)
		}
	}
	return all
}
