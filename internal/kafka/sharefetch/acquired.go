package sharefetch

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// recordLimitMode is the ShareAcquireMode in which a fetch never gets more than MaxRecords (KIP-1206).
const recordLimitMode = 1

type acquired = kmsg.ShareFetchResponseTopicPartitionAcquiredRecord

// splitAcquired divides ascending ranges of acquired records into parts of about batchSize, which a client may
// acknowledge one by one (KIP-932). records has their batches, and a part ends only where a batch does. If batchSize is
// not positive, nothing is divided.
func splitAcquired(ranges []acquired, records []byte, batchSize int64) []acquired {
	if batchSize <= 0 {
		return ranges
	}

	var parts []acquired
	for _, r := range ranges {
		for r.LastOffset-r.FirstOffset >= batchSize {
			h, err := record.ParseHeader(records)
			if err != nil || h.Size() > len(records) || h.BaseOffset > r.LastOffset {
				break
			}
			records = records[h.Size():]

			if h.BaseOffset-r.FirstOffset >= batchSize {
				part := r
				part.LastOffset = h.BaseOffset - 1
				parts = append(parts, part)
				r.FirstOffset = h.BaseOffset
			}
		}
		parts = append(parts, r)
	}
	return parts
}
