package link

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Records and clients may have the ids of schemas that were lost with the source. So a forced promotion
// raises metadata.Image.SchemaFloor far above the ids that were copied, and above the source's floor.

var errOwnSchemas = errors.New("the source's schemas are not copied, because this cluster has that topic already: " +
	"if it has no schemas that you need, set its schema.registry=false and delete it; otherwise give the link --exclude _schemas")

// reservesIDs reports whether the schema ids in the mirrors' records can be reserved. They can if the link mirrors
// _schemas, or if this cluster has no schemas yet.
func (r *runningLink) reservesIDs() bool {
	t := r.Image().Topics.At(metadata.SchemasTopic)
	return t == nil || belongsTo(t, r.name) && t.Mirror.ReadOnly()
}

// copySchemaFloor raises the schema id floor to the source's. Only a Chronik source reports one.
func (d *driver) copySchemaFloor(ctx context.Context) error {
	if !d.reservesIDs() {
		return nil
	}
	floor, err := askChronik[int32](ctx, d.source, adminapi.SchemaFloorTag)
	if err != nil || floor <= d.Image().SchemaFloor {
		return err
	}
	return controller.ChangeLink(ctx, d.Controller, controller.LinkChange{Name: d.name, SchemaFloor: floor})
}

// raiseSchemaFloor adds a higher schema id floor to a change that completes promotions, if those promotions may lose
// schemas.
func (r *runningLink) raiseSchemaFloor(ctx context.Context, change *controller.LinkChange) error {
	img := r.Image()
	if !r.reservesIDs() || !losesSchemas(img, change) {
		return nil
	}
	highest := img.SchemaFloor
	if t := img.Topics.At(metadata.SchemasTopic); t != nil {
		node, _ := r.Leader(t.Partitions[0].Group)
		resp, err := r.call(ctx, node, Request{HighestSchema: true})
		if err != nil {
			return err
		}
		highest = max(highest, resp.HighestSchema)
	}
	change.SchemaFloor = controller.SchemaFloorAbove(highest)
	return nil
}

// losesSchemas reports whether a change promotes the topic _schemas by force. If this cluster has no such topic, it
// reports whether the change promotes the link's last mirrors, at least one of them by force.
func losesSchemas(img *metadata.Image, change *controller.LinkChange) bool {
	forced := func(t *metadata.Topic) bool { return change.Mirrors[t.ID] != nil && t.Mirror.Forced }
	if t := img.Topics.At(metadata.SchemasTopic); t != nil {
		return forced(t)
	}
	left := topicsOf(img, change.Name, metadata.Copying, metadata.Draining, metadata.Promoting)
	return len(left) == len(change.Mirrors) && slices.ContainsFunc(left, forced)
}

// highestSchema returns the highest schema id in the mirror of _schemas, which this node leads. It reads the log
// directly, because the registry loads only a topic that it owns.
func (s *Service) highestSchema(ctx context.Context) (highest int32, err error) {
	p, ok := s.Partitions.Lookup(metadata.SchemasTopic, 0)
	if !ok {
		return 0, partition.ErrUnknownPartition
	}
	if err := p.Confirm(ctx); err != nil {
		return 0, err
	}
	req := partition.FetchRequest{Offset: p.LogStart(), MaxBytes: 1 << 20, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}
	for ctx.Err() == nil {
		res, err := p.Fetch(req)
		if err != nil || len(res.Records) == 0 {
			return highest, err
		}
		err = record.Each(res.Records, func(h record.Header, b []byte) error {
			req.Offset = h.LastOffset() + 1
			return record.Records(b, record.MaxInflated, func(r record.Record) error {
				var schema struct{ ID int32 }
				if json.Unmarshal(r.Value, &schema) == nil {
					highest = max(highest, schema.ID)
				}
				return nil
			})
		})
		if err != nil {
			return 0, err
		}
	}
	return 0, ctx.Err()
}
