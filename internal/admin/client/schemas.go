package client

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// SchemasTopic is the topic in which schema registries keep their schemas: the nodes' own,
// Confluent's, Karapace and Redpanda's.
const SchemasTopic = "_schemas"

// maxParsed bounds the texts of the parsed schemas that a Registry keeps, in bytes.
const maxParsed = 4 * schema.MaxText

// Registry has the schemas that are stored in SchemasTopic. The zero value has none. It is not safe for concurrent use.
type Registry struct {
	catalog.Catalog
	topic       kadm.TopicID
	next        int64      // the offset that was not read yet
	last        recordMark // zero until a record was read
	parsed      map[*catalog.Version]parsedSchema
	parsedBytes int
}

type parsedSchema struct {
	schema *schema.Schema
	err    error
}

// UpdateRegistry reads the schemas that were registered since the last call. Without SchemasTopic
// there are none.
func (s *Cluster) UpdateRegistry(ctx context.Context, g *Registry) error {
	at, err := s.locateRegistry(ctx, g)
	if at == nil {
		return err
	}
	for {
		records, next, err := s.fetch(ctx, SchemasTopic, g.topic, at, g.next)
		if err != nil || next <= g.next {
			return err
		}
		if err := g.advance(records, next); err != nil {
			return err
		}
	}
}

// locateRegistry returns where to fetch SchemasTopic, or nil if it does not exist. It empties a registry of another topic.
func (s *Cluster) locateRegistry(ctx context.Context, g *Registry) (*tail, error) {
	topics, err := s.Admin.ListTopicsWithInternal(ctx, SchemasTopic)
	if err != nil {
		return nil, err
	}
	t := topics[SchemasTopic]
	if errors.Is(t.Err, kerr.UnknownTopicOrPartition) {
		*g = Registry{}
		return nil, nil
	}
	if t.Err != nil {
		return nil, fmt.Errorf("topic %s: %w", SchemasTopic, t.Err)
	}
	if t.ID != g.topic || g.parsed == nil {
		starts, err := offsets(ctx, SchemasTopic, s.Admin.ListStartOffsets)
		if err != nil {
			return nil, err
		}
		*g = Registry{Catalog: *catalog.New(), topic: t.ID, next: starts[0].Offset, parsed: map[*catalog.Version]parsedSchema{}}
	}
	return &tail{leader: t.Partitions[0].Leader, committed: true}, nil
}

// advance applies the records of a fetch that ends before the offset next.
func (g *Registry) advance(records []*kgo.Record, next int64) error {
	for _, r := range records {
		// Registries skip a record that they can't read.
		if err := g.Apply(r.Offset, catalog.Record{Key: r.Key, Value: r.Value}); errors.Is(err, catalog.ErrTooLarge) {
			return err
		}
		g.last = markOf(r)
	}
	g.next = next
	return nil
}

// Part is the key or the value of records.
type Part string

// The values of Part.
const (
	KeyPart   Part = "key"
	ValuePart Part = "value"
)

// Of returns the part of a record.
func (p Part) Of(r *kgo.Record) *[]byte {
	if p == KeyPart {
		return &r.Key
	}
	return &r.Value
}

// Subject returns the subject that serializers use for the part unless they are told otherwise.
func (p Part) Subject(topic string) string { return topic + "-" + string(p) }

// SchemaID is how a record names a schema: by a GUID, or else by an id. Subject is the usual one
// for the record's part.
type SchemaID struct {
	Subject, GUID string
	ID            int32
}

// String returns the GUID or the id.
func (s SchemaID) String() string {
	if s.GUID != "" {
		return s.GUID
	}
	return fmt.Sprint(uint32(s.ID))
}

// Framed returns the schema that a part of a record seems to name, and the bytes for Schema.Decode.
// Newer serializers can put the frame into a header, with a byte 1 and a GUID in place of the id.
func (p Part) Framed(r *kgo.Record) (id SchemaID, framed []byte, ok bool) {
	framed = *p.Of(r)
	for _, h := range slices.Backward(r.Headers) {
		if h.Key != "__"+string(p)+"_schema_id" {
			continue
		}
		if guid, whole, ok := schema.HeaderFrame(h.Value, framed); ok {
			return SchemaID{GUID: guid}, whole, true
		}
	}
	if number, _, ok := schema.Frame(framed); ok {
		return SchemaID{Subject: p.Subject(r.Topic), ID: int32(number)}, framed, true
	}
	return id, framed, false
}

// Find returns the version that a record names, nil if there is none. An id is resolved in the first schema context
// that has it under the record's subject, or else in the default context.
func (g *Registry) Find(id SchemaID) *catalog.Version {
	found := g.ByGUID(id.GUID)
	if id.GUID == "" {
		if v := g.InAnyContext(id.Subject, id.ID); v != nil {
			return v
		}
		found = g.ByID("", id.ID)
	}
	if len(found) == 0 {
		return nil
	}
	return found[0]
}

// Named returns the latest version of the subject name or, failing that, a version whose schema id is name. It returns
// nil if there is neither.
func (g *Registry) Named(name string) *catalog.Version {
	v := g.Latest(catalog.Qualify("", name))
	if id, err := strconv.ParseInt(name, 10, 32); v == nil && err == nil {
		return g.Find(SchemaID{ID: int32(id)})
	}
	return v
}

// Parse returns the schema of one of the registry's versions, and nil for nil.
func (g *Registry) Parse(v *catalog.Version) (*schema.Schema, error) {
	p, known := g.parsed[v]
	if v == nil || known || g.parsed == nil {
		return p.schema, p.err
	}
	imports, err := g.Imports(v)
	if err != nil {
		return nil, err
	}
	if g.parsedBytes > maxParsed {
		clear(g.parsed)
		g.parsedBytes = 0
	}
	for _, i := range imports {
		g.parsedBytes += len(i.Text)
	}
	p.schema, p.err = schema.ParseAs(v.Type(), v.Text, imports...)
	g.parsed[v], g.parsedBytes = p, g.parsedBytes+len(v.Text)
	return p.schema, p.err
}

// SchemaText returns the text of a version for people: JSON gets several lines.
func SchemaText(v *catalog.Version) string {
	if text, ok := Indent([]byte(v.Text)); ok {
		return text
	}
	return v.Text
}

var referenceForm = regexp.MustCompile(`^([^=]+)=(.+):(\d{1,9})$`)

// ParseReference reads NAME=SUBJECT:VERSION.
func ParseReference(text string) (_ catalog.Reference, ok bool) {
	parts := referenceForm.FindStringSubmatch(text)
	if parts == nil {
		return catalog.Reference{}, false
	}
	version, _ := strconv.Atoi(parts[3]) // It has digits only.
	return catalog.Reference{Name: parts[1], Subject: parts[2], Version: int32(version)}, true
}
