package columns

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
	"weak"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/connect"
	"github.com/chronik-go/chronik/internal/table/columns/typed"
)

// Lookup returns a registered schema, or the zero value if the registry has no such schema. An id that has only a
// subject stands for that subject's latest version. If the schema can't be parsed, the error matches
// records.ErrInvalidSchema. Any other error means that the registry is unreachable.
//
// A Builder remembers the schemas until Recheck, but asks for a missing one with each record.
type Lookup func(ctx context.Context, id records.SchemaID) (Registered, error)

// Registered is a schema in the registry.
type Registered struct {
	Schema *schema.Schema
	// Subjects has the subjects under which the schema's id is known to be registered, without their contexts.
	Subjects []string
}

// belongsTo reports whether the schema is registered under a subject, or by TopicRecordNameStrategy for a topic.
func (r Registered) belongsTo(topic, subject string) bool {
	return slices.ContainsFunc(r.Subjects, func(name string) bool {
		record, ofTopic := strings.CutPrefix(name, topic+"-")
		isRecordName := record != "key" && record != "value" && !strings.Contains(record, "-")
		return name == subject || ofTopic && isRecordName
	})
}

var (
	// ErrNoSubject marks an error of Builder.Add for plain JSON whose subject has no schema.
	ErrNoSubject = errors.New("the format json needs a registered schema")

	errNotFramed = errors.New("it names no registered schema")
)

const (
	// maxCached bounds the memory of the formats that are kept for keys or for values, in bytes.
	maxCached = 16 << 20
	// formatMemory estimates the bytes that a format takes beside its types. Most are the slots of its binding.
	formatMemory = 8 * maxTableColumns
)

// format is a compiled schema, or the reason why there is none. With neither, the data has no schema.
type format struct {
	*typed.Format
	err     error
	indexed bool // it stands for a Protobuf file, each of whose messages has a format of its own
	// keepsOriginal says that rows have the value itself beside its fields, because the fields may not tell all of it.
	keepsOriginal bool

	// source is the registered schema, and generation the value of formats.generation when it was last looked up.
	source     weak.Pointer[schema.Schema]
	generation int

	// These are set when the first value was decoded.
	row     *typed.Type // the Struct whose fields are top-level columns
	binding *binding
}

// plain is the format of data without a schema.
var plain = &format{}

type formatID struct {
	records.SchemaID
	indexes string
}

// formats finds the formats of the keys or of the values of one topic.
type formats struct {
	part       records.Part
	lookup     Lookup
	encoding   Encoding
	subject    string  // replaces the topic's usual subject
	number     *format // of an encoding for numbers
	generation int

	registered map[formatID]*format
	envelopes  map[string]*format
	memory     int

	// These are from the last envelope. Its schema is most of a record, and seldom changes.
	lastSchema   []byte
	lastEnvelope *format
}

func newFormats(part records.Part, encoding Encoding, subject string, lookup Lookup) formats {
	c := formats{part: part, lookup: lookup, encoding: cmp.Or(encoding, auto), subject: subject}
	c.registered = map[formatID]*format{}
	c.envelopes = map[string]*format{}
	if number := numbers[encoding]; number != nil {
		c.number = &format{Format: number}
	}
	return c
}

// takesAsText reports whether data that is stored as it is goes into a string column.
func (c *formats) takesAsText(data []byte) bool {
	switch {
	case c.encoding == plainText:
		return utf8.Valid(data)
	case c.encoding == plainBytes, c.number != nil:
		return false
	}
	return isText(data)
}

