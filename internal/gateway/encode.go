package gateway

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/schema/resolver"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

// encodeBySubject serializes a part of all records with the latest schema of a subject, as chronik produce does. The
// arguments name the parameters for the subject and the Protobuf message. Without them it does nothing.
func (in *input) encodeBySubject(p records.Part, subjectParam, messageParam string) error {
	x := in.x
	if !x.query.Has(subjectParam) && !x.query.Has(messageParam) {
		return nil
	}
	subject := x.query.Get(subjectParam)
	if subject == "" {
		return malformed("the subject is missing: give one such as %s=%.300s", subjectParam, p.Subject(x.r.PathValue("topic")))
	}
	v, err := x.resolver().Latest(x.ctx, subject)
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
	part  records.Part
	id    *int32
	text  string
	isNew bool // the subject does not have the text yet
}

// request returns the registry request that posts the text to a path.
func (g *givenSchema) request(path string, of schema.Type) registry.Request {
	return registry.Request{Method: "POST", Path: path, Body: marshal(map[string]any{"schemaType": of, "schema": g.text})}
}

// encodeByGiven serializes all records as Confluent's REST Proxy does, and sets the ids of the schemas. It registers new
// schemas only if all keys and values match.
func (in *input) encodeByGiven(of schema.Type, schemas ...*givenSchema) (err error) {
	if of == "" || len(in.records) == 0 {
		return nil
	}
	for _, given := range schemas {
		if given.id, err = in.encodePart(of, given); err != nil {
			return err
		}
	}
	for _, given := range schemas {
		if !given.isNew {
			continue
		}
		if err := in.register(of, given); err != nil {
			return err
		}
	}
	return nil
}

// encodePart serializes a part of all records. It returns the schema's id, or nil if the part has no schema.
func (in *input) encodePart(of schema.Type, given *givenSchema) (*int32, error) {
	p := given.part
	if given.id == nil && given.text == "" {
		if slices.ContainsFunc(in.records, func(r *notation.Message) bool { return p.Of(r.Key, r.Value) != nil }) {
			code := map[records.Part]int{records.Key: codeNoKeySchema, records.Value: codeNoValueSchema}[p]
			return nil, Refuse(code, "the records have %ss, so the body needs %[1]s_schema or %[1]s_schema_id", p)
		}
		return nil, nil
	}
	v, err := in.x.resolve(of, given)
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

// resolve returns the registry's version of a given schema. For a new text it sets isNew, and the id is 0.
func (x *exchange) resolve(of schema.Type, given *givenSchema) (*catalog.Version, error) {
	name := x.r.PathValue("topic")
	subject := given.part.Subject(name)
	if given.id != nil {
		return x.version(records.SchemaID{Subject: subject, ID: *given.id})
	}
	if err := schema.Check(of, given.text, nil); err != nil {
		return nil, Refuse(codeBadSchema, "%s_schema: %v", given.part, err)
	}
	if _, err := x.topic(name, true); err != nil { // A misspelt topic must not leave a subject behind.
		return nil, err
	}
	v, err := x.askRegistry(given.request(resolver.SubjectPath(subject), of))
	if statusOf(err) != http.StatusNotFound {
		return v, err
	}
	given.isNew = true
	return &catalog.Version{SchemaType: of, Text: given.text}, nil
}

// register registers a new schema, and puts its id into the records that were serialized with it.
func (in *input) register(of schema.Type, given *givenSchema) error {
	subject := given.part.Subject(in.x.r.PathValue("topic"))
	v, err := in.x.askRegistry(given.request(resolver.SubjectPath(subject)+"/versions", of))
	if err != nil {
		return err
	}
	in.registered = append(in.registered, subject)
	given.id = new(v.ID)
	for _, r := range in.records {
		if framed := given.part.Of(r.Key, r.Value); framed != nil {
			binary.BigEndian.PutUint32(framed[1:], uint32(v.ID)) // The id follows the magic byte.
		}
	}
	return nil
}

// noteRegistered adds to the error of a write which subjects it has changed. It returns nil for nil.
func (in *input) noteRegistered(err error) error {
	if err == nil || len(in.registered) == 0 {
		return err
	}
	return Refuse(refusalOf(err).Code, "%v (but a new schema was registered under %s)", err, strings.Join(in.registered, " and "))
}

// advise replaces the broker's advice for a record without a schema id, which is meant for Kafka clients.
func (in *input) advise(fault string) string {
	for p, param := range map[records.Part]string{records.Key: "key_subject", records.Value: "subject"} {
		problem := "the " + string(p) + " has no schema id"
		if !strings.HasPrefix(fault, problem) {
			continue
		}
		if in.confluent {
			return fmt.Sprintf("%s: use the format avro, protobuf or jsonschema, and give %s_schema or %[2]s_schema_id", problem, p)
		}
		return fmt.Sprintf("%s: send it as JSON, and add a parameter such as %s=%s", problem, param, p.Subject(in.x.r.PathValue("topic")))
	}
	return fault
}

// encode replaces the JSON in a part of all records by its serialized form. Null stays null.
func (in *input) encode(p records.Part, id int32, serialize func(id uint32, json []byte) ([]byte, error)) error {
	for i, r := range in.records {
		text := p.Of(r.Key, r.Value)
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
			return Refuse(codeMismatch, "nothing was written: record %d: the %s does not match %s: %.1000v", i+1, p, schemaName(id), invalid)
		}
		*p.Of(&r.Key, &r.Value) = encoded
		in.size += len(encoded) - len(text)
		if in.size > maxInput {
			return errLargeInput
		}
	}
	return nil
}
