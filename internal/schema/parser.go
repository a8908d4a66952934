package schema

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Parser parses schemas one after the other, such as the versions of a subject. It keeps the imports
// of the last schema, and does not parse them again for the next. The zero value is ready for use. It
// is not safe for concurrent use, but the schemas that it returns are.
type Parser struct {
	of      Type
	imports []Import
	// The field for the current Type caches the parsed imports, unless they are invalid.
	avro  avroParser
	json  *jsonCompiler
	proto protoImports
}

// ParseAs reads a schema. Each import must come after those that it depends on. A Protobuf file may also be a
// FileDescriptorProto in base64.
func ParseAs(of Type, text string, imports ...Import) (*Schema, error) {
	return new(Parser).Parse(of, text, imports...)
}

// Parse is ParseAs. The parser keeps imports, which the caller must not change.
func (p *Parser) Parse(of Type, text string, imports ...Import) (_ *Schema, err error) {
	defer refusePanic(&err)
	text = strings.TrimSpace(text)
	if err := Check(of, text, imports); err != nil {
		return nil, err
	}
	// Protobuf's files are kept one by one. The imports of the other types are parsed as a whole.
	if of != p.of || of != Protobuf && !slices.Equal(imports, p.imports) {
		*p = Parser{of: of, imports: imports}
	}
	s := &Schema{Type: of}
	switch of {
	case Avro:
		s.format, err = p.parseAvro(text)
	case JSON:
		s.format, err = p.parseJSONSchema(text)
	case Protobuf:
		s.format, err = p.parseProtobuf(text, imports)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Renew returns a schema that equals s, and shares its imports with the last parsed one if it can.
// Shared parts take no time in a comparison. Only JSON Schemas need this, because their compiler is
// replaced from time to time.
func (p *Parser) Renew(s *Schema) *Schema {
	old, ok := s.format.(*jsonSchema)
	if !ok || p.json == nil || p.json.budget <= 0 || p.json.evaluator == old.evaluator || !slices.Equal(old.imports, p.imports) {
		return s
	}
	if text, _ := old.print(); len(text) < p.json.budget {
		if renewed, err := p.Parse(JSON, text, old.imports...); err == nil {
			return renewed
		}
	}
	return s
}

// Check returns the errors of ParseAs that need no parser: those about the type and the size.
func Check(of Type, text string, imports []Import) error {
	imported := 0
	for _, i := range imports {
		imported += len(i.Text)
	}
	switch {
	case imported > maxImported:
		return fmt.Errorf("the schema imports %d bytes, and the limit is %d", imported, maxImported)
	case strings.TrimSpace(text) == "":
		return errors.New("the schema is empty")
	case len(text) > MaxText:
		return fmt.Errorf("the schema has %d bytes, and the limit is %d", len(text), MaxText)
	case of != Avro && of != JSON && of != Protobuf:
		return fmt.Errorf("the type %.40q is none of AVRO, JSON and PROTOBUF", of)
	}
	return nil
}

// byteMemory and descriptorMemory estimate the bytes of parser memory per byte of input, for a text and for a base64
// descriptor.
const byteMemory, descriptorMemory = 4, 80

// markMemory estimates the bytes of parser memory per punctuation character. These characters stand for the nodes of
// the syntax tree, which use most of the memory. The numbers follow the peak of the live heap for schemas with
// thousands of fields, messages, maps or enum values.
var markMemory = map[Type]map[string]int64{
	Avro:     {"{": 900, "[": 300, ",": 150},
	JSON:     {"{": 1600, "[": 300, ",": 250},
	Protobuf: {"{": 2000, "<": 4500, ";": 600, "=": 600, "[": 600, ",": 600, ":": 600, ".": 200, `"`: 100, "'": 100},
}

// Memory estimates how many bytes of memory are in use while a schema is parsed and printed.
func Memory(of Type, text string, imports ...Import) (bytes int64) {
	for _, i := range imports {
		bytes += Memory(of, i.Text)
	}
	if of == Protobuf && IsDescriptor(text) {
		return bytes + descriptorMemory*int64(len(text))
	}
	for mark, each := range markMemory[of] {
		bytes += each * int64(strings.Count(text, mark))
	}
	return bytes + byteMemory*int64(len(text))
}

// IsDescriptor reports whether a valid schema is a Protobuf descriptor in base64, and not a text.
func IsDescriptor(text string) bool { return !strings.ContainsAny(text, `{[";`) }