// of returns the format of a record's part, and the bytes to decode with it. An error wraps
// records.ErrUnavailable or ErrNoSubject.
func (c *formats) of(ctx context.Context, r *kgo.Record) (*format, []byte, error) {
	if c.memory > maxCached {
		*c = newFormats(c.part, c.encoding, c.subject, c.lookup)
	}

	data := c.part.Of(r.Key, r.Value)
	switch {
	case data == nil, c.encoding == plainText, c.encoding == plainBytes:
		return plain, nil, nil
	case c.number != nil:
		return c.number, data, nil
	}

	id, framed, hasFrame := c.part.Framed(r.Topic, data, r.Headers)
	switch {
	case hasFrame:
		return c.ofFrame(ctx, r.Topic, id, framed)
	case c.encoding == registered, c.encoding == ownSubject:
		return &format{err: errNotFramed}, nil, nil
	case c.encoding == plainJSON:
		latest := records.SchemaID{Subject: cmp.Or(c.subject, c.part.Subject(r.Topic))}
		f, err := c.ofID(ctx, r.Topic, latest, nil)
		return f, data, err
	}

	f, payload := c.ofEnvelope(data)
	return f, payload, nil
}

func (c *formats) ofFrame(ctx context.Context, topic string, id records.SchemaID, framed []byte) (*format, []byte, error) {
	id.Subject = cmp.Or(c.subject, id.Subject)

	_, data, _ := schema.Frame(framed)
	f, err := c.ofID(ctx, topic, id, nil)
	if err != nil || !f.indexed {
		return f, data, err
	}

	indexes, data, err := schema.MessageIndexes(data)
	if err != nil {
		return &format{err: err}, nil, nil
	}
	f, err = c.ofID(ctx, topic, id, indexes)
	return f, data, err
}

func (c *formats) ofID(ctx context.Context, topic string, id records.SchemaID, indexes []byte) (*format, error) {
	known := c.registered[formatID{id, string(indexes)}]
	if known != nil && known.generation == c.generation {
		return known, nil
	}

	found, err := c.lookup(ctx, id)
	f := &format{source: weak.Make(found.Schema)}
	switch {
	case errors.Is(err, records.ErrInvalidSchema):
		f.err = fmt.Errorf("schema %s is not valid: %.500v", id, err)
	case err != nil:
		return nil, fmt.Errorf("%w: schema %s: %w", records.ErrUnavailable, id, err)
	case found.Schema == nil && id.IsLatest():
		return nil, fmt.Errorf("%w: register one under the subject %s, or give another --value-subject or --value-format", ErrNoSubject, id.Subject)
	case found.Schema == nil:
		return &format{err: &records.UnknownSchemaError{ID: id}}, nil
	case c.encoding == ownSubject && !found.belongsTo(topic, id.Subject):
		return &format{err: fmt.Errorf("schema %s is not known to be of the subject %s", id, id.Subject)}, nil
	case known != nil && known.source == f.source:
		f = known
	case id.IsLatest():
		f.Format, f.err = typed.CompileForJSON(found.Schema)
		f.keepsOriginal = found.Schema.Type != schema.JSON
	case found.Schema.Type == schema.Protobuf && indexes == nil:
		f.indexed = true
	default:
		f.Format, f.err = typed.Compile(found.Schema, indexes)
	}

	// Binary data, such as a number, can begin like a frame with the id of another topic's schema.
	if id.ID != 0 && c.encoding != registered {
		f.keepsOriginal = !found.belongsTo(topic, id.Subject)
	}

	f.generation = c.generation
	if f != known {
		c.registered[formatID{id, string(indexes)}] = f
		c.count(f, indexes)
	}
	return f, nil
}

func (c *formats) ofEnvelope(data []byte) (*format, []byte) {
	text, payload, ok := connect.Envelope(data, c.lastSchema)
	if !ok {
		return plain, nil
	}
	if bytes.Equal(text, c.lastSchema) {
		return c.lastEnvelope, payload
	}
	f := c.envelopes[string(text)]
	if f == nil {
		f = &format{Format: typed.CompileConnect(text)}
		c.envelopes[string(text)] = f
		c.count(f, text)
	}
	c.lastSchema = append(c.lastSchema[:0], text...)
	c.lastEnvelope = f
	return f, payload
}

// count adds the memory of a format and its key. No format counts for more than a quarter of the limit, because a
// larger one would be compiled again for each record.
func (c *formats) count(f *format, key []byte) {
	c.memory += formatMemory + len(key)
	if f.Format != nil {
		c.memory += min(f.Memory, maxCached/4)
	}
}
