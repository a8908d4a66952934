// Package patterns compiles users' regular expressions for whole names, at a bounded cost. The syntax is RE2's.
package patterns

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

// maxSteps limits the number of steps into which a regular expression is compiled. In the worst case each step is
// executed for each character of each name. A list of two hundred names with | between them is within the limit.
const maxSteps = 5_000

// maxWideClasses limits the Unicode classes and the ranges beyond ASCII in a regular expression. Parsing one takes many
// KiB, or milliseconds if case is ignored. So they are counted in the expression's text, before it is parsed.
const maxWideClasses = 32

var wideClass = regexp.MustCompile(`\\[pP]|-(?:\\x\{|[[:^ascii:]])`)

// Check returns an error for an expression that is invalid, or would take much memory or time.
func Check(expression string) error {
	if len(wideClass.FindAllStringIndex(expression, maxWideClasses+1)) > maxWideClasses {
		return fmt.Errorf("it has more than %d Unicode classes or ranges", maxWideClasses)
	}

	parsed, err := syntax.Parse(expression, syntax.Perl)
	if err == nil && steps(parsed) > maxSteps {
		return fmt.Errorf("it is too large: more than %d steps", maxSteps)
	}
	return err
}

// Compile compiles an expression so that it matches whole names. The expression must be valid on its own, as Check
// ensures: "a)(b" would be valid between the parentheses added here.
func Compile(expression string) (*regexp.Regexp, error) {
	// The group around \A keeps regexp from building its one-pass matcher, which copies a class for each step.
	return regexp.Compile(`(\A)(?:` + expression + `)\z`)
}

// steps returns about how many steps an expression is compiled into, at most maxSteps+1.
func steps(re *syntax.Regexp) int {
	n := 1 + len(re.Rune)
	if re.Op == syntax.OpCharClass {
		n = 1
	}
	for _, sub := range re.Sub {
		n = min(n+steps(sub), maxSteps+1)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(re.Min, re.Max) + 1
	}
	return min(n, maxSteps+1)
}
