package schema

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// maxOutlineSteps bounds the work on an outline, because allOf can repeat a rule's properties in each other rule. The
// rules beyond it have the kind "any".
const maxOutlineSteps = 100_000

// jsonOutliner makes the Outline of a JSON Schema.
type jsonOutliner struct {
	schema    *jsonSchema
	known     map[*rule]*Outline
	documents map[string]*tree // the imports, by their addresses
	steps     int
}

func (j *jsonOutliner) outline(r *rule) *Outline {
	if r == nil || j.steps > maxOutlineSteps {
		return &Outline{Kind: "any"}
	}
	all := j.conjuncts(nil, r)
	// All references to an object share its outline, so that recursion shows as a cycle.
	if objects := slices.DeleteFunc(slices.Clone(all), func(r *rule) bool { return len(r.Properties) == 0 }); len(objects) == 1 {
		r = objects[0]
	}
	if o := j.known[r]; o != nil {
		return o
	}
	o := &Outline{Kind: "any"}
	j.known[r] = o
	var kind string
	var item, additional *rule
	for _, part := range all {
		o.sources = append(o.sources, j.source(part))
		kind = cmp.Or(kind, declaredKind(part))
		if len(part.PrefixItems) == 0 {
			each, _ := part.Items.(*rule)
			item = cmp.Or(item, each, part.Items2020)
		}
		other, _ := part.AdditionalProperties.(*rule)
		additional = cmp.Or(additional, other)
	}
	switch kind {
	case "array":
		o.Kind = kind
		o.Item = j.outline(item)
	case "object", "":
		j.addProperties(o, all)
		if len(o.Fields) > 0 {
			o.Kind = "record"
		} else if additional != nil {
			o.Kind = "map"
			o.Item = j.outline(additional)
		}
	default:
		o.Kind = kind
	}
	return o
}

// conjuncts appends r and the other rules that apply to each of its values except null.
func (j *jsonOutliner) conjuncts(all []*rule, r *rule) []*rule {
	j.steps++
	if r == nil || slices.Contains(all, r) {
		return all
	}
	all = append(all, r)
	for _, part := range append([]*rule{r.Ref}, r.AllOf...) {
		all = j.conjuncts(all, part)
	}
	branches := slices.DeleteFunc(slices.Concat(r.OneOf, r.AnyOf), func(branch *rule) bool {
		return branch.Types != nil && slices.Equal(branch.Types.ToStrings(), []string{"null"})
	})
	if len(branches) == 1 {
		return j.conjuncts(all, branches[0])
	}
	return all
}

// declaredKind returns the only type except null that a rule names, "any" if there are several, and "" if it says
// nothing about types.
func declaredKind(r *rule) string {
	if r.Types == nil {
		notText := func(v any) bool {
			_, ok := v.(string)
			return !ok && v != nil
		}
		if l := listingOf(r); l != nil && !slices.ContainsFunc(l.values, notText) {
			return "string"
		}
		return ""
	}
	names := r.Types.ToStrings()
	fractions := slices.Contains(names, "number")
	names = slices.DeleteFunc(names, func(name string) bool { return name == "null" || name == "integer" && fractions })
	if len(names) != 1 {
		return "any"
	}
	return names[0]
}

// addProperties adds the properties of all rules, whose sources o has. The first definition of a name counts.
func (j *jsonOutliner) addProperties(o *Outline, all []*rule) {
	seen := map[string]bool{}
	for i, part := range all {
		j.steps += len(part.Properties)
		names := slices.Sorted(maps.Keys(part.Properties))
		if written := o.sources[i].member("properties"); written != nil {
			slices.SortStableFunc(names, func(a, b string) int { return written.indexOf(a) - written.indexOf(b) })
		}
		for _, name := range names {
			if !seen[name] {
				seen[name] = true
				o.Fields = append(o.Fields, OutlineField{name, j.outline(part.Properties[name])})
			}
		}
	}
}

var pointerEscapes = strings.NewReplacer("~1", "/", "~0", "~")

// source returns the JSON of a rule, or nil. A compiled rule lacks its format, unknown keywords, and the order of its
// properties.
func (j *jsonOutliner) source(r *rule) *tree {
	location, err := url.PathUnescape(r.Location)
	if err != nil {
		return nil
	}
	address, pointer, _ := strings.Cut(location, "#")
	t := j.document(address)
	for _, step := range strings.Split(pointer, "/")[1:] {
		if i, err := strconv.Atoi(step); err == nil && t.is('[') && i >= 0 && i < len(t.items) {
			t = t.items[i]
		} else {
			t = t.member(pointerEscapes.Replace(step))
		}
	}
	return t
}

func (j *jsonOutliner) document(address string) *tree {
	if strings.HasPrefix(address, jsonBase) {
		return j.schema.source
	}
	if text, ok := importAt(j.schema.imports, address); ok && j.documents[address] == nil {
		j.documents[address], _ = parseTree(text) // The compiler has parsed it before.
	}
	return j.documents[address]
}
