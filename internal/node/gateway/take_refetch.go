package gateway

import (
	"context"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A take may acquire jobs while stalled workers have the gateway's memory. It must not keep the broker's response during
// that wait, because all consumers share the broker's memory. So it keeps only the locks, and fetches the records again.

// holdTimeout is how long a take keeps the broker's response while it waits for memory.
const holdTimeout = 500 * time.Millisecond

// decodeJobs parses a response of size bytes. It leaves the records out if there is no memory for them.
func (x *exchange) decodeJobs(parts []payload.Part, size int, resp *kmsg.ShareFetchResponse) (err error) {
	ctx, cancel := context.WithTimeout(x.ctx, holdTimeout)
	defer cancel()
	if x.work.add(ctx, size) == nil {
		return parseResponse(parts, size, resp)
	}
	if len(parts[0].Bytes) == size {
		err = resp.ReadFrom(parts[0].Bytes[1:]) // Only the records refer to the broker's buffer.
	} else {
		err = parseResponse(parts, size, resp)
	}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			t.Partitions[i].Records = nil
		}
	}
	return err
}

// eachLockedBatch calls visit with the batches of a partition's acquired records, until visit returns an error.
func (t *taking) eachLockedBatch(by holder, got *kmsg.ShareFetchResponseTopicPartition, visit func(record.Header, []byte) error) error {
	if got.Records != nil {
		return eachBatch(got.Records, visit)
	}
	var next int64
	for _, locked := range got.AcquiredRecords { // They are in ascending order.
		for next = max(next, locked.FirstOffset); next <= locked.LastOffset; {
			var batches []byte
			err := t.x.retrying(func() (err error) {
				batches, err = t.refetch(by, next)
				return err
			})
			if err != nil {
				return err
			}
			err = eachBatch(batches, func(h record.Header, batch []byte) error {
				next = h.LastOffset() + 1
				return visit(h, batch)
			})
			if err != nil {
				return err
			}
			t.x.work.reuse(len(batches))
		}
	}
	return nil
}

// refetch returns at least one batch from an offset on.
func (t *taking) refetch(by holder, offset int64) ([]byte, error) {
	if err := t.x.awaitQuota(maxWait); err != nil {
		return nil, err
	}
	at := cursor{topic: by.Topic, positions: []partitionCursor{{index: by.Partition, offset: offset, epoch: -1}}}
	req := at.request(time.Now(), pageBytes)
	req.IsolationLevel = 0 // The locks already follow the group's isolation level.
	resp, err := t.x.askFetch(req)
	if err != nil {
		return nil, err
	}
	if err := fromKafka(resp.ErrorCode, nil); err != nil {
		return nil, err
	}
	got := &resp.Topics[0].Partitions[0]
	if got.ErrorCode == 0 && len(got.RecordBatches) == 0 {
		return nil, Refuse(http.StatusServiceUnavailable, "the jobs of partition %d can't be read now: try again", by.Partition)
	}
	return got.RecordBatches, fromPartition(by.Partition, got.ErrorCode)
}
