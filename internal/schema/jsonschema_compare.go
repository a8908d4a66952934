package schema

import (
	"encoding/json"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"strings"
)

// A reader's JSON Schema is compatible with a writer's if it admits every value that the writer's admits. So each
// constraint of the reader must follow from one of the writer. There is one exception: the branches of a oneOf are
// taken to exclude each other, so that a branch can be added.

// kinds is a set of the kinds of values. A number is an integer or a fraction.
type kinds uint8

const (
	nulls kinds = 1 << iota
	booleans
	integers
	fractions
	stringKind
	arrays
	objects
	allKinds = objects<<1 - nulls
)

var kindNames = []string{"null", "boolean", "integer", "number", "string", "array", "object"}

func kindsOf(r *rule) (k kinds) {
	if r.Bool != nil && !*r.Bool {
		return 0
	}
	if r.Types == nil {
		return allKinds
	}
	for _, name := range r.Types.ToStrings() {
		k |= 1 << slices.Index(kindNames, name)
	}
	if k&fractions != 0 {
		k |= integers
	}
	return k
}

func (k kinds) String() string {
	var names []string
	for i, name := range kindNames {
		if k&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// written describes the values that a writer may have at one path. Each value has one of the kinds, satisfies all the
// rules, and satisfies one branch of each choice (an anyOf or a oneOf).
type written struct {
	kinds   kinds
	rules   []*rule
	choices [][]*rule
}

func (w written) some(holds func(*rule) bool) bool { return slices.ContainsFunc(w.rules, holds) }

// jsonComparison is a comparison of JSON Schemas.
type jsonComparison struct {
	*comparison
	reader, writer *jsonSchema
}

func (s *jsonSchema) compare(c *comparison, writer format) {
	w := writer.(*jsonSchema)
	jsonComparison{c, s, w}.compareRules(s.root, w.root)
}

// narrow adds rules to w, together with the rules that they include through $ref and allOf.
func (c jsonComparison) narrow(w written, rules ...*rule) written {
	for _, r := range rules {
		if r == nil || !c.spend(1+len(w.rules)/8) || slices.Contains(w.rules, r) {
			continue
		}
		w.kinds, w.rules = w.kinds&kindsOf(r), append(slices.Clip(w.rules), r)
		for _, choice := range [][]*rule{r.AnyOf, r.OneOf} {
			if len(choice) > 0 {
				w.choices = append(slices.Clip(w.choices), choice)
			}
		}
		w = c.narrow(c.narrow(w, r.Ref), r.AllOf...)
	}
	return w
}

// compareRules compares the reader's rule for a path in a value with all rules of the writer for it.
func (c jsonComparison) compareRules(r *rule, writer ...*rule) {
	var key []byte
	for _, w := range writer {
		key = fmt.Appendf(key, "%p", w)
	}
	c.once(r, string(key), func() { c.admits(r, c.narrow(written{kinds: allKinds}, writer...)) })
}

// follows reports whether the writer's rules imply the rule r. It records no difference.
func (c jsonComparison) follows(r *rule, writer ...*rule) bool {
	return c.fits(func() { c.compareRules(r, writer...) })
}

// admits records a difference for each way in which the reader's rule r may reject a value that w describes.
func (c jsonComparison) admits(r *rule, w written) {
	c.depth++
	defer func() { c.depth-- }()
	if r == nil || w.kinds == 0 || !c.spend(1) || w.some(func(o *rule) bool { return c.same(r, o) }) {
		return
	}
	if len(w.choices) > 0 {
		for _, branch := range w.choices[0] {
			c.admits(r, c.narrow(written{w.kinds, w.rules, w.choices[1:]}, branch))
		}
		return
	}
	if c.listed(r, w) {
		return
	}
	switch more := w.kinds &^ kindsOf(r); {
	case kindsOf(r) == 0:
		c.differ("the writer may have a value here, and the reader admits none")
		return
	case more != 0 && len(w.rules) == 0:
		c.differ(`the writer's schema is open, so it may have any value here, and the reader admits only %s; `+
			`properties can be added to a schema with "additionalProperties": false`, kindsOf(r))
		return
	case more != 0:
		c.differ("the writer may have %s, and the reader admits only %s", more, kindsOf(r))
	case listingOf(r) != nil:
		c.differ("the reader admits only the values that it lists, and the writer lists none")
	}
	w.kinds &= kindsOf(r)
	c.combined(r, w)
	if w.kinds&(integers|fractions) != 0 {
		c.numbers(r, w)
	}
	if w.kinds&stringKind != 0 {
		c.counts(r, w, "Length", func(o *rule) (*int, *int) { return o.MinLength, o.MaxLength })
		c.checkConstraint(r.Pattern != nil, "pattern", w, func(o *rule) bool { return o.Pattern != nil && o.Pattern.String() == r.Pattern.String() })
	}
	if w.kinds&arrays != 0 {
		c.arrays(r, w)
	}
	if w.kinds&objects != 0 {
		c.objects(r, w)
	}
}

// checkConstraint reports a keyword of the reader as a difference, unless a rule of the writer implies it.
func (c jsonComparison) checkConstraint(has bool, keyword string, w written, follows func(*rule) bool) {
	if has && !w.some(follows) {
		c.differ("the reader's %s is new, stricter or different, so it may refuse values of the writer", keyword)
	}
}

// listed reports whether the writer restricts its values with an enum or a const. If so, it checks each of these values
// against the reader's rule.
func (c jsonComparison) listed(r *rule, w written) bool {
	var shortest *listing
	for _, o := range w.rules {
		if l := listingOf(o); l != nil && (shortest == nil || len(l.values) < len(shortest.values)) {
			shortest = l
		}
	}
	if shortest == nil {
		return false
	}
	values := shortest.values
	c.spend(shortest.steps)
	for i := 0; i < len(values) && c.spend(0); i++ {
		var refused, unwritten bool
		c.evaluate(c.reader, func() { refused = c.reader.validate(r, values[i]) != nil })
		if refused {
			c.evaluate(c.writer, func() { unwritten = w.some(func(o *rule) bool { return c.writer.validate(o, values[i]) != nil }) })
		}
		if refused && !unwritten {
			text, _ := json.Marshal(values[i]) // a value that came from JSON always encodes
			c.differ("the writer may have %.100s, which the reader refuses", text)
		}
	}
	return true
}

func (c jsonComparison) evaluate(s *jsonSchema, f func()) {
	if !c.spend(0) {
		return
	}
	steps, err := s.evaluate(f)
	if c.spend(steps); err != nil {
		c.differ("%v", err)
	}
}

// combined compares the keywords that apply further rules to the same value.
func (c jsonComparison) combined(r *rule, w written) {
	for _, part := range append([]*rule{r.Ref}, r.AllOf...) {
		c.admits(part, w)
	}
	for _, choice := range [][]*rule{r.AnyOf, r.OneOf} {
		for k := nulls; k <= objects && len(choice) > 0; k <<= 1 {
			if w.kinds&k != 0 {
				c.choose(choice, written{kinds: k, rules: w.rules})
			}
		}
	}
	c.checkConstraint(r.Not != nil && kindsOf(r.Not)&w.kinds != 0, "not", w, func(o *rule) bool { return o.Not != nil && c.follows(o.Not, r.Not) })
	c.checkConstraint(r.If != nil, "if, then or else", w, func(o *rule) bool {
		return c.same(r.If, o.If) && c.follows(r.Then, o.Then) && c.follows(r.Else, o.Else)
	})
	if r.DynamicRef != nil || r.RecursiveRef != nil || r.UnevaluatedItems != nil || r.UnevaluatedProperties != nil && combines(r) {
		c.differ("a changed schema with dynamic references, or with unevaluated items or properties, can't be compared")
	}
}

// combines reports whether a rule applies further rules to the same value, such as through $ref or allOf.
func combines(r *rule) bool {
	return r.Ref != nil || r.DynamicRef != nil || r.RecursiveRef != nil || r.If != nil ||
		len(r.AllOf)+len(r.AnyOf)+len(r.OneOf)+len(r.DependentSchemas)+len(r.Dependencies) > 0
}

// choose looks for a branch of the reader that admits the writer's values of one kind.
func (c jsonComparison) choose(choice []*rule, w written) {
	near := slices.DeleteFunc(slices.Clone(choice), func(r *rule) bool { return c.narrow(written{kinds: w.kinds}, r).kinds == 0 })
	if len(near) == 1 {
		c.admits(near[0], w)
	} else if !slices.ContainsFunc(near, func(r *rule) bool { return c.fits(func() { c.admits(r, w) }) }) {
		c.differ("no branch of the reader's anyOf or oneOf admits every %s of the writer", w.kinds)
	}
}

func (c jsonComparison) numbers(r *rule, w written) {
	// beyond reports whether sign*(have-want) has at least the sign least.
	beyond := func(have, want *big.Rat, sign, least int) bool { return have != nil && sign*have.Cmp(want) >= least }
	c.checkConstraint(r.Minimum != nil, "minimum", w, func(o *rule) bool {
		return beyond(o.Minimum, r.Minimum, 1, 0) || beyond(o.ExclusiveMinimum, r.Minimum, 1, 0)
	})
	c.checkConstraint(r.Maximum != nil, "maximum", w, func(o *rule) bool {
		return beyond(o.Maximum, r.Maximum, -1, 0) || beyond(o.ExclusiveMaximum, r.Maximum, -1, 0)
	})
	c.checkConstraint(r.ExclusiveMinimum != nil, "exclusiveMinimum", w, func(o *rule) bool {
		return beyond(o.Minimum, r.ExclusiveMinimum, 1, 1) || beyond(o.ExclusiveMinimum, r.ExclusiveMinimum, 1, 0)
	})
	c.checkConstraint(r.ExclusiveMaximum != nil, "exclusiveMaximum", w, func(o *rule) bool {
		return beyond(o.Maximum, r.ExclusiveMaximum, -1, 1) || beyond(o.ExclusiveMaximum, r.ExclusiveMaximum, -1, 0)
	})
	divides := func(n *big.Rat) bool { return n != nil && new(big.Rat).Quo(n, r.MultipleOf).IsInt() }
	c.checkConstraint(r.MultipleOf != nil, "multipleOf", w, func(o *rule) bool {
		return divides(o.MultipleOf) || w.kinds&fractions == 0 && divides(big.NewRat(1, 1))
	})
}

// counts compares a pair of size limits, such as minItems and maxItems if what is "Items".
func (c jsonComparison) counts(r *rule, w written, what string, of func(*rule) (least, most *int)) {
	least, most := of(r)
	c.checkConstraint(least != nil && *least > 0, "min"+what, w, func(o *rule) bool { n, _ := of(o); return n != nil && *n >= *least })
	c.checkConstraint(most != nil, "max"+what, w, func(o *rule) bool { _, n := of(o); return n != nil && *n <= *most })
}

// constraintFields are the indexes of the fields of a rule that decide which values it admits.
var constraintFields = func() (indexes []int) {
	notes := strings.Fields("DraftVersion Location ID Anchor Format Title Description Default Comment ReadOnly WriteOnly Examples Deprecated")
	for _, f := range reflect.VisibleFields(reflect.TypeFor[rule]()) {
		if f.IsExported() && !slices.Contains(notes, f.Name) {
			indexes = append(indexes, f.Index[0])
		}
	}
	return indexes
}()

// same reports whether two rules differ in annotations only.
func (c jsonComparison) same(a, b *rule) bool {
	if a == b || a == nil || b == nil {
		return a == b
	}
	x, y := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
	return c.fits(func() {
		c.once(a, b, func() {
			if slices.ContainsFunc(constraintFields, func(i int) bool { return !c.equal(x.Field(i), y.Field(i)) }) {
				c.failures++
			}
		})
	})
}

// equal compares the values of a keyword.
func (c jsonComparison) equal(x, y reflect.Value) bool {
	if !x.IsValid() || !y.IsValid() || x.Type() != y.Type() {
		return false
	}
	if x.IsZero() || y.IsZero() || !c.spend(1) {
		return x.IsZero() == y.IsZero()
	}
	if x.Kind() == reflect.Interface {
		return c.equal(x.Elem(), y.Elem())
	}
	switch v := x.Interface().(type) {
	case *rule:
		return c.same(v, y.Interface().(*rule))
	case *listing:
		return v.checksum == y.Interface().(*listing).checksum
	case *pattern, *big.Rat:
		return fmt.Sprint(v) == fmt.Sprint(y.Interface())
	}
	switch x.Kind() {
	case reflect.Pointer:
		return c.equal(x.Elem(), y.Elem())
	case reflect.Struct:
		for i := range x.NumField() {
			if x.Field(i).CanInterface() && !c.equal(x.Field(i), y.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Slice, reflect.Map:
		if x.Len() != y.Len() || !c.spend(x.Len()) {
			return false
		}
		other := map[string]reflect.Value{} // keys may be patterns
		for key, item := range y.Seq2() {
			other[fmt.Sprint(key)] = item
		}
		for key, item := range x.Seq2() {
			if !c.equal(item, other[fmt.Sprint(key)]) {
				return false
			}
		}
		return true
	}
	return x.Equal(y)
}
