package table

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/table/columns"
)

// mirrorMaxAge is how long a writer relies on whether the topic of schemas is a mirror topic.
const mirrorMaxAge = time.Minute

// schemaWait bounds the time for which records on a standby wait for their schemas. One wait covers all records that
// exist when it begins, so values that only look like frames delay the table without slowing it down.
type schemaWait struct {
	deadline time.Time
	ends     []int64 // by partition: the records below these offsets wait only until the deadline

	mirrored bool // a link is copying the schemas to this cluster
	checked  time.Time
}

func (s *schemaWait) covers(partition int32, offset int64) bool {
	return int(partition) < len(s.ends) && offset < s.ends[partition]
}

// lookup is the columns.Lookup for the record that is being added.
func (w *writer) lookup(ctx context.Context, id records.SchemaID) (columns.Registered, error) {
	found, err := w.Schemas(ctx, id, w.fetch, false)
	if err == nil && id.ID > 0 && w.settings.Rejects(found, w.Topic.Name, id.Subject) {
		// The subject may have got the schema since it was cached, so only an answer from after this fetch counts.
		found, err = w.Schemas(ctx, id, w.fetch, true)
	}

	if found.Schema != nil || err != nil || w.SchemaWait == 0 {
		return found, err
	}
	return found, w.awaitSchema(ctx, id)
}

// awaitSchema returns an *Outage as long as the current record should wait for a missing schema.
func (w *writer) awaitSchema(ctx context.Context, id records.SchemaID) error {
	s := &w.schemaWait
	if time.Since(s.checked) > mirrorMaxAge {
		mirror, err := w.Topic.Cluster.Mirror(ctx, client.SchemasTopic)
		if err != nil && !errors.Is(err, client.ErrNoLinks) {
			return ClusterError(client.SchemasTopic, err)
		}
		s.mirrored = mirror != nil && mirror.ReadOnly()
		s.checked = time.Now()
	}
	if !s.mirrored {
		return nil
	}

	// The fetch's time counts, because the registry is only known to have lacked the schema by then.
	waiting := w.fetch.At.Before(s.deadline)
	if !waiting && s.covers(w.partition, w.offset) {
		return nil
	}
	if !waiting {
		s.deadline = time.Now().Add(w.SchemaWait)
		s.ends = w.reader.Ends()
	}
	return &Outage{"the link", fmt.Errorf("it has not copied schema %s, which %s-%d names at offset %d", id, w.Topic.Name, w.partition, w.offset)}
}
