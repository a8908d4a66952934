package schema

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// This file parses Avro schemas. It is as lenient as other registries: it accepts names in any script, any namespace,
// defaults of the wrong type, and invalid logical types.

// maxAvroName bounds a name with its namespace, in bytes. The full name of each type repeats the namespace.
const maxAvroName = 500

var avroPrimitives = []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}

// avroName is the name of a record, an enum or a fixed.
type avroName struct{ space, name string }

// nameIn returns the name that a text means inside a namespace.
func nameIn(space, text string) avroName {
	if dot := strings.LastIndexByte(text, '.'); dot >= 0 {
		return avroName{text[:dot], text[dot+1:]}
	}
	return avroName{space, text}
}

func (n avroName) full() string {
	if n.space == "" {
		return n.name
	}
	return n.space + "." + n.name
}

// avroType is a parsed Avro type. All references to a named type share one avroType.
type avroType struct {
	kind string // a primitive, record, enum, fixed, array, map or union
	avroName
	aliases  []avroName
	source   *tree
	imported bool
	logical  string

	fields   []avroField
	symbols  []string
	indexes  map[string]int // the index of each field or symbol
	item     *avroType      // the element type of an array or a map
	branches []*avroType
	overlaps bool // the JSON of a value may fit several branches
	size     int  // the number of bytes of a fixed
}

type avroField struct {
	name    string
	of      *avroType
	aliases []string
	source  *tree
}

// label returns the name that identifies the type as a union branch: its full name, or else its kind.
func (t *avroType) label() string { return cmp.Or(t.full(), t.kind) }

func (t *avroType) describes(record string) bool {
	return t.label() == record || slices.ContainsFunc(t.branches, func(b *avroType) bool { return b.describes(record) })
}

// number returns an attribute that is a whole number.
func (t *avroType) number(key string) (n int, ok bool) {
	if v := t.source.get(key); v.is('0') {
		n, err := strconv.ParseInt(v.text, 10, 32)
		return int(n), err == nil
	}
	return 0, false
}

// avroParser has the names that are defined so far.
type avroParser map[avroName]*avroType

func (p *Parser) parseAvro(text string) (*avroType, error) {
	if p.avro == nil {
		imported := avroParser{}
		for _, i := range p.imports {
			if _, err := imported.text(i.Text); err != nil {
				return nil, fmt.Errorf("%s: %w", i.Name, err)
			}
			for _, t := range imported {
				t.imported = true
			}
		}
		p.avro = imported
	}
	return maps.Clone(p.avro).text(text)
}

// text parses the JSON text of a schema, and adds the named types that it defines to p.
func (p avroParser) text(text string) (*avroType, error) {
	source, err := parseTree(text)
	if err != nil && strings.Contains(text, "/") { // Avro's Java parser accepts comments
		source, err = parseTree(withoutComments(text))
	}
	if err != nil {
		return nil, err
	}
	return p.parse(source, "")
}

func (p avroParser) parse(source *tree, space string) (t *avroType, err error) {
	switch {
	case source.is('['):
		return p.union(source, space)
	case source.is('"'):
		return p.use(source, source.text, space)
	case !source.is('{') || source.str("type") == "":
		return nil, errors.New(`a type is missing: a name, a list of types, or an object with a name under "type"`)
	}
	t = &avroType{kind: source.str("type"), source: source, logical: source.str("logicalType")}
	switch t.kind {
	case "array":
		t.item, err = p.parse(source.get("items"), space)
	case "map":
		t.item, err = p.parse(source.get("values"), space)
	case "record", "error", "enum", "fixed":
		err = p.define(t, space)
	default:
		return p.use(source, t.kind, space)
	}
	return t, err
}

// use returns a primitive, or a type that was defined before.
func (p avroParser) use(source *tree, name, space string) (*avroType, error) {
	if slices.Contains(avroPrimitives, name) {
		return &avroType{kind: name, source: source, logical: source.str("logicalType")}, nil
	}
	if t := cmp.Or(p[nameIn(space, name)], p[nameIn("", name)]); t != nil {
		return t, nil
	}
	return nil, fmt.Errorf("unknown type %.100q: define it before its use, or add a reference", name)
}

