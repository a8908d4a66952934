package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Links answers the requests of Chronik's own tools about links (adminapi.LinksTag).
type Links interface {
	Status(ctx context.Context, q adminapi.LinkQuery) []adminapi.LinkStatus
	Execute(ctx context.Context, cmd adminapi.LinkCommand) (adminapi.LinkResult, error)
}

// describeLinks answers the query in the tags of a request, if there is one.
func (b *Broker) describeLinks(ctx context.Context, rc *request.Context, from, to *kmsg.Tags) {
	if !adminapi.Has(from, adminapi.LinksTag) || b.cfg.Links == nil || !b.guard.Sees(rc.Subject, auth.Describe, auth.Cluster, auth.ClusterName) {
		return
	}
	if q, err := adminapi.Get[adminapi.LinkQuery](from, adminapi.LinksTag); err == nil {
		adminapi.Put(to, adminapi.LinksTag, b.cfg.Links.Status(ctx, q))
		adminapi.Put(to, adminapi.SchemaFloorTag, b.env.Cluster.Image().SchemaFloor)
	}
}

// executeLinkCommand executes the command in the tags of a request, if there is one. It needs ALTER
// on the cluster.
func (b *Broker) executeLinkCommand(ctx context.Context, rc *request.Context, from, to *kmsg.Tags) {
	text, ok := adminapi.Bytes(from, adminapi.LinksTag)
	if !ok || b.cfg.Links == nil {
		return
	}
	var cmd adminapi.LinkCommand
	var result adminapi.LinkResult
	err := b.authorizer.mayCluster(rc, auth.Alter)
	if err == nil {
		cmd, err = adminapi.Get[adminapi.LinkCommand](from, adminapi.LinksTag)
	}
	if err == nil {
		result, err = b.runLinkCommand(ctx, rc, cmd, string(text))
	}
	if err != nil {
		result.Error = *request.MessageOf(err)
	} else if cmd.Execute {
		ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, configsVisible)
		defer cancel()
		b.propagation.awaitImages(ctx, b.env.Cluster.Image().Index)
	}
	adminapi.Put(to, adminapi.LinksTag, result)
}

// runLinkCommand executes or checks an authorized command, whose JSON is order.
func (b *Broker) runLinkCommand(
	ctx context.Context, rc *request.Context, cmd adminapi.LinkCommand, order string,
) (adminapi.LinkResult, error) {
	if !cmd.Execute {
		return b.cfg.Links.Execute(ctx, cmd)
	}

	// The order may be too long for the log, so its main parts have fields of their own.
	log := b.changesOf(rc, "order", order, "link", cmd.Name, "verb", cmd.Verb, "force", cmd.Force)
	defer log.end()
	log.announce()

	result, err := b.cfg.Links.Execute(ctx, cmd)
	if err != nil {
		log.commandFailure(err)
		return result, err
	}
	log.result(nil, audit.LinkCommand, log.subject...)
	return result, nil
}

// keepMirrored rejects a config change that would make a read-only mirror differ from its source topic in a config that
// the link copies. want has the configs after the change. t may be nil.
func keepMirrored(t *metadata.Topic, want map[string]string) error {
	if t == nil || !t.Mirror.ReadOnly() {
		return nil
	}
	for _, name := range config.WithMirroring(config.Mirrored) {
		if have, copied := t.Configs[name]; copied && want[name] != have {
			return request.Coded(kerr.PolicyViolation, fmt.Sprintf("%s is a mirror, and takes %s from its source: change it there", t.Name, name))
		}
	}
	return nil
}

// GroupCoordinator returns the node that coordinates a group, -1 if there is none at the moment. It
// creates __consumer_offsets if that is missing.
func (b *Broker) GroupCoordinator(ctx context.Context, id string) (int32, error) {
	err := b.coordinators.ensureOffsetsTopic(ctx)
	img := b.env.Cluster.Image()
	return b.coordinators.coordinatorNode(img, b.coordinators.offsetsPartition(img, id)), err
}
