package fetch

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// take stores a node's response in the reads of its partitions. A partition without a result gets
// NOT_LEADER_OR_FOLLOWER.
func (rf *remoteFetch) take(node int32, resp *kmsg.FetchResponse, err error) {
	if resp != nil {
		rf.op.rc.Usage.TakeDiskBytes(&resp.UnknownTags)
	}

	fetched := fetchedParts(resp)
	for _, i := range rf.parts[node] {
		r := &rf.op.reads[i]
		if r.excluded {
			continue
		}

		rf.op.drop(r)
		r.lacksMemory = 0
		r.err = kerr.NotLeaderForPartition
		r.result = noResult()
		if err != nil || resp == nil {
			continue
		}
		if p := fetched[request.PartKey{ID: r.topic.ID, Index: r.part.Index}]; p != nil {
			rf.takePartition(r, p)
		}
	}
}

// takePartition stores one partition of a node's response in its read.
func (rf *remoteFetch) takePartition(r *fetchRead, p *kmsg.FetchResponseTopicPartition) {
	op := rf.op
	r.err = kerr.TypedErrorForCode(p.ErrorCode)
	if r.err == kerr.UnknownTopicID && !op.byID() {
		r.err = kerr.UnknownTopicOrPartition // Clients that name topics do not know UNKNOWN_TOPIC_ID.
	}

	r.result = partition.FetchResult{
		Records:       readableBy(op.req.Version, p.RecordBatches),
		HighWatermark: p.HighWatermark,
		LastStable:    p.LastStableOffset,
		LogStart:      p.LogStartOffset,
	}
	for _, a := range p.AbortedTransactions {
		r.result.Aborted = append(r.result.Aborted, segment.AbortedTxn{ProducerID: a.ProducerID, First: a.FirstOffset})
	}
	diverges := p.DivergingEpoch.Epoch >= 0 && p.ErrorCode == 0
	if diverges {
		r.result.Diverging = &partition.EpochEnd{Epoch: p.DivergingEpoch.Epoch, EndOffset: p.DivergingEpoch.EndOffset}
	}

	end := p.HighWatermark
	if op.committed {
		end = p.LastStableOffset
	}
	hasRecords := len(r.result.Records) > 0
	r.result.More = hasRecords && fetchedEnd(r.result.Records) < end

	// A node sends its first batch even if it exceeds the limit. An empty slice would keep the node's whole answer in
	// memory.
	if op.overQuota || !hasRecords {
		r.result.Records = nil
		r.result.Aborted = nil
	}
}

// holdRemote keeps as many of the other nodes' records as fit into memory, in the order of the partitions. Other fetches
// may have taken the memory since the nodes were asked, and each node was asked for all of it.
//
// A fetch that waits on for a node, which may hang, takes none of the memory for large first batches. It asks for such a
// batch again when it has all responses.
func (op *fetchOp) holdRemote(waitsOn bool) {
	size := 0
	for i := range op.reads {
		if r := &op.reads[i]; r.local == nil {
			op.hold(r, 0)
			size += len(r.result.Records)
		}
	}

	space := op.memory.Offer(size)
	short := space < size
	first := true
	for i := range op.reads {
		r := &op.reads[i]
		if r.local != nil || len(r.result.Records) == 0 {
			continue
		}

		if short {
			op.shortenRemote(r, space, first, waitsOn)
		}
		op.hold(r, len(r.result.Records))
		space -= r.held
		first = false
	}
}

// shortenRemote keeps the batches of a partition that fit into space. If these are the first records of the response, it
// tries to reserve memory for one batch (KIP-74).
func (op *fetchOp) shortenRemote(r *fetchRead, space int, first, waitsOn bool) {
	records := r.result.Records
	keep := wholeBatches(records, space)

	header, err := record.ParseHeader(records)
	if keep == 0 && first && err == nil {
		keep = min(header.Size(), len(records))
		reserved := !waitsOn && op.memory.Reserve(keep)
		if !reserved {
			r.lacksMemory = keep
			r.result.Available = keep
			keep = 0
		}
	}

	// The records are copied, because a subslice would keep the node's whole response in memory.
	r.result.Records = append([]byte(nil), records[:keep]...)
	r.result.More = r.result.More || keep < len(records)
}

// fitRemote truncates the records from another node to the space left in the response. They may not fit, because each
// node was asked for the full limit.
func (op *fetchOp) fitRemote(r *fetchRead) {
	left := max(op.wanted-op.bytes, 0)
	if op.bytes == 0 || len(r.result.Records) <= left {
		return
	}

	keep := wholeBatches(r.result.Records, left)
	r.result.Records = r.result.Records[:keep]
	r.result.More = true
}

// wholeBatches returns the size of the first batches that fit into limit bytes.
func wholeBatches(batches []byte, limit int) (n int) {
	for {
		h, err := record.ParseHeader(batches[n:])
		if err != nil || n+h.Size() > min(limit, len(batches)) {
			return n
		}
		n += h.Size()
	}
}

// fetchedEnd returns the offset after the last complete batch.
func fetchedEnd(batches []byte) (end int64) {
	for len(batches) > 0 {
		h, err := record.ParseHeader(batches)
		if err != nil || h.Size() > len(batches) {
			break
		}
		end = h.LastOffset() + 1
		batches = batches[h.Size():]
	}
	return end
}

// fetchedParts returns the partitions of a node's answer, which may be nil.
func fetchedParts(resp *kmsg.FetchResponse) map[request.PartKey]*kmsg.FetchResponseTopicPartition {
	if resp == nil {
		return nil
	}
	parts := map[request.PartKey]*kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			parts[request.PartKey{ID: t.TopicID, Index: t.Partitions[i].Partition}] = &t.Partitions[i]
		}
	}
	return parts
}
