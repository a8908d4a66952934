package schema

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strconv"
)

// This file compares what JSON Schemas say about the items of arrays and the properties of objects.

// nothing admits no value.
var nothing = &rule{Bool: new(bool)}

// asRule returns the rule of a keyword that may also be true or false.
func asRule(v any) *rule {
	if admits, ok := v.(bool); ok && !admits {
		return nothing
	}
	r, _ := v.(*rule)
	return r
}

// itemRules returns the rules for the first items, and the one for all others, in any draft.
func itemRules(r *rule) (first []*rule, rest *rule) {
	if first, ok := r.Items.([]*rule); ok {
		return first, asRule(r.AdditionalItems)
	}
	return r.PrefixItems, cmp.Or(r.Items2020, asRule(r.Items))
}

func itemRule(r *rule, i int) *rule {
	first, rest := itemRules(r)
	if i < len(first) {
		return first[i]
	}
	return rest
}

func (c jsonComparison) arrays(r *rule, w written) {
	c.counts(r, w, "Items", func(o *rule) (*int, *int) { return o.MinItems, o.MaxItems })
	c.checkConstraint(r.UniqueItems, "uniqueItems", w, func(o *rule) bool { return o.UniqueItems })
	c.checkConstraint(r.Contains != nil, "contains", w, func(o *rule) bool {
		return c.same(r.Contains, o.Contains) && reflect.DeepEqual(r.MinContains, o.MinContains) && reflect.DeepEqual(r.MaxContains, o.MaxContains)
	})
	listed := 0
	for _, o := range append([]*rule{r}, w.rules...) {
		first, _ := itemRules(o)
		listed = max(listed, len(first))
	}
	for i := 0; i <= listed && c.spend(len(w.rules)); i++ {
		var writer []*rule
		for _, o := range w.rules {
			if o.MaxItems != nil && *o.MaxItems <= i {
				return
			}
			writer = append(writer, itemRule(o, i))
		}
		name := strconv.Itoa(i)
		if i == listed {
			name = "*"
		}
		c.at(name, func() { c.compareRules(itemRule(r, i), writer...) })
	}
}

// otherProperties returns the rule for the properties that no name or pattern stands for.
func otherProperties(r *rule) *rule {
	if r.AdditionalProperties == nil && !combines(r) {
		return r.UnevaluatedProperties
	}
	return asRule(r.AdditionalProperties)
}

// propertyRules returns all that some rules of the schema s say about a property.
func (c jsonComparison) propertyRules(s *jsonSchema, name string, rules ...*rule) (out []*rule) {
	for _, r := range rules {
		before := len(out)
		if own := r.Properties[name]; own != nil {
			out = append(out, own)
		}
		c.evaluate(s, func() {
			for p, matched := range r.PatternProperties {
				if p.MatchString(name) {
					out = append(out, matched)
				}
			}
		})
		if len(out) == before {
			out = append(out, otherProperties(r))
		}
	}
	return out
}

func (c jsonComparison) objects(r *rule, w written) {
	c.counts(r, w, "Properties", func(o *rule) (*int, *int) { return o.MinProperties, o.MaxProperties })
	c.checkConstraint(r.PropertyNames != nil, "propertyNames", w, func(o *rule) bool { return c.follows(r.PropertyNames, o.PropertyNames) })
	names, required := slices.Collect(maps.Keys(r.Properties)), map[string]bool{}
	for _, o := range w.rules {
		names = slices.AppendSeq(names, maps.Keys(o.Properties))
		for _, name := range o.Required {
			required[name] = true
		}
	}
	c.spend(len(required) + len(r.Required))
	for _, name := range r.Required {
		if !required[name] {
			c.at(name, func() { c.differ("the reader requires this property, and the writer may leave it out") })
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if !c.spend(1) {
			return
		}
		c.at(name, func() {
			writer := c.propertyRules(c.writer, name, w.rules...)
			for _, own := range c.propertyRules(c.reader, name, r) {
				c.compareRules(own, writer...)
			}
		})
	}
	c.unnamed(r, w)
	c.dependencies(r, w, required)
}

func (c jsonComparison) patternRules(r *rule) map[string]*rule {
	out := map[string]*rule{}
	if c.spend(len(r.PatternProperties)) {
		for p, matched := range r.PatternProperties {
			out[p.String()] = matched
		}
	}
	return out
}

// unnamed compares the rules for properties that neither schema names. Different patterns are
// taken to overlap.
func (c jsonComparison) unnamed(r *rule, w written) {
	covers := func(own, o *rule, except map[string]*rule) bool {
		for text, matched := range c.patternRules(o) {
			if except[text] == nil && !c.follows(own, matched) {
				return false
			}
		}
		return c.follows(own, otherProperties(o))
	}
	patterns := c.patternRules(r)
	for _, text := range slices.Sorted(maps.Keys(patterns)) {
		c.checkConstraint(!c.follows(patterns[text]), "patternProperties "+text, w, func(o *rule) bool {
			if matched := c.patternRules(o)[text]; matched != nil {
				return c.follows(patterns[text], matched)
			}
			return covers(patterns[text], o, nil)
		})
	}
	own := otherProperties(r)
	c.checkConstraint(!c.follows(own), "additionalProperties", w, func(o *rule) bool { return covers(own, o, patterns) })
}

// dependents returns the other properties that an object must have, and the rules that it must satisfy, if it has the
// named property. It supports all drafts.
func dependents(r *rule, name string) ([]string, []*rule) {
	names, _ := r.Dependencies[name].([]string)
	return slices.Concat(names, r.DependentRequired[name]), []*rule{asRule(r.Dependencies[name]), r.DependentSchemas[name]}
}

func (c jsonComparison) dependencies(r *rule, w written, required map[string]bool) {
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(r.Dependencies)),
		slices.Sorted(maps.Keys(r.DependentRequired)), slices.Sorted(maps.Keys(r.DependentSchemas))) {
		names, rules := dependents(r, name)
		never := slices.Contains(c.propertyRules(c.writer, name, w.rules...), nothing)
		c.checkConstraint(!never, "dependency of "+name, w, func(o *rule) bool {
			have, obeyed := dependents(o, name)
			return c.spend(len(names)*len(have)/16) &&
				!slices.ContainsFunc(names, func(n string) bool { return !required[n] && !slices.Contains(have, n) }) &&
				!slices.ContainsFunc(rules, func(own *rule) bool { return !c.follows(own, obeyed...) })
		})
	}
}
