package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/schema"
)

// SchemasTopic is the topic in which schema registries keep their schemas: Confluent's, Karapace
// and Redpanda's.
const SchemasTopic = "_schemas"

// maxSchemas bounds the texts that a Registry keeps, in bytes.
const maxSchemas = 64 << 20

// Registry has the schemas that stand in SchemasTopic. It is not safe for concurrent use.
type Registry struct {
	topic   kadm.TopicID
	next    int64 // the offset that was not read yet
	size    int
	byID    map[uint32]*registered
	version map[SchemaReference]*registered // the Name of the keys is empty, and Version 0 stands for the latest one
}

// registered is a version of a schema. Deleted ones stay, because records were written with them.
type registered struct {
	Subject    string            `json:"subject"`
	Version    int               `json:"version"`
	ID         uint32            `json:"id"`
	Text       string            `json:"schema"`
	Deleted    bool              `json:"deleted"`
	References []SchemaReference `json:"references"`
	parsed     *schema.Schema
	err        error // why it can't be parsed
}

// SchemaReference is a version of another schema that a schema needs. Name is how its text calls
// it.
type SchemaReference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// UpdateRegistry reads the schemas that were registered since the last call. Without SchemasTopic
// there are none.
func (s *Cluster) UpdateRegistry(ctx context.Context, g *Registry) error {
	topics, err := s.Admin.ListTopicsWithInternal(ctx, SchemasTopic)
	if err != nil {
		return err
	}
	t := topics[SchemasTopic]
	if errors.Is(t.Err, kerr.UnknownTopicOrPartition) {
		*g = Registry{}
		return nil
	}
	if t.Err != nil {
		return fmt.Errorf("topic %s: %w", SchemasTopic, t.Err)
	}
	if t.ID != g.topic || g.byID == nil {
		starts, err := offsets(ctx, SchemasTopic, s.Admin.ListStartOffsets)
		if err != nil {
			return err
		}
		*g = Registry{topic: t.ID, next: starts[0].Offset, byID: map[uint32]*registered{}, version: map[SchemaReference]*registered{}}
	}
	at := &tail{leader: t.Partitions[0].Leader}
	for {
		records, next, err := s.fetch(ctx, SchemasTopic, t.ID, at, g.next)
		if err != nil {
			return err
		}
		for _, r := range records {
			var v registered
			if json.Unmarshal(r.Value, &v) != nil || v.Text == "" { // configs and deletions have none
				continue
			}
			if g.size += len(v.Text); g.size > maxSchemas {
				return fmt.Errorf("the registry has more than %s of schemas", Size(maxSchemas))
			}
			g.byID[v.ID], g.version[SchemaReference{Subject: v.Subject, Version: v.Version}] = &v, &v
			if latest := (SchemaReference{Subject: v.Subject}); !v.Deleted && (g.version[latest] == nil || g.version[latest].Version <= v.Version) {
				g.version[latest] = &v
			}
		}
		if next <= g.next {
			return nil
		}
		g.next = next
	}
}

// ByID returns the schema with an id, nil if there is none.
func (g *Registry) ByID(id uint32) (*schema.Schema, error) { return g.parse(g.byID[id]) }

// Named returns the schema with a subject or an id, nil if there is none.
func (g *Registry) Named(name string) (*schema.Schema, error) {
	if v := g.version[SchemaReference{Subject: name}]; v != nil {
		return g.parse(v)
	}
	id, err := strconv.ParseUint(name, 10, 32)
	if err != nil {
		return nil, nil
	}
	return g.ByID(uint32(id))
}

func (g *Registry) parse(v *registered) (*schema.Schema, error) {
	if v != nil && v.parsed == nil && v.err == nil {
		var imports []schema.Import
		if imports, v.err = g.imports(v, nil, map[*registered]bool{}); v.err == nil {
			v.parsed, v.err = schema.Parse(v.Text, "", imports...)
		}
	}
	if v == nil {
		return nil, nil
	}
	return v.parsed, v.err
}

// imports appends the schemas that v needs, those first that others need.
func (g *Registry) imports(v *registered, out []schema.Import, seen map[*registered]bool) (_ []schema.Import, err error) {
	for _, r := range v.References {
		of := g.version[SchemaReference{Subject: r.Subject, Version: r.Version}]
		if of == nil {
			return nil, fmt.Errorf("it needs version %d of %s, which is not registered", r.Version, r.Subject)
		}
		if seen[of] {
			continue
		}
		seen[of] = true
		if out, err = g.imports(of, out, seen); err != nil {
			return nil, err
		}
		out = append(out, schema.Import{Name: r.Name, Text: of.Text})
	}
	return out, nil
}
