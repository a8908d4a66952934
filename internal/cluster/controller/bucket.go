package controller

import (
	"context"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// UseBucket records that the cluster has claimed its object storage location. It may be called on any node.
//
// If image holds the encoded metadata of a backup, UseBucket also restores the users, ACLs, quotas, topic policies,
// and the configs of groups and of all brokers, and marks the cluster as restored. A cluster that is already marked as
// restored ignores image.
func (c *Controller) UseBucket(ctx context.Context, image []byte) error {
	ask := &controllerpb.UseBucket{Image: image}
	return c.askOne(ctx, &controllerpb.Ask{What: &controllerpb.Ask_UseBucket{UseBucket: ask}})
}

func (r *round) useBucket(op *controllerpb.UseBucket) (*controllerpb.Command, *Error) {
	if len(op.Image) > 0 && !r.builder.Bucket().Restored {
		if err := r.checkRestoredRevocations(op.Image); err != nil {
			return nil, err
		}
	}
	return &controllerpb.Command{Op: &controllerpb.Command_UseBucket{UseBucket: op}}, nil
}

// checkRestoredRevocations rejects a backup whose revocations would disconnect nodes of this cluster. They apply to every CA.
// Leaving them out is no option, because the old cluster's stolen certificates may be valid here.
func (r *round) checkRestoredRevocations(image []byte) *Error {
	if r.cfg.RevokedNodes == nil {
		return nil
	}
	backup, err := DecodeImage(image)
	if err != nil {
		return reject(ErrInvalidRequest, "%v", err)
	}

	if revoked := r.cfg.RevokedNodes(backup.Revocations); len(revoked) > 0 {
		return reject(ErrPolicy, "the backup revokes the certificates of the nodes %v: issue new ones with chronik cert node", revoked)
	}
	return nil
}

func applyUseBucket(b *metadata.Builder, op *controllerpb.UseBucket) (corruption error) {
	state := b.Bucket()
	if len(op.Image) > 0 && !state.Restored {
		backup, err := DecodeImage(op.Image)
		if err != nil {
			return err
		}
		restoreMetadata(b, backup)
		state.Restored = true
		state.EarlierGroups = backup.Bucket.EarlierGroups
	}

	state.Claimed = true
	b.PutBucket(state)
	return nil
}

// restoreMetadata copies the cluster-wide settings of a backup into b, and begins the restore of b's partitions.
func restoreMetadata(b *metadata.Builder, backup *metadata.Image) {
	b.PutUsers(backup.Users, backup.HasFirstUsers)
	if backup.Users.HasOldPasswords() {
		b.RequireVersion(transport.CredentialsVersion)
	}

	b.PutACLs(backup.ACLs)
	b.PutQuotas(backup.Quotas)
	b.PutPolicies(backup.Policies)
	b.PutRevocations(backup.Revocations)
	b.PutBrokerConfigs(allBrokers, backup.BrokerConfigs[allBrokers])
	for group, configs := range backup.GroupConfigs.All() {
		b.PutGroupConfigs(group, configs)
	}

	// Skip the ids that the old cluster may have used after the backup. It may also have created the schema registry's
	// topic since then.
	b.TakeProducerIDs(backup.NextProducerID + producerGap)
	b.RaiseSchemaFloor(backup.SchemaFloor)
	if b.Topic(metadata.SchemasTopic) == nil {
		b.RaiseSchemaFloor(SchemaFloorAbove(backup.SchemaFloor))
	}

	markRestoring(b)
}

// markRestoring puts every partition that has had no recovery into the stage Restoring, so that package recovery
// completes the restore.
func markRestoring(b *metadata.Builder) {
	var topics []*metadata.Topic
	b.EachTopic(func(t *metadata.Topic) { topics = append(topics, t) })

	for _, t := range topics {
		var all []*metadata.Partition
		for _, p := range t.Partitions {
			if p.Recovery.Number == 0 {
				next := *p
				next.Recovery = metadata.Recovery{Number: 1, Stage: metadata.Restoring, Term: t.Origin.FirstTerm()}
				all = append(all, &next)
			}
		}
		putPartitions(b, t, all...)
	}
}

// checkTiering rejects a topic config change from have to want that tiered storage does not allow.
func (r *round) checkTiering(topic string, have, want map[string]string) *Error {
	if err := config.CheckTiering(have, want, r.configLayers()); err != nil {
		return configError(ResourceTopic, err)
	}
	if metadata.Tiered(have) || !metadata.Tiered(want) {
		return nil
	}

	// The change turns tiered storage on.
	if metadata.IsInternal(topic) || topic == metadata.SchemasTopic {
		return reject(ErrInvalidConfig, "%s can't be tiered: the cluster copies what a restore needs of it by itself", topic)
	}
	return nil
}

func originProto(o *metadata.Origin) *controllerpb.Origin {
	if o == nil {
		return nil
	}
	return &controllerpb.Origin{
		Topic: o.Topic[:], Foreign: o.Foreign, Term: o.Term, Lists: o.Lists, AtMs: o.At, Skip: o.Skip, Ends: o.Ends,
	}
}

func originFromProto(in *controllerpb.Origin) *metadata.Origin {
	if in == nil {
		return nil
	}
	o := &metadata.Origin{Foreign: in.Foreign, Term: in.Term, Lists: in.Lists, At: in.AtMs, Skip: in.Skip, Ends: in.Ends}
	copy(o.Topic[:], in.Topic)
	return o
}
