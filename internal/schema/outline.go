package schema

// Outline is the structure of an Avro schema or a JSON Schema, with all references resolved. The outline of a recursive
// schema has cycles. That of a JSON Schema is an approximation: valid values may have more properties or other types.
type Outline struct {
	// Kind is an Avro type, such as "long", "record" or "union". For a JSON Schema it is "record", "map", "array",
	// "string", "integer", "number", "boolean" or "any".
	Kind     string
	Name     string         // what identifies an Avro type as a union branch
	Fields   []OutlineField // in the order of the text
	Item     *Outline       // of an array or a map
	Branches []*Outline
	Symbols  []string
	sources  []*tree
}

// OutlineField is a field of a record, or a property of an object.
type OutlineField struct {
	Name string
	Type *Outline
}

// Attribute returns the string or the number that the type's definition has under a path of keys, or "".
func (o *Outline) Attribute(path ...string) string {
	for _, t := range o.sources {
		for _, key := range path {
			t = t.member(key)
		}
		if t.is('"') || t.is('0') {
			return t.text
		}
	}
	return ""
}

// member is like get, but t may be nil.
func (t *tree) member(key string) *tree {
	if !t.is('{') {
		return nil
	}
	return t.get(key)
}

// Outline returns the schema's structure. It returns nil for Protobuf, whose structure comes from Message.
func (s *Schema) Outline() *Outline {
	switch f := s.format.(type) {
	case *avroType:
		return f.outline(map[*avroType]*Outline{})
	case *jsonSchema:
		o := jsonOutliner{schema: f, known: map[*rule]*Outline{}, documents: map[string]*tree{}}
		return o.outline(f.root)
	}
	return nil
}

func (t *avroType) outline(known map[*avroType]*Outline) *Outline {
	if t == nil || known[t] != nil {
		return known[t]
	}
	o := &Outline{Kind: t.kind, Name: t.label(), Symbols: t.symbols, sources: []*tree{t.source}}
	known[t] = o
	o.Item = t.item.outline(known)
	for _, f := range t.fields {
		o.Fields = append(o.Fields, OutlineField{f.name, f.of.outline(known)})
	}
	for _, branch := range t.branches {
		o.Branches = append(o.Branches, branch.outline(known))
	}
	return o
}
