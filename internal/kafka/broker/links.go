package broker

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Links answers the requests of Chronik's own tools about links (metadata.LinksTag).
type Links interface {
	Status(ctx context.Context, q metadata.LinkQuery) []metadata.LinkStatus
	Execute(ctx context.Context, o metadata.LinkCommand) (metadata.LinkResult, error)
}

// describeLinks adds the answer to a query to the tags of a response.
func describeLinks(b *Broker, ctx context.Context, rc *RequestContext, query []byte, to *kmsg.Tags) {
	var q metadata.LinkQuery
	if b.cfg.Links != nil && b.sees(rc, auth.Describe, auth.Cluster, auth.ClusterName) && json.Unmarshal(query, &q) == nil {
		status, _ := json.Marshal(b.cfg.Links.Status(ctx, q)) // texts and numbers can't fail
		to.Set(metadata.LinksTag, status)
	}
}

// executeLinkCommand executes the command in the tags of a request, if there is one. It needs ALTER
// on the cluster.
func executeLinkCommand(b *Broker, ctx context.Context, rc *RequestContext, from, to *kmsg.Tags) {
	from.Each(func(tag uint32, text []byte) {
		if tag != metadata.LinksTag || b.cfg.Links == nil {
			return
		}
		var o metadata.LinkCommand
		var result metadata.LinkResult
		err := b.mayCluster(rc, auth.Alter)
		if err == nil {
			err = json.Unmarshal(text, &o)
		}
		if err == nil {
			result, err = b.cfg.Links.Execute(ctx, o)
		}
		if p := b.policy(); o.Settings.ACLs && (p == nil || p.Trial) {
			result.Notes = append(result.Notes, "this cluster does not enforce ACLs, so every client may read the mirrors: create the users, and run chronik acl mode enforce")
		}
		if log := (changeLog{b: b, rc: rc}); err != nil {
			result.Error = *messageOf(err)
		} else if o.Execute {
			log.Info("an order about a link was carried out", "order", fmt.Sprintf("%.1000s", text))
			ctx, cancel := clock.WithTimeout(ctx, b.cfg.Clock, configsVisible)
			defer cancel()
			b.awaitImages(ctx, b.cfg.Cluster.Image().Index)
		}
		text, _ = json.Marshal(result) // texts and numbers can't fail
		to.Set(tag, text)
	})
}

// keepMirrored refuses configs for a mirror that differ from its source's. t may be nil.
func keepMirrored(t *metadata.Topic, want map[string]string) error {
	if t == nil || !t.Mirror.ReadOnly() {
		return nil
	}
	for _, name := range metadata.MirroredConfigs {
		if have, copied := t.Configs[name]; copied && want[name] != have {
			return coded(kerr.PolicyViolation, fmt.Sprintf("%s is a mirror, and takes %s from its source: change it there", t.Name, name))
		}
	}
	return nil
}

// GroupCoordinator returns the node that coordinates a group, -1 if there is none at the moment. It
// creates the topic of groups if that is missing.
func GroupCoordinator(ctx context.Context, b *Broker, id string) (int32, error) {
	err := b.ensureOffsetsTopic(ctx)
	img := b.cfg.Cluster.Image()
	return b.coordinatorNode(img, b.offsetsPartition(img, id)), err
}

// readableBy keeps the filler at a log's end from clients of the oldest version of Fetch.
// kafka-python 2.0 fails on an answer whose only batch is empty.
func readableBy(version int16, records []byte) []byte {
	if version <= 4 && len(records) == record.BatchOverhead {
		if h, _ := record.ParseHeader(records); h.IsFiller() {
			return nil
		}
	}
	return records
}
