package controller

import (
	"context"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// UseBucket records that the cluster has claimed its object storage location. It may be called on any node, after
// RequireVersion.
//
// If image holds the encoded metadata of a backup, UseBucket also restores the users, ACLs, quotas, topic policies,
// and the configs of groups and of all brokers, and marks the cluster as restored. A cluster that is already marked as
// restored ignores image.
func (c *Controller) UseBucket(ctx context.Context, image []byte) error {
	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_UseBucket{UseBucket: &controllerpb.UseBucket{Image: image}}}, 1)
	if err != nil {
		return err
	}
	return fromProto(ans.Items[0].Error)
}

func useBucket(d *decision, ask *controllerpb.UseBucket) *controllerpb.Command {
	d.next, d.ans.Items[0] = 1, &controllerpb.Item{}
	return &controllerpb.Command{Op: &controllerpb.Command_UseBucket{UseBucket: ask}}
}

func applyUseBucket(b *metadata.Builder, op *controllerpb.UseBucket) (damage error) {
	state := b.Bucket()
	if len(op.Image) > 0 && !state.Restored {
		old, err := DecodeImage(op.Image)
		if err != nil {
			return err
		}
		b.PutUsers(old.Users, old.HasFirstUsers)
		b.PutACLs(old.ACLs)
		b.PutQuotas(old.Quotas)
		applyPolicies(b, old.Policies)
		applyBrokerConfigs(b, -1, old.BrokerConfigs[-1])
		for group, configs := range old.GroupConfigs.All() {
			applyGroupConfigs(b, group, configs)
		}
		b.TakeProducerIDs(old.NextProducerID + producerGap)
		if b.RaiseSchemaFloor(old.SchemaFloor); b.Topic(metadata.SchemasTopic) == nil { // It may postdate the backup.
			b.RaiseSchemaFloor(SchemaFloorAbove(old.SchemaFloor))
		}
		markRestoring(b)
		state.Restored, state.EarlierGroups = true, old.Bucket.EarlierGroups
	}
	state.Claimed = true
	b.PutBucket(state)
	return nil
}

// markRestoring puts every partition that has had no recovery into the stage Restoring, so that package recovery
// completes the restore.
func markRestoring(b *metadata.Builder) {
	var topics []*metadata.Topic
	b.EachTopic(func(t *metadata.Topic) { topics = append(topics, t) })
	for _, t := range topics {
		var all []*metadata.Partition
		for _, p := range t.Partitions {
			if next := *p; p.Recovery.Number == 0 {
				next.Recovery = metadata.Recovery{Number: 1, Stage: metadata.Restoring, Term: t.Origin.FirstTerm()}
				all = append(all, &next)
			}
		}
		putPartitions(b, t, all...)
	}
}

// checkTiering rejects a topic config change from have to want that tiered storage does not allow.
func checkTiering(r *round, topic string, have, want map[string]string) *Error {
	if err := config.CheckTiering(have, want, r.configLayers()); err != nil {
		return configError(ResourceTopic, err)
	}
	if metadata.Tiered(have) || !metadata.Tiered(want) {
		return nil
	}
	if metadata.IsInternal(topic) || topic == metadata.SchemasTopic {
		return refuse(ErrInvalidConfig, "%s can't be tiered: the cluster copies what a restore needs of it by itself", topic)
	}
	var nodes []*metadata.Node
	r.b.EachNode(func(n *metadata.Node) { nodes = append(nodes, n) })
	if r.b.MinVersion() >= transport.BucketVersion {
		return nil
	}
	return r.c.cfg.refuseBelow(transport.BucketVersion, nodes)
}

func originProto(o *metadata.Origin) *controllerpb.Origin {
	if o == nil {
		return nil
	}
	return &controllerpb.Origin{Topic: o.Topic[:], Foreign: o.Foreign, Term: o.Term, Lists: o.Lists}
}

func originFromProto(in *controllerpb.Origin) *metadata.Origin {
	if in == nil {
		return nil
	}
	o := &metadata.Origin{Foreign: in.Foreign, Term: in.Term, Lists: in.Lists}
	copy(o.Topic[:], in.Topic)
	return o
}
