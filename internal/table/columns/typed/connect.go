package typed

import (
	"bytes"
	"encoding/json"
	"strings"
)

// connectScalars has the names that Kafka Connect's converters give to its primitive types.
var connectScalars = map[string]Kind{
	"boolean": Bool, "int8": Int, "int16": Int, "int32": Int, "int64": Long,
	"float": Float, "float32": Float, "double": Double, "float64": Double, "string": String, "bytes": Binary,
}

// connectSchema is the schema in an envelope.
type connectSchema struct {
	Type       string            `json:"type"`
	Name       string            `json:"name"`
	Field      string            `json:"field"`
	Parameters map[string]string `json:"parameters"`
	Fields     []*connectSchema  `json:"fields"`
	Items      *connectSchema    `json:"items"`
	Keys       *connectSchema    `json:"keys"`
	Values     *connectSchema    `json:"values"`
}

// CompileConnect returns the Format of an envelope's payload, or nil if the text is no schema of Kafka Connect.
func CompileConnect(text []byte) *Format {
	var s connectSchema
	if err := json.Unmarshal(text, &s); err != nil {
		return nil
	}
	t := s.compile()
	if t == nil {
		return nil
	}
	return jsonFormat(t, len(text)+partMemory*bytes.Count(text, []byte("{")))
}

// compile returns nil for an invalid schema.
func (s *connectSchema) compile() *Type {
	if s == nil {
		return nil
	}
	wire := s.wireType()
	if wire == nil {
		return nil
	}
	return connectLogical(s.Name, wire, func(name string) string { return s.Parameters[name] })
}

func (s *connectSchema) wireType() *Type {
	switch s.Type {
	case "struct":
		return s.structType()
	case "map":
		return s.mapType()
	case "array":
		if item := s.Items.compile(); item != nil {
			return &Type{Kind: List, Item: item}
		}
	}
	if kind, ok := connectScalars[s.Type]; ok {
		return &Type{Kind: kind}
	}
	return nil
}

func (s *connectSchema) structType() *Type {
	t := &Type{Kind: Struct}
	for _, f := range s.Fields {
		field := f.compile()
		if field == nil {
			return nil
		}
		t.addProperty(f.Field, field)
	}
	if len(t.indexes) < len(t.Fields) {
		return nil // Two fields have the same name.
	}
	return t
}

// mapType returns a Map if the keys are strings. Other keys may be null or nested, and are written in a list of pairs.
func (s *connectSchema) mapType() *Type {
	key := s.Keys.compile()
	value := s.Values.compile()
	if key == nil || value == nil {
		return nil
	}
	if s.Keys.Type == "string" {
		return &Type{Kind: Map, Item: Entry(&Type{Kind: String}, value)}
	}
	pair := Entry(key, value)
	pair.tuple = true
	return &Type{Kind: List, Item: pair}
}

// connectLogical is named for the qualified names only. A title such as "date" is not Avro's logical type.
func connectLogical(name string, wire *Type, parameter func(string) string) *Type {
	if !strings.Contains(name, ".") {
		return wire
	}
	return named(name, wire, parameter)
}
