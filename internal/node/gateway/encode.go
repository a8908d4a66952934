package gateway

import (
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

// encodeBySubject serializes a part of all records with the latest schema of a subject, as chronik produce does. The
// arguments name the parameters for the subject and the Protobuf message. Without them it does nothing.
func (in *input) encodeBySubject(p part, subjectParam, messageParam string) error {
	x := in.x
	if !x.query.Has(subjectParam) && !x.query.Has(messageParam) {
		return nil
	}
	subject := x.query.Get(subjectParam)
	if subject == "" {
		return malformed("the subject is missing: give one such as %s=%.300s", subjectParam, p.subject(x.r.PathValue("topic")))
	}
	v, err := x.askRegistry(registry.Request{Method: "GET", Path: subjectPath(subject) + "/versions/latest"})
	if err != nil {
		return err
	}
	parsed, err := x.parseSchema(v)
	if err != nil {
		return err
	}
	if parsed, err = parsed.For(x.query.Get(messageParam)); err != nil {
		return unusableSchema(v, err)
	}
	return in.encode(p, v.ID, parsed.Encode)
}

// givenSchema is how a request of Confluent's API names the schema of a part. The id takes precedence.
type givenSchema struct {
	id   *int32
	text string
}

// encodeByGiven serializes a part of all records as Confluent's REST Proxy does. It returns the schema's id, or nil if
// the part has no schema.
func (in *input) encodeByGiven(p part, of schema.Type, given givenSchema) (*int32, error) {
	if of == "" || len(in.records) == 0 {
		return nil, nil
	}
	if given == (givenSchema{}) {
		if slices.ContainsFunc(in.records, func(r *notation.Message) bool { return *p.of(r) != nil }) {
			code := map[part]int{keyPart: codeNoKeySchema, valuePart: codeNoValueSchema}[p]
			return nil, Refuse(code, "the records have %ss, so the body needs %[1]s_schema or %[1]s_schema_id", p)
		}
		return nil, nil
	}
	v, err := in.x.resolve(p, of, given)
	if err != nil {
		return nil, err
	}
	if v.Type() != of {
		return nil, Refuse(codeBadSchema, "the schema %d is %s, but the Content-Type is that of %s", v.ID, v.Type(), of)
	}
	parsed, err := in.x.parseSchema(v)
	if err != nil {
		return nil, err
	}
	return new(v.ID), in.encode(p, v.ID, parsed.EncodeStandard)
}

// resolve returns the registry's version of a given schema. It registers a text that the subject does not have yet.
func (x *exchange) resolve(p part, of schema.Type, given givenSchema) (*catalog.Version, error) {
	name := x.r.PathValue("topic")
	subject := p.subject(name)
	if given.id != nil {
		return x.versionByID(*given.id, subject)
	}
	if err := schema.Check(of, given.text, nil); err != nil {
		return nil, Refuse(codeBadSchema, "%s_schema: %v", p, err)
	}
	if _, err := x.topic(name, true); err != nil { // A misspelt topic must not leave a subject behind.
		return nil, err
	}
	req := registry.Request{Method: "POST", Path: subjectPath(subject), Body: marshal(map[string]any{"schemaType": of, "schema": given.text})}
	v, err := x.askRegistry(req)
	if statusOf(err) != http.StatusNotFound {
		return v, err
	}
	req.Path += "/versions"
	if v, err = x.askRegistry(req); err != nil {
		return nil, err
	}
	return x.versionByID(v.ID, subject)
}

// encode replaces the JSON in a part of all records by its serialized form. Null stays null.
func (in *input) encode(p part, id int32, serialize func(id uint32, json []byte) ([]byte, error)) error {
	for i, r := range in.records {
		text := *p.of(r)
		if text == nil {
			continue
		}
		if !utf8.Valid(text) {
			return malformed("record %d: the %s is not UTF-8: %s", i+1, p, nameTheCharset)
		}
		encoded, invalid, err := in.x.convert(text, func(text []byte) ([]byte, error) { return serialize(uint32(id), text) })
		if err != nil {
			return err
		}
		if invalid != nil {
			return Refuse(codeMismatch, "nothing was written: record %d: the %s does not match the schema %d: %.1000v", i+1, p, id, invalid)
		}
		*p.of(r) = encoded
		in.size += len(encoded) - len(text)
		if in.size > maxInput {
			return errLargeInput
		}
	}
	return nil
}
