package schema

import (
	"fmt"
	"strings"
)

const (
	// maxSteps bounds the work of comparing two schemas, and of fitting a value to one.
	maxSteps = 500_000
	// maxPairDepth bounds the pairs of types that are being compared inside each other.
	maxPairDepth = 1000
	// maxDifferences is how many differences are named.
	maxDifferences = 100
)

// Unreadable returns the reasons why a reader with the schema s can't read all values of the schema writer, each with
// its path. The result is empty if the schemas are compatible. If compatibility can't be decided, that fact is returned
// as a reason.
func (s *Schema) Unreadable(writer *Schema) []string {
	if s.Type != writer.Type {
		return []string{fmt.Sprintf("the reader's schema is %s, and the writer's is %s", s.Type, writer.Type)}
	}
	c := &comparison{results: map[pair]bool{}}
	if err := c.run(s.format, writer.format); err != nil {
		return []string{err.Error()}
	}
	if c.steps > maxSteps {
		return []string{"the schemas are too complex to be compared"}
	}
	return c.differences
}

// comparison collects the differences between a reader's schema and a writer's.
type comparison struct {
	differences  []string
	failures     int // counts all differences, including the unreported ones
	path         []string
	steps, depth int
	quiet        bool // fits is trying an alternative, so differences are not reported
	results      map[pair]bool
	assumed      []pair // pairs that are compatible if the enclosing ones are
}

// pair is the key under which once memoizes the comparison of two types.
type pair struct {
	reader, writer any
	quiet          bool
}

func (c *comparison) run(reader, writer format) (err error) {
	defer refusePanic(&err)
	reader.compare(c, writer)
	return nil
}

// differ records an incompatibility at the current path.
func (c *comparison) differ(format string, args ...any) {
	if c.failures++; !c.quiet && len(c.differences) < maxDifferences {
		position := "/"
		for _, name := range c.path {
			position += fmt.Sprintf("%.100s/", name)
			if len(position) > 500 {
				break
			}
		}
		c.differences = append(c.differences, fmt.Sprintf("at /%s: %.500s", strings.Trim(position, "/"), fmt.Sprintf(format, args...)))
	}
}

// spend charges steps to the work budget, and reports whether the comparison may continue.
func (c *comparison) spend(steps int) bool {
	if c.steps += steps; c.depth > maxPairDepth {
		c.steps = maxSteps + 1
	}
	return c.steps <= maxSteps
}

// at calls compare with name appended to the current path.
func (c *comparison) at(name string, compare func()) {
	outer := c.path
	c.path = append(outer, name)
	compare()
	c.path = outer
}

// fits reports whether compare finds no difference. Any differences that compare finds are discarded.
func (c *comparison) fits(compare func()) bool {
	quiet, before := c.quiet, c.failures
	c.quiet = true
	compare()
	ok := c.failures == before
	c.quiet, c.failures = quiet, before
	return ok
}

// once compares two types, and memoizes the result. A recursive occurrence of the pair is assumed to be compatible. If
// that turns out to be wrong, the results that rest on the assumption are discarded.
func (c *comparison) once(reader, writer any, compare func()) {
	key := pair{reader, writer, c.quiet}
	if ok, known := c.results[key]; !c.spend(1) || known {
		if !ok {
			c.failures++
		}
		return
	}
	before, outer := c.failures, len(c.assumed)
	c.results[key] = true
	c.depth++
	compare()
	c.depth--
	if c.failures == before {
		c.assumed = append(c.assumed, key)
		return
	}
	for _, inner := range c.assumed[outer:] {
		delete(c.results, inner)
	}
	clear(c.assumed[outer:])
	c.results[key], c.assumed = false, c.assumed[:outer]
}
