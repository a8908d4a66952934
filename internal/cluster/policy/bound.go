package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// Bound limits one topic config. A number has Min, Max or both, and any other config has Allowed. The values are in
// Kafka's form, such as 604800000 for seven days.
type Bound struct {
	// Min and Max are inclusive. An unlimited retention is above every number.
	Min string `json:"min,omitempty"`
	Max string `json:"max,omitempty"`
	// Allowed has the permitted values. A list such as cleanup.policy needs at least one element, and each must be here.
	Allowed []string `json:"allowed,omitempty"`
}

func isNumber(def *config.Def) bool {
	return slices.Contains([]config.Type{config.Short, config.Int, config.Long, config.Double}, def.Type)
}

func (b Bound) check(name string) error {
	def, err := config.Topics.Find(name)
	if err != nil {
		return err
	}

	hasRange := b.Min != "" || b.Max != ""
	switch {
	case isNumber(def) && (!hasRange || len(b.Allowed) > 0):
		return fmt.Errorf("%s is a number: give it min, max or both", name)
	case !isNumber(def) && (hasRange || len(b.Allowed) == 0):
		return fmt.Errorf("%s is not a number: list its allowed values", name)
	}

	for _, value := range b.values() {
		if err := def.Validate(value); err != nil {
			return err
		}
		if err := checkText("the bound of "+name, value, maxPattern); err != nil {
			return err
		}
		if def.Type == config.List && len(config.SplitList(value)) != 1 {
			return fmt.Errorf("%s is a list: name each allowed element on its own, and not %q", name, value)
		}
	}

	if b.Min != "" && !b.admits(name, normalized(name, b.Min)) {
		return fmt.Errorf("the minimum of %s is above its maximum", name)
	}
	return nil
}

// values returns all values that the bound names.
func (b Bound) values() []string {
	limits := slices.DeleteFunc([]string{b.Min, b.Max}, func(limit string) bool { return limit == "" })
	return append(limits, b.Allowed...)
}

// admits reports whether a normalized value is within the bound.
func (b Bound) admits(name, value string) bool {
	return !b.below(name, value) && !b.above(name, value) && len(b.forbidden(name, value)) == 0
}

// worsens reports whether a change between two normalized values ends outside the bound, and further outside than before.
func (b Bound) worsens(name, before, after string) bool {
	switch {
	case b.below(name, after):
		return compare(after, before) < 0
	case b.above(name, after):
		return compare(after, before) > 0
	}

	had := b.forbidden(name, before)
	return slices.ContainsFunc(b.forbidden(name, after), func(value string) bool { return !slices.Contains(had, value) })
}

func (b Bound) below(name, value string) bool {
	return b.Min != "" && compare(value, normalized(name, b.Min)) < 0
}

func (b Bound) above(name, value string) bool {
	return b.Max != "" && compare(value, normalized(name, b.Max)) > 0
}

// forbidden returns the normalized value, or those elements of a list, that Allowed lacks.
func (b Bound) forbidden(name, value string) []string {
	if len(b.Allowed) == 0 {
		return nil
	}

	elements := []string{value}
	if typeOf(name) == config.List && value != "" {
		elements = config.SplitList(value)
	}
	return slices.DeleteFunc(elements, func(element string) bool {
		return slices.ContainsFunc(b.Allowed, func(allowed string) bool { return normalized(name, allowed) == element })
	})
}

// Describe words the bound of a config, such as "at most 30d".
func (b Bound) Describe(name string) string {
	switch {
	case len(b.Allowed) > 0:
		return strings.Join(b.Allowed, " or ")
	case b.Min == "":
		return "at most " + Show(name, b.Max)
	case b.Max == "":
		return "at least " + Show(name, b.Min)
	}
	return Show(name, b.Min) + " to " + Show(name, b.Max)
}

// compare orders two numbers. Integers are compared exactly.
func compare(a, b string) int {
	x, errX := strconv.ParseInt(a, 10, 64)
	y, errY := strconv.ParseInt(b, 10, 64)
	if errX == nil && errY == nil {
		return cmp.Compare(x, y)
	}

	// Both values were validated as numbers, so at least one is a fraction.
	f, _ := strconv.ParseFloat(a, 64)
	g, _ := strconv.ParseFloat(b, 64)
	return cmp.Compare(f, g)
}
