package broker

import (
	"context"
	"encoding/base64"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// Erasures asks the replicas of a topic about an erasure; erasure.Service is one.
type Erasures interface {
	Ask(ctx context.Context, t *metadata.Topic, q adminapi.ErasureQuery) []adminapi.PendingErasure
}

// maxErasureQuery bounds the bytes of an adminapi.ErasureQuery that are decoded.
const maxErasureQuery = 1 << 20

// describeErasure answers an adminapi.ErasureQuery, if the tags have a valid one. It needs Delete on the topic. No
// policy applies, because it removes only records that a tombstone or a newer value has deleted.
func (b *Broker) describeErasure(ctx context.Context, rc *request.Context, from, to *kmsg.Tags) {
	if text, _ := adminapi.Bytes(from, adminapi.ErasureTag); len(text) > maxErasureQuery || b.cfg.Erasures == nil {
		return
	}
	q, err := adminapi.Get[adminapi.ErasureQuery](from, adminapi.ErasureTag)
	if err != nil {
		return
	}

	status, err := b.erase(ctx, rc, q)
	if err != nil {
		status = adminapi.ErasureStatus{Code: request.CodeOf(err), Error: request.MessageOf(err)}
	}
	adminapi.Put(to, adminapi.ErasureTag, status)
}

func (b *Broker) erase(ctx context.Context, rc *request.Context, q adminapi.ErasureQuery) (adminapi.ErasureStatus, error) {
	var status adminapi.ErasureStatus
	img := b.image()
	t := img.Topics.At(q.Topic)
	switch {
	case !b.guard.May(rc.Subject, auth.Delete, auth.Topic, q.Topic):
		return status, errTopicAccess
	case t == nil || q.TopicID != base64.RawURLEncoding.EncodeToString(t.ID[:]):
		return status, kerr.UnknownTopicOrPartition
	case t.Internal, t.OfRegistry():
		return status, request.Coded(kerr.InvalidTopicException, "The topic is internal: its records belong to the cluster.")
	}

	status.Cleanup = cleanupOf(t, partition.NewTopicConfig(t.Configs, b.nodeConfigs.configLayers(img)))
	if len(q.Tombstones) == 0 {
		return status, nil
	}
	if !status.Cleanup.Compacted {
		return status, request.Coded(kerr.InvalidRequest, "The topic is not compacted.")
	}

	var offsets []audit.Offset
	for _, index := range slices.Sorted(maps.Keys(q.Tombstones)) {
		if index < 0 || int(index) >= len(t.Partitions) {
			return status, kerr.UnknownTopicOrPartition
		}
		if q.Tombstones[index] < adminapi.NoTombstone {
			return status, kerr.OffsetOutOfRange
		}
		offsets = append(offsets, audit.Offset{Partition: index, New: q.Tombstones[index]})
	}

	if q.Begin {
		log := b.changesOf(rc, "topic", t.Name)
		defer log.end()
		log.announce()
		log.record(nil, audit.Entry{Event: audit.ErasureBegun, Fields: []any{"topic", t.Name}, Offsets: offsets})
	}
	status.Pending = b.cfg.Erasures.Ask(ctx, t, q)
	return status, nil
}

func cleanupOf(t *metadata.Topic, c partition.TopicConfig) adminapi.Cleanup {
	cleanup := adminapi.Cleanup{
		Compacted: c.Compaction.Enabled, Mirror: t.Mirror.ReadOnly(), Tiered: c.Tiering.Enabled,

		RetentionMs:        c.Segment.RetentionAge.Milliseconds(),
		RetentionBytes:     c.Segment.RetentionBytes,
		SegmentMs:          c.Segment.SegmentAge.Milliseconds(),
		DeleteRetentionMs:  c.Compaction.DeleteRetention.Milliseconds(),
		MinCompactionLagMs: c.Compaction.MinLag.Milliseconds(),
	}
	if c.Segment.RetentionAge < 0 {
		cleanup.RetentionMs = -1
	}
	return cleanup
}
