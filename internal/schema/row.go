package schema

import (
	"errors"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/dynamicpb"
)

// EncodeRow is Encode for a table row, given as a JSON object whose values are the cells as strings. A cell stays a
// string if its field accepts that string. Otherwise the cell is parsed as JSON, and an empty cell becomes null or is
// left out.
func (s *Schema) EncodeRow(id uint32, row []byte) (_ []byte, err error) {
	defer refusePanic(&err)
	if !utf8.Valid(row) {
		return nil, errNotUTF8
	}

	cells, err := parseTree(string(row))
	if err != nil || !cells.is('{') {
		return nil, errors.New("the row is not a JSON object")
	}
	typed := &tree{kind: '{'}
	for i, column := range cells.keys {
		typed.set(column, s.typedCell(column, cells.items[i]))
	}
	return s.Encode(id, typed.append(nil, style{}))
}

// EncodeCell is EncodeRow for a single cell, such as a key. It is read as JSON, or else as a text.
func (s *Schema) EncodeCell(id uint32, cell []byte) ([]byte, error) {
	if encoded, err := s.Encode(id, cell); err == nil || errors.Is(err, errNotUTF8) {
		return encoded, err
	}
	return s.Encode(id, appendText(nil, string(cell)))
}

// typedCell returns the value of a cell, or nil if it has none.
func (s *Schema) typedCell(column string, cell *tree) *tree {
	if !cell.is('"') || s.format.takes(column, cell) {
		return cell
	}
	text := strings.TrimSpace(cell.text)
	if text == "" {
		if null := (&tree{kind: 'n', text: "null"}); s.format.takes(column, null) {
			return null
		}
		return nil
	}
	if word := strings.ToLower(text); word == "true" || word == "false" || word == "null" {
		text = word // Spreadsheets and databases write capitals.
	}
	if v, err := parseTree(text); err == nil {
		return v
	}
	return cell
}

func (t *avroType) takes(field string, v *tree) bool {
	if i, ok := t.indexes[field]; ok && t.kind == "record" {
		return t.fields[i].of.fits(v)
	}
	if t.kind == "map" {
		return t.item.fits(v)
	}
	return slices.ContainsFunc(t.branches, func(branch *avroType) bool { return branch.takes(field, v) })
}

func (t *avroType) fits(v *tree) bool {
	_, err := new(avroOutput).append(nil, t, v, 0)
	return err == nil
}

func (p *protoFile) takes(field string, v *tree) bool {
	of := p.message(nil)
	object := &tree{kind: '{', keys: []string{field}, items: []*tree{v}}
	options := protojson.UnmarshalOptions{AllowPartial: true, Resolver: anyTypes{p.types}, RecursionLimit: maxNesting}
	return of != nil && options.Unmarshal(object.append(nil, style{}), dynamicpb.NewMessage(of)) == nil
}

// takes validates an object with only this property, and ignores the errors about the object itself.
func (s *jsonSchema) takes(field string, v *tree) bool {
	var value any
	if v.is('"') {
		value = v.text
	}
	invalid, ok := errors.AsType[*jsonschema.ValidationError](s.check(map[string]any{field: value}))
	return !ok || !blamesProperty(invalid)
}

// blamesProperty reports whether a validation error is about a property's value rather than the object itself. For a
// oneOf or an anyOf, that must be true of every branch.
func blamesProperty(e *jsonschema.ValidationError) bool {
	if len(e.InstanceLocation) > 0 {
		return true
	}
	if path := e.ErrorKind.KeywordPath(); slices.Contains(path, "oneOf") || slices.Contains(path, "anyOf") {
		innocent := func(branch *jsonschema.ValidationError) bool { return !blamesProperty(branch) }
		return len(e.Causes) > 0 && !slices.ContainsFunc(e.Causes, innocent)
	}
	return slices.ContainsFunc(e.Causes, blamesProperty)
}