func (p avroParser) union(source *tree, space string) (*avroType, error) {
	t, seen := &avroType{kind: "union", source: source}, map[string]bool{}
	for _, item := range source.items {
		branch, err := p.parse(item, space)
		switch {
		case err != nil:
			return nil, err
		case branch.kind == "union":
			return nil, errors.New("a union can't be the branch of a union")
		case seen[branch.label()]:
			return nil, fmt.Errorf("a union has %s twice", branch.label())
		}
		seen[branch.label()], t.branches = true, append(t.branches, branch)
	}
	t.overlaps = overlap(t.branches)
	return t, nil
}

// define parses a record, an enum or a fixed, and registers its name.
func (p avroParser) define(t *avroType, space string) error {
	if own := t.source.get("namespace"); own.is('"') {
		space = own.text
	}
	t.avroName, t.indexes = nameIn(space, t.source.str("name")), map[string]int{}
	if len(t.space)+len(t.name) > maxAvroName {
		return fmt.Errorf("the schema has a name with more than %d bytes", maxAvroName)
	}
	if have := p[t.avroName]; have != nil && !have.imported || slices.Contains(avroPrimitives, t.full()) {
		return fmt.Errorf("the type %s is defined twice", t.full())
	}
	p[t.avroName] = t
	aliases, err := texts(t.source, "aliases")
	if err = cmp.Or(checkAvroName(t.name), err); err != nil {
		return err
	}
	for _, alias := range aliases {
		t.aliases = append(t.aliases, nameIn(t.space, alias))
	}
	switch t.kind {
	case "fixed":
		var ok bool
		if t.size, ok = t.number("size"); !ok || t.size < 0 {
			return fmt.Errorf("the fixed %s needs a size", t.full())
		}
		return nil
	case "enum":
		return t.readSymbols()
	}
	t.kind = "record"
	return p.fields(t)
}

func (t *avroType) readSymbols() (err error) {
	if t.symbols, err = texts(t.source, "symbols"); err != nil || t.source.get("symbols") == nil {
		return fmt.Errorf("the enum %s needs a list of symbols", t.full())
	}
	for _, symbol := range t.symbols {
		if err := t.addMember(symbol); err != nil {
			return err
		}
	}
	if v := t.source.get("default"); v.is('"') && !slices.Contains(t.symbols, v.text) {
		return fmt.Errorf("the default of the enum %s is none of its symbols", t.full())
	}
	return nil
}

func (p avroParser) fields(t *avroType) (err error) {
	list := t.source.get("fields")
	if !list.is('[') {
		return fmt.Errorf("the record %s needs a list of fields", t.full())
	}
	for _, source := range list.items {
		f := avroField{name: source.str("name"), source: source}
		if err := t.addMember(f.name); err != nil {
			return err
		}
		if f.of, err = p.parse(source.get("type"), t.space); err == nil {
			f.aliases, err = texts(source, "aliases")
		}
		if !slices.Contains([]string{"", "ascending", "descending", "ignore"}, strings.ToLower(source.str("order"))) {
			err = errors.New("the order must be ascending, descending or ignore")
		}
		if err != nil {
			return fmt.Errorf("field %.100s: %w", f.name, err)
		}
		t.fields = append(t.fields, f)
	}
	return nil
}

// addMember adds the next field or symbol.
func (t *avroType) addMember(name string) error {
	if _, twice := t.indexes[name]; twice {
		return fmt.Errorf("%s has %.100s twice", t.full(), name)
	}
	t.indexes[name] = len(t.indexes)
	return checkAvroName(name)
}

func checkAvroName(name string) error {
	for i, c := range name {
		if c != '_' && !unicode.IsLetter(c) && (i == 0 || !unicode.IsDigit(c)) {
			return fmt.Errorf("%.100q is not a valid name: use letters, digits and _, and don't begin with a digit", name)
		}
	}
	if name == "" {
		return errors.New("a name is missing")
	}
	return nil
}

// texts returns the list of strings under a key, which may be missing.
func texts(source *tree, key string) (out []string, err error) {
	list := source.get(key)
	if list == nil {
		return nil, nil
	}
	if !list.is('[') || slices.ContainsFunc(list.items, func(v *tree) bool { return !v.is('"') }) {
		return nil, fmt.Errorf("%s must be a list of strings", key)
	}
	for _, v := range list.items {
		out = append(out, v.text)
	}
	return out, nil
}
