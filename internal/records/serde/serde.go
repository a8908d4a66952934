// Package serde converts between text and the bytes of Kafka's standard serializers: those of the package
// org.apache.kafka.common.serialization, and the windowed keys of Kafka Streams.
//
// These bytes do not name their type, so the user chooses a Format. A Guesser can suggest one.
package serde

import (
	"encoding/json"
	"fmt"
	"strings"
)

// Help describes the names of formats.
const Help = "string, long, int, short, double, float, boolean, uuid or bytes (hex), each also after list:, time-windowed: or session-windowed:"

// Format is the serializer of a key or a value. The zero value stands for no choice, and must not decode or encode. A
// pointer to a Format is a command-line flag.
type Format struct {
	scalar    *scalar
	container *container // nil for a single value
}

// All returns all formats, those of single values first.
func All() (all []Format) {
	for _, c := range append([]*container{nil}, containers...) {
		for _, s := range scalars {
			all = append(all, Format{s, c})
		}
	}
	return all
}

// Set chooses the format with a name. An empty name stands for no choice.
func (f *Format) Set(name string) error {
	usual := strings.Replace(strings.ToLower(name), "integer", "int", 1)
	for _, known := range append(All(), Format{}) {
		if known.String() == usual {
			*f = known
			return nil
		}
	}
	return fmt.Errorf("there is no format %.40q: use %s", name, Help)
}

// Type names the flag's argument in a command's help.
func (Format) Type() string { return "format" }

// Chosen reports whether f is not the zero value.
func (f Format) Chosen() bool { return f.scalar != nil }

// String returns the name that Set takes.
func (f Format) String() string {
	switch {
	case !f.Chosen():
		return ""
	case f.container == nil:
		return f.scalar.name
	}
	return f.container.name + ":" + f.scalar.name
}

// Decode returns a single value as text, and a list or a windowed key as JSON. Null stays null. If the serializer can't
// have written b, Decode returns b and false.
func (f Format) Decode(b []byte) (text []byte, ok bool) {
	switch {
	case b == nil:
		return nil, true
	case f.container != nil:
		text, ok = f.container.decode(f.scalar, b)
	default:
		text, ok = f.scalar.text(b)
	}
	if !ok {
		return b, false
	}
	return text, true
}

// Encode is the reverse of Decode. It returns an error for lists and windowed keys.
func (f Format) Encode(text []byte) ([]byte, error) {
	if text == nil {
		return nil, nil
	}
	if f.container != nil {
		return nil, fmt.Errorf("the format %s can only be read", f)
	}
	b, err := f.scalar.encode(string(text))
	if err != nil {
		return nil, fmt.Errorf("%.40q does not fit the format %s", text, f)
	}
	return b, nil
}

// text decodes a single value.
func (s *scalar) text(b []byte) ([]byte, bool) {
	if s.size != 0 && len(b) != s.size {
		return nil, false
	}
	text, ok := s.decode(b)
	return []byte(text), ok
}

// json decodes a single value to JSON. NaN and the infinities become strings, because JSON has no such numbers.
func (s *scalar) json(b []byte) ([]byte, bool) {
	text, ok := s.text(b)
	if !ok || !s.quoted && json.Valid(text) {
		return text, ok
	}
	var quoted strings.Builder
	e := json.NewEncoder(&quoted)
	e.SetEscapeHTML(false)
	_ = e.Encode(string(text)) // A string always marshals.
	return []byte(strings.TrimSpace(quoted.String())), true
}
