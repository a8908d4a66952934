package search

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Field names a part of records, as the left side of a comparison does.
type Field struct {
	Name string
	path []string
}

// ParseField reads the name of a field.
func ParseField(name string) (Field, error) {
	f := Field{name, pathOf(name)}
	if len(f.path) == 0 || fieldToken.FindString(name) != name {
		return f, fmt.Errorf(`%.40q is not a field: write it like customer.id, items[0].sku, ["first name"] or header.trace`, name)
	}
	return f, nil
}

func pathOf(name string) (path []string) {
	for _, m := range step.FindAllStringSubmatch(name, -1) {
		path = append(path, m[1]+m[2])
	}
	return path
}

// header returns the name of the header that the field stands for, if it does.
func (f Field) header() (name string, ok bool) {
	if f.path[0] != "header" || len(f.path) == 1 {
		return "", false
	}
	return strings.Join(f.path[1:], "."), true
}

// In returns the field's content, which may be a part of the record, or nil if the record lacks it. Strings come without
// quotes. Of several headers with one name, the last counts.
func (f Field) In(r *kgo.Record) []byte {
	name, ok := f.header()
	if !ok {
		return f.of(r).text
	}
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == name {
			return h.Value
		}
	}
	return nil
}

// of finds the field in a record's key or value. A path may begin with that part, as in value.id. It may leave out
// envelopes, unless they have such a field themselves.
func (f Field) of(r *kgo.Record) value {
	if f.Name == "key" {
		if data := Unwrap(r.Key).Data; len(data) < len(r.Key) && decode(data).kind != nested { // as its row shows it
			return value{data, words}
		}
		return lookup(r.Key, nil)
	}
	v := lookup(r.Value, f.path)
	switch {
	case v.kind != absent:
	case f.path[0] == "key":
		v = lookupAnywhere(r.Key, f.path[1:])
	case f.path[0] == "value" || f.path[0] == "$":
		v = lookupAnywhere(r.Value, f.path[1:])
	default:
		v = lookupInside(r.Value, f.path)
	}
	return v
}

func lookupAnywhere(b []byte, path []string) value {
	v := lookup(b, path)
	if v.kind == absent {
		v = lookupInside(b, path)
	}
	return v
}

// Fields returns the fields that the search compares, in their order and with repetitions. s may be nil.
func (s *Search) Fields() (all []Field) {
	if s == nil {
		return nil
	}
	for _, c := range s.comparisons {
		all = append(all, Field{c.field, c.path})
	}
	if s.expression == nil && s.equation != nil {
		all = append(all, Field{s.equation.field, s.equation.path})
	}
	return all
}

// Index returns about where in b a text search matches, or -1. It is not exact, because a few letters change their
// length with their case. s may be nil.
func (s *Search) Index(b []byte) int {
	if s == nil || s.expression != nil {
		return -1
	}
	return min(bytes.Index(bytes.ToLower(b), s.text.lower), len(b))
}

// maxFieldDepth is how many levels of objects FieldNames lists.
const maxFieldDepth = 3

// FieldNames lists the fields of a record: those of the application's data, then those of its envelopes, its key and its
// headers. The result grows with the record, which may be truncated.
func FieldNames(r *kgo.Record) []string {
	var ofEnvelopes []string
	data := r.Value
	prefix := "value"
	hidden := []string{"key", "value", "header"} // At the start of a path, these names mean something else.
	for _, e := range envelopes(r.Value) {
		for name, raw := range members(data) {
			hidden = append(hidden, string(name))
			if string(name) != e.member && string(name) != "schema" {
				ofEnvelopes = append(ofEnvelopes, leaves(child("", string(name)), raw, 1)...)
			}
		}
		hidden = append(hidden, e.optional...)
		data = e.content
		prefix = e.member
	}
	var names []string
	for name, raw := range members(data) {
		parent := ""
		if slices.Contains(hidden, string(name)) {
			parent = prefix
		}
		names = append(names, leaves(child(parent, string(name)), raw, 1)...)
	}
	names = append(names, ofEnvelopes...)
	for name, raw := range members(Unwrap(r.Key).Data) {
		names = append(names, leaves(child("key", string(name)), raw, 1)...)
	}
	for _, h := range r.Headers {
		names = append(names, child("header", h.Key))
	}
	return slices.DeleteFunc(names, func(name string) bool {
		f, err := ParseField(name)
		return err != nil || f.In(r) == nil
	})
}

// leaves returns the names of the fields within a field, or its own name if it is no object.
func leaves(name string, raw []byte, depth int) (names []string) {
	if raw[0] != '{' || depth == maxFieldDepth {
		return []string{name}
	}
	for inner, content := range members(raw) {
		names = append(names, leaves(child(name, string(inner)), content, depth+1)...)
	}
	return names
}

var plainName = regexp.MustCompile(`^[\pL\pN_-]+$`)

// child returns the name of a member of the field parent, which is empty at the top.
func child(parent, member string) string {
	if !plainName.MatchString(member) {
		return parent + `["` + member + `"]`
	}
	return strings.TrimPrefix(parent+"."+member, ".")
}
