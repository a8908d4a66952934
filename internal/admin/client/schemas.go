package client

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// SchemasTopic is the topic in which schema registries keep their schemas: the nodes' own,
// Confluent's, Karapace and Redpanda's.
const SchemasTopic = "_schemas"

// Registry has the schemas that are stored in SchemasTopic. The zero value has none. It is not safe for concurrent use.
type Registry struct {
	catalog.Catalog
	topic  kadm.TopicID
	next   int64          // the offset that was not read yet
	last   recordMark     // zero until a record was read
	parsed *records.Cache // nil until the topic was found
}

// UpdateRegistry reads the schemas that were registered since the last call. Without SchemasTopic
// there are none.
func (s *Cluster) UpdateRegistry(ctx context.Context, g *Registry) error {
	at, err := s.locateRegistry(ctx, g)
	if at == nil {
		return err
	}
	for {
		fetched, next, err := s.fetch(ctx, SchemasTopic, g.topic, at, g.next)
		if err != nil || next <= g.next {
			return err
		}
		if err := g.advance(fetched, next); err != nil {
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
		*g = Registry{Catalog: *catalog.New(), topic: t.ID, next: starts[0].Offset, parsed: new(records.Cache)}
	}
	return &tail{leader: t.Partitions[0].Leader, committed: true}, nil
}

// advance applies the records of a fetch that ends before the offset next.
func (g *Registry) advance(fetched []*kgo.Record, next int64) error {
	for _, r := range fetched {
		// Registries skip a record that they can't read.
		if err := g.Apply(r.Offset, catalog.Record{Key: r.Key, Value: r.Value}); errors.Is(err, catalog.ErrTooLarge) {
			return err
		}
		g.last = markOf(r)
	}
	g.next = next
	return nil
}

// Find returns the version that a record names, nil if there is none. An id is resolved in the first schema context
// that has it under the record's subject, or else in the default context.
func (g *Registry) Find(id records.SchemaID) *catalog.Version {
	if id.IsLatest() {
		return g.Latest(catalog.Qualify("", id.Subject))
	}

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
		return g.Find(records.SchemaID{ID: int32(id)})
	}
	return v
}

// Parse returns the schema of a version, and nil for nil. An error matches records.ErrInvalidSchema.
func (g *Registry) Parse(v *catalog.Version) (*schema.Schema, error) {
	if v == nil || g.parsed == nil {
		return nil, nil
	}
	imports, err := g.Imports(v)
	if err != nil {
		return nil, records.Invalid(err)
	}
	return g.parsed.Parse(v.Type(), v.Text, imports...)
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
