package source

import (
	"context"
	"errors"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/storage/record"
)

const (
	// fetchBytes bounds a response, unless its first batch is larger.
	fetchBytes = 4 << 20
	// remoteWait is how long a broker may wait for object storage. A download goes on afterwards. The wait adds to the
	// time in which a vanished broker is noticed.
	remoteWait = time.Second
)

// isolationLevel is that of a fetch.
type isolationLevel int8

const (
	readUncommitted isolationLevel = iota
	readCommitted
)

func fetchFrom(partition int, at Cursor, maxBytes int) kmsg.FetchRequestTopicPartition {
	p := client.FetchFrom(int32(partition), at.Offset, int32(maxBytes))
	p.LastFetchedEpoch = at.Epoch
	return p
}

// fetch sends one request without retries, so that the caller learns of a broken connection. The Kafka client bounds the
// wait. A deadline here would also count the time for which a quota delays the request.
func (t Topic) fetch(ctx context.Context, id uuid.UUID, leader int32, isolation isolationLevel,
	parts ...kmsg.FetchRequestTopicPartition) ([]kmsg.FetchResponseTopicPartition, error) {
	if leader < 0 {
		return nil, kerr.LeaderNotAvailable
	}
	return t.Cluster.Fetch(ctx, client.LeaderFetch{
		Leader:     leader,
		Topic:      t.Name,
		TopicID:    [16]byte(id),
		Partitions: parts,
		Committed:  isolation == readCommitted,
		MaxBytes:   fetchBytes,
		MaxWait:    remoteWait,
	})
}

var errNoRecords = errors.New("the leader has not sent the records yet")

// comparison says whether the record before a cursor is the one that was read.
type comparison int

const (
	incomparable comparison = iota // the record is gone, or the cursor has no checksum
	identical
	different
)

// compare fetches the record before a cursor, which must not be beyond the end of the log.
func (t Topic) compare(ctx context.Context, l layout, partition int, at Cursor) (comparison, error) {
	if at.Checksum == 0 {
		return incomparable, nil
	}
	last := Cursor{Offset: at.Offset - 1, Epoch: -1}
	parts, err := t.fetch(ctx, l.id, l.leaders[partition], readUncommitted, fetchFrom(partition, last, 1))
	switch {
	case err != nil:
		return incomparable, err
	case len(parts) != 1:
		return incomparable, errIncomplete
	case parts[0].ErrorCode == kerr.OffsetOutOfRange.Code:
		return incomparable, nil
	case parts[0].ErrorCode != 0:
		return incomparable, kerr.ErrorForCode(parts[0].ErrorCode)
	case len(parts[0].RecordBatches) == 0:
		return incomparable, errNoRecords
	}
	batches := parts[0].RecordBatches
	h, err := record.Check(batches)
	if err != nil {
		return incomparable, err
	}
	result := incomparable
	// Unreadable records can't be compared. The Reader reports them if it needs them.
	_ = record.Records(batches[:h.Size()], record.MaxInflated, func(r record.Record) error {
		if h.BaseOffset+int64(r.OffsetDelta) != last.Offset {
			return nil
		}
		result = different
		if checksum(r) == at.Checksum {
			result = identical
		}
		return nil
	})
	return result, nil
}
