package recordcmd

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// fetchMemoryGoal is the memory that the records of one fetch response should take after decompression, in bytes.
	fetchMemoryGoal = 32 << 20
	// recordOverhead estimates the bytes that a kgo.Record takes beside its data.
	recordOverhead = 200
	// minFetchBytes is the first and the lowest limit of a response. A broker sends one batch whatever the limit.
	minFetchBytes = 16 << 10
	// partitionFetchBytes is the client's default limit for one partition in a response.
	partitionFetchBytes = 1 << 20
)

// fetchSizer is a client hook that limits fetch responses by how well their batches are compressed. The client
// decompresses a whole response at once, so a fixed limit is either slow for most topics, or takes gigabytes for some.
//
// The limit at most doubles with each response, and falls at once after a highly compressed batch.
type fetchSizer struct {
	client *kgo.Client // set before the first fetch

	mu    sync.Mutex
	bytes int64
}

func newFetchSizer() *fetchSizer { return &fetchSizer{bytes: minFetchBytes} }

// OnNewClient implements kgo.HookNewClient.
func (s *fetchSizer) OnNewClient(client *kgo.Client) {
	s.client = client
	client.UpdateFetchMaxBytes(s.limit(), partitionFetchBytes)
}

// OnFetchBatchRead implements kgo.HookFetchBatchRead.
func (s *fetchSizer) OnFetchBatchRead(_ kgo.BrokerMetadata, _ string, _ int32, batch kgo.FetchBatchMetrics) {
	s.observe(batch)
	s.client.UpdateFetchMaxBytes(s.limit(), partitionFetchBytes)
}

// observe adjusts the limit to a batch that was read.
func (s *fetchSizer) observe(batch kgo.FetchBatchMetrics) {
	fetched := int64(batch.CompressedBytes)
	memory := int64(batch.UncompressedBytes) + int64(batch.NumRecords)*recordOverhead
	if fetched == 0 {
		return
	}
	fitting := fetchMemoryGoal * fetched / max(memory, fetched)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes = max(minFetchBytes, min(s.bytes+fetched, fitting))
}

// observeProbe adjusts the limit to the records that a probe has found in a number of fetched bytes. Under a quota, probes
// may deliver most of an export, so they must grow too.
func (s *fetchSizer) observeProbe(fetched int, records []*kgo.Record) {
	size := 0
	for _, r := range records {
		size += len(r.Key) + len(r.Value)
		for _, h := range r.Headers {
			size += len(h.Key) + len(h.Value)
		}
	}
	s.observe(kgo.FetchBatchMetrics{CompressedBytes: fetched, UncompressedBytes: size, NumRecords: len(records)})
}

// limit returns the size of the next response, in bytes.
func (s *fetchSizer) limit() int32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int32(s.bytes)
}
