package gateway

import (
	"context"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A take may acquire jobs while stalled workers have the gateway's memory. It must not keep the broker's response while
// it waits for that memory, because all consumers share the broker's. So it proceeds as follows:
//
//  1. decodeJobs waits briefly for the memory to copy the ShareFetch response. Usually it gets it.
//  2. Otherwise it keeps only the acquired offsets, whose locks stay valid, and sets the records to nil.
//  3. eachLockedBatch reads those records again with ordinary Fetch requests, which acquire nothing, and so can be
//     repeated until there is memory (askFetch).

// holdTimeout is how long a take keeps the broker's response while it waits for memory.
const holdTimeout = 500 * time.Millisecond

// decodeJobs parses a response of size bytes. It leaves the records out if there is no memory for them.
func (x *exchange) decodeJobs(parts []payload.Part, size int, resp *kmsg.ShareFetchResponse) error {
	ctx, cancel := context.WithTimeout(x.ctx, holdTimeout)
	defer cancel()

	if err := x.workMemory.add(ctx, size); err != nil {
		return parseWithoutRecords(parts, size, resp)
	}
	return parseResponse(parts, size, resp)
}

// parseWithoutRecords parses a response of size bytes, and drops its records.
func parseWithoutRecords(parts []payload.Part, size int, resp *kmsg.ShareFetchResponse) (err error) {
	inOneBuffer := len(parts[0].Bytes) == size
	if inOneBuffer {
		// No copy is needed, because only the records would refer to the broker's buffer.
		err = resp.ReadFrom(parts[0].Bytes[headerTagsBytes:])
	} else {
		err = parseResponse(parts, size, resp)
	}

	for _, topic := range resp.Topics {
		for i := range topic.Partitions {
			topic.Partitions[i].Records = nil
		}
	}
	return err
}

// batchVisitor is called with a record batch and its parsed header. An error ends the iteration.
type batchVisitor = func(header record.Header, batch []byte) error

// eachLockedBatch calls visit with the batches of a partition's acquired records. It may also visit other batches.
func (t *takeRequest) eachLockedBatch(by holder, partition *kmsg.ShareFetchResponseTopicPartition, visit batchVisitor) error {
	recordsKept := partition.Records != nil
	if recordsKept {
		return eachBatch(partition.Records, visit)
	}

	// The ranges are in ascending order. One fetch may cover several of them, and one range may need several fetches.
	var nextOffset int64
	visitAndAdvance := func(header record.Header, batch []byte) error {
		nextOffset = header.LastOffset() + 1
		return visit(header, batch)
	}
	for _, acquired := range partition.AcquiredRecords {
		nextOffset = max(nextOffset, acquired.FirstOffset)
		for nextOffset <= acquired.LastOffset {
			if err := t.eachRefetchedBatch(by, nextOffset, visitAndAdvance); err != nil {
				return err
			}
		}
	}
	return nil
}

// eachRefetchedBatch calls visit with the batches of one successful fetch from an offset.
func (t *takeRequest) eachRefetchedBatch(by holder, offset int64, visit batchVisitor) error {
	var batches []byte
	err := t.exchange.retrying(func() (err error) {
		batches, err = t.refetch(by, offset)
		return err
	})
	if err != nil {
		return err
	}

	if err := eachBatch(batches, visit); err != nil {
		return err
	}
	t.exchange.workMemory.reuse(len(batches)) // The next fetch takes their place.
	return nil
}

// refetch returns at least one batch from an offset on. The batches are charged to the request's work memory.
func (t *takeRequest) refetch(by holder, offset int64) ([]byte, error) {
	if err := t.exchange.awaitQuota(maxWait); err != nil {
		return nil, err
	}

	const readUncommitted = 0
	position := partitionCursor{index: by.Partition, offset: offset, epoch: unknownEpoch}
	from := cursor{topic: by.Topic, positions: []partitionCursor{position}}
	req := from.request(time.Now(), pageBytes)
	req.IsolationLevel = readUncommitted // The locks already follow the group's isolation level.

	resp, err := t.exchange.askFetch(req)
	if err != nil {
		return nil, err
	}
	if err := fromKafka(resp.ErrorCode, nil); err != nil {
		return nil, err
	}

	partition := &resp.Topics[0].Partitions[0]
	succeeded := partition.ErrorCode == 0
	if succeeded && len(partition.RecordBatches) == 0 {
		return nil, Refuse(http.StatusServiceUnavailable, "the jobs of partition %d can't be read now: try again", by.Partition)
	}
	return partition.RecordBatches, fromPartition(by.Partition, partition.ErrorCode)
}
