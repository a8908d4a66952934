package schema

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// The attributes that Avro defines. All others are properties, which are printed behind them.
var (
	typeAttributes  = []string{"type", "name", "namespace", "doc", "fields", "symbols", "items", "values", "size", "aliases"}
	enumAttributes  = append([]string{"default"}, typeAttributes...)
	fieldAttributes = []string{"name", "type", "doc", "default", "order", "aliases"}
)

// avroPrinter makes the JSON that Schema.toString of Avro's Java library makes.
type avroPrinter struct {
	defined map[*avroType]bool
	names   map[avroName]bool // the names of the types in defined
	// sorted sorts aliases and properties. bare makes the specification's Parsing Canonical Form instead.
	sorted, bare bool
	// resolved writes imported types out at their first use.
	resolved bool
}

func (p avroPrinter) print(t *avroType) []byte { return p.printIn(style{doubles: true}, t) }

func (p avroPrinter) printIn(s style, t *avroType) []byte {
	p.defined = map[*avroType]bool{}
	p.names = map[avroName]bool{}
	return p.tree(t, "").append(nil, s)
}

func (t *avroType) print() (string, error) { return string(avroPrinter{}.print(t)), nil }

func (t *avroType) normal() []byte { return avroPrinter{sorted: true}.print(t) }

func (t *avroType) printNormalized() (string, error) { return string(t.normal()), nil }

func (t *avroType) looseForm() []byte {
	return avroPrinter{sorted: true}.printIn(style{byValue: true}, t)
}

// within returns how a name is written inside a namespace.
func (n avroName) within(space string) string {
	kinds := []string{"record", "enum", "fixed", "array", "map", "union"}
	if n.space != space || slices.Contains(avroPrimitives, n.name) || slices.Contains(kinds, n.name) {
		return n.full()
	}
	return n.name
}

func (p avroPrinter) tree(t *avroType, space string) *tree {
	out, attributes := &tree{kind: '{'}, typeAttributes
	switch {
	case t.kind == "union":
		out.kind = '['
		for _, branch := range t.branches {
			out.items = append(out.items, p.tree(branch, space))
		}
		return out
	case t.name == "":
		out.set("type", textTree(t.kind))
	case p.bare && p.defined[t]:
		return textTree(t.full())
	case p.bare:
		out.set("name", textTree(t.full()))
		out.set("type", textTree(t.kind))
	case p.defined[t], t.imported && (!p.resolved || p.names[t.avroName]):
		return textTree(t.within(space))
	default:
		out.set("type", t.source.get("type"))
		out.set("name", textTree(t.name))
		if t.space != space {
			out.set("namespace", textTree(t.space))
		}
		p.copyText(out, t.source, "doc")
	}
	p.defined[t] = true
	p.names[t.avroName] = true
	switch t.kind {
	case "array":
		out.set("items", p.tree(t.item, space))
	case "map":
		out.set("values", p.tree(t.item, space))
	case "fixed":
		out.set("size", t.source.get("size"))
	case "enum":
		out.set("symbols", t.source.get("symbols"))
		p.copyText(out, t.source, "default")
		attributes = enumAttributes
	case "record":
		fields := &tree{kind: '['}
		for _, f := range t.fields {
			fields.items = append(fields.items, p.field(f, t.space))
		}
		out.set("fields", fields)
	}
	if !p.bare {
		p.copyProperties(out, t.source, attributes)
		var aliases []string
		for _, alias := range t.aliases {
			aliases = append(aliases, alias.within(t.space))
		}
		out.set("aliases", p.aliases(aliases))
	}
	if len(out.keys) == 1 {
		return out.items[0]
	}
	return out
}

func (p avroPrinter) field(f avroField, space string) *tree {
	out := &tree{kind: '{'}
	out.set("name", textTree(f.name))
	out.set("type", p.tree(f.of, space))
	if p.bare {
		return out
	}
	p.copyText(out, f.source, "doc")
	value := f.source.get("default")
	if value.is('"') && (f.of.kind == "float" || f.of.kind == "double") {
		if v, err := strconv.ParseFloat(value.text, 64); err == nil && !math.IsNaN(v) && !math.IsInf(v, 0) {
			value = &tree{kind: '0', text: strconv.FormatFloat(v, 'e', -1, 64)}
		}
	}
	out.set("default", p.value(value))
	if order := strings.ToLower(f.source.str("order")); order != "" && order != "ascending" {
		out.set("order", textTree(order))
	}
	out.set("aliases", p.aliases(f.aliases))
	p.copyProperties(out, f.source, fieldAttributes)
	return out
}

func (p avroPrinter) copyText(out, source *tree, key string) {
	if v := source.get(key); v.is('"') && !p.bare {
		out.set(key, v)
	}
}

func (p avroPrinter) copyProperties(out, source *tree, attributes []string) {
	keys := source.keys
	if p.sorted {
		keys = slices.Sorted(slices.Values(keys))
	}
	for _, key := range keys {
		if !slices.Contains(attributes, key) {
			out.set(key, p.value(source.get(key)))
		}
	}
}

// value returns the value of a property or a default, which may be nil.
func (p avroPrinter) value(v *tree) *tree {
	if v == nil || !p.sorted || len(v.items) == 0 {
		return v
	}
	sorted, _ := parseTree(string(v.append(nil, style{sorted: true}))) // Parsing can't fail a second time.
	return sorted
}

// aliases returns a list that has each name once, nil for none.
func (p avroPrinter) aliases(names []string) *tree {
	if len(names) == 0 {
		return nil
	}
	if p.sorted {
		names = slices.Sorted(slices.Values(names))
	}
	var once tree
	for _, name := range names {
		once.set(name, textTree(name))
	}
	return &tree{kind: '[', items: once.items}
}
