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

// Unreadable returns the reasons why a reader with the schema s can't read all values that were written with another
// one, each with its path. There are none if it can. Where that can't be decided, this is given as a reason.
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
	failures     int // also those that are not among the differences
	path         []string
	steps, depth int
	quiet        bool // an alternative is being tried
	results      map[pair]bool
	assumed      []pair // pairs that are compatible if the enclosing ones are
}

type pair struct {
	reader, writer any
	quiet          bool
}

func (c *comparison) run(reader, writer format) (err error) {
	defer refusePanic(&err)
	reader.compare(c, writer)
	return nil
}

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

// spend counts steps, and reports whether the comparison goes on.
func (c *comparison) spend(steps int) bool {
	if c.steps += steps; c.depth > maxPairDepth {
		c.steps = maxSteps + 1
	}
	return c.steps <= maxSteps
}

// at compares the parts with a name.
func (c *comparison) at(name string, compare func()) {
	outer := c.path
	c.path = append(outer, name)
	compare()
	c.path = outer
}

// fits reports whether compare finds no difference. The differences do not count.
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
