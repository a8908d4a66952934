package schema

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
)

// Generators and people write schemas that break their draft's rules, but whose meaning is clear. The compiler gets a
// repaired copy of such a schema. The stored text is not changed.

// The value of a keyword in schemaKeywords is a schema or a list of schemas. The value of a keyword in namingKeywords
// is an object that maps names to schemas.
var (
	schemaKeywords = strings.Fields(`additionalItems additionalProperties allOf anyOf contains contentSchema else if
		items not oneOf prefixItems propertyNames then unevaluatedItems unevaluatedProperties`)
	namingKeywords = strings.Fields("$defs definitions dependencies dependentSchemas patternProperties properties")
)

// annotations has a value of the right type for each keyword that does not constrain values.
var annotations = map[string]any{
	"title": "", "description": "", "$comment": "", "format": "", "contentEncoding": "", "contentMediaType": "",
	"examples": []any{}, "deprecated": false, "readOnly": false, "writeOnly": false,
}

// drafts has the words by which the address of a metaschema names a draft.
var drafts = []string{"draft-04", "draft-06", "draft-07", "draft/2019-09", "draft/2020-12"}

// repairer repairs one document in place.
type repairer struct {
	draft4 bool
	ids    map[string]bool
}

func repair(doc any, address string) {
	root, _ := doc.(map[string]any)
	base, err := url.Parse(address)
	if root == nil || err != nil {
		return
	}
	m := repairer{draft4: repairDraft(root) == drafts[0], ids: map[string]bool{}}
	m.schema(root, base)
}

// repairDraft replaces $schema by the address of the draft that it mentions, or else removes it.
func repairDraft(s map[string]any) (draft string) {
	given, _ := s["$schema"].(string)
	if strings.HasSuffix(strings.TrimSuffix(given, "#"), "//json-schema.org/schema") {
		return "" // This address means the latest draft.
	}
	delete(s, "$schema")
	for _, draft := range drafts {
		if strings.Contains(given, strings.TrimPrefix(draft, "draft/")) {
			s["$schema"] = "https://json-schema.org/" + draft + "/schema"
			return draft
		}
	}
	return ""
}

// schema repairs a schema or a list of schemas, including all nested schemas.
func (m repairer) schema(v any, base *url.URL) {
	list, _ := v.([]any)
	for _, item := range list {
		m.schema(item, base)
	}
	s, ok := v.(map[string]any)
	if !ok {
		return
	}
	repairDraft(s)
	repairLists(s)
	base = m.id(s, base)
	m.bound(s, "minimum", "exclusiveMinimum")
	m.bound(s, "maximum", "exclusiveMaximum")
	for keyword, example := range annotations {
		if reflect.TypeOf(s[keyword]) != reflect.TypeOf(example) {
			delete(s, keyword)
		}
	}
	for _, keyword := range namingKeywords {
		named, _ := s[keyword].(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(named)) {
			m.schema(named[name], base)
		}
	}
	for _, keyword := range schemaKeywords {
		m.schema(s[keyword], base)
	}
}

// repairLists removes repeated items, and an empty list of required properties.
func repairLists(s map[string]any) {
	for _, keyword := range []string{"enum", "required", "type"} {
		if list, ok := s[keyword].([]any); ok {
			seen := map[string]bool{}
			s[keyword] = slices.DeleteFunc(list, func(item any) bool {
				key := string(appendKey(nil, item))
				repeated := seen[key]
				seen[key] = true
				return repeated
			})
		}
	}
	if list, ok := s["required"].([]any); ok && len(list) == 0 {
		delete(s, "required")
	}
}

// id makes sure that only the first schema keeps a duplicate id, and returns the base of the addresses inside s.
func (m repairer) id(s map[string]any, base *url.URL) *url.URL {
	keyword := "$id"
	if m.draft4 {
		keyword = "id"
	}
	given, _ := s[keyword].(string)
	id, err := base.Parse(given)
	if given == "" || err != nil || strings.HasPrefix(id.Fragment, "/") || id.Fragment != "" && m.ids[id.String()] {
		delete(s, keyword) // A JSON pointer finds its schema without an id.
		return base
	}
	if m.ids[id.String()] {
		// The duplicate needs an id of its own, because the JSON pointers inside it are relative to it.
		id.RawQuery = fmt.Sprint("copy=", len(m.ids))
		s[keyword] = id.String()
	}
	m.ids[id.String()] = true
	return id
}

// bound converts an exclusive bound between the form of draft 4, a flag, and the later one, a number.
func (m repairer) bound(s map[string]any, inclusive, exclusive string) {
	switch given := s[exclusive].(type) {
	case bool:
		if s[inclusive] == nil || !given {
			delete(s, exclusive)
		} else if !m.draft4 {
			s[exclusive] = s[inclusive]
			delete(s, inclusive)
		}
	case json.Number:
		if m.draft4 && s[inclusive] == nil {
			s[inclusive] = given
			s[exclusive] = true
		}
	}
}
