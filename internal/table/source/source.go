// Package source reads a topic's committed records for a table, from an exact position and without offset resets.
//
// It sends its own Fetch requests instead of using a consumer, for two reasons. A consumer decompresses whole responses,
// so its memory grows with the compression ratio. It also hides the offsets of markers and empty batches, without which a
// position can't reach the end of a partition.
//
// A gap is a place where the topic does not continue a position, because records were deleted or replaced. A fetch only
// raises the suspicion of a gap, since it may come from a deposed leader. Inspect decides, with responses that a quorum
// has confirmed.
package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// Cursor says how far one partition has been read.
type Cursor struct {
	// Offset is the next offset to read.
	Offset int64
	// Epoch is a leader epoch in which the log reached Offset, or -1.
	Epoch int32
	// Checksum is that of the record at Offset-1, or 0 if it is unknown. It reveals a restore from copied data
	// directories, which reuses leader epochs.
	Checksum uint32
}

// beginning is the cursor of a new partition.
var beginning = Cursor{Epoch: -1}

// Position says how far a topic has been read. Cursors is indexed by partition.
type Position struct {
	TopicID uuid.UUID
	Cursors []Cursor
}

// Cursor returns a partition's cursor. Partitions that were added later begin at offset 0.
func (p Position) Cursor(partition int) Cursor {
	if partition >= len(p.Cursors) {
		return beginning
	}
	return p.Cursors[partition]
}

// Clone returns a copy that shares no memory with p.
func (p Position) Clone() Position { return Position{p.TopicID, slices.Clone(p.Cursors)} }

// SameOffsets reports whether both positions have the same offsets in the same topic.
func (p Position) SameOffsets(other Position) bool {
	for i := range max(len(p.Cursors), len(other.Cursors)) {
		if p.Cursor(i).Offset != other.Cursor(i).Offset {
			return false
		}
	}
	return p.TopicID == other.TopicID
}

var (
	// ErrSuspect means that a response does not fit the position. The caller calls Inspect, and may retry if it finds no gap.
	ErrSuspect = errors.New("the topic does not continue at the position")
	// ErrNoTopic means that the topic does not exist.
	ErrNoTopic = errors.New("the topic does not exist")
	// ErrUnreadable means that a batch arrived intact, but its records can't be parsed.
	ErrUnreadable = errors.New("unreadable records")
)

// Topic is a topic of a cluster.
type Topic struct {
	Cluster *client.Cluster
	Name    string
}

// layout is a topic's metadata.
type layout struct {
	id      uuid.UUID
	leaders []int32 // by partition; negative without a leader
}

// A node may not know a topic that was created a moment ago, so a missing topic is looked up several times.
const (
	topicLookups = 4
	lookupPause  = 250 * time.Millisecond
)

func (t Topic) describe(ctx context.Context) (layout, error) {
	for attempt := 1; ; attempt++ {
		l, err := t.requestMetadata(ctx, t.Cluster.Client)
		if !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return l, err
		}
		if attempt == topicLookups {
			return l, fmt.Errorf("%s: %w; chronik topic list shows the topics", t.Name, ErrNoTopic)
		}
		select {
		case <-ctx.Done():
			return l, ctx.Err()
		case <-time.After(lookupPause):
		}
	}
}

// IsMissing reports whether the cluster says that the topic does not exist.
func (t Topic) IsMissing(ctx context.Context) bool {
	_, err := t.describe(ctx)
	return errors.Is(err, ErrNoTopic)
}

func (t Topic) requestMetadata(ctx context.Context, from kmsg.Requestor) (layout, error) {
	req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &t.Name}}}
	resp, err := req.RequestWith(ctx, from)
	if err != nil {
		return layout{}, err
	}
	if len(resp.Topics) != 1 {
		return layout{}, errIncomplete
	}
	topic := resp.Topics[0]
	if err := kerr.ErrorForCode(topic.ErrorCode); err != nil {
		return layout{}, fmt.Errorf("topic %s: %w", t.Name, err)
	}
	slices.SortFunc(topic.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
	l := layout{id: topic.TopicID}
	for _, p := range topic.Partitions {
		l.leaders = append(l.leaders, p.Leader)
	}
	return l, nil
}

var errIncomplete = errors.New("the broker's response is incomplete")

// partitionError adds a partition's name to an error, unless that is nil.
func (t Topic) partitionError(partition int, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s-%d: %w", t.Name, partition, err)
}
