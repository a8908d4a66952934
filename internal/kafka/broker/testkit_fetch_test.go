package broker

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Special epochs of fetch sessions (KIP-227).
const (
	epochNewSession = 0
	epochNoSession  = -1
)

// These are the sizes and times of package fetch that its clients can observe.
const (
	spliceMin      = 4 << 10                // records of this size are sent without a copy
	fetchSizeLife  = time.Minute            // a slow node is asked for less for this long
	catchUpTimeout = 200 * time.Millisecond // a follower may take this long to catch up
)

// fetchedEnd returns the offset after the last complete batch.
func fetchedEnd(batches []byte) (end int64) {
	for {
		h, err := record.ParseHeader(batches)
		if err != nil || h.Size() > len(batches) {
			return end
		}
		batches, end = batches[h.Size():], h.LastOffset()+1
	}
}

// fetchedParts returns the partitions of an answer that names topics by their ids.
func fetchedParts(resp *kmsg.FetchResponse) map[request.PartKey]*kmsg.FetchResponseTopicPartition {
	parts := map[request.PartKey]*kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			parts[request.PartKey{ID: t.TopicID, Index: p.Partition}] = &t.Partitions[i]
		}
	}
	return parts
}
