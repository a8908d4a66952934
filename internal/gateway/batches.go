package gateway

import (
	"encoding/binary"

	"github.com/chronik-go/chronik/internal/base/partitioner"
	"github.com/chronik-go/chronik/internal/storage/notation"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// batch has some records of a request for one partition.
type batch struct {
	index   int32 // of the partition
	members []int // the records' indexes in the request
	size    int   // in bytes
	data    []byte
}

// assign chooses a partition for each record that has none. Records without a key get the partition keyless.
func assign(records []*notation.Message, hash partitioner.Partitioner, partitions int, keyless int32) {
	for _, r := range records {
		switch {
		case r.Partition != anyPartition:
		case r.Key == nil:
			r.Partition = keyless
		default:
			r.Partition = int32(hash.Partition(r.Key, partitions))
		}
	}
}

// split puts records into batches of up to limit bytes. Only a batch of one record can be larger. Round n has the nth
// batch of each partition. The caller sends one Produce request per round.
func split(records []*notation.Message, limit int) (rounds [][]*batch) {
	open, count := map[int32]*batch{}, map[int32]int{}
	for i, r := range records {
		if b := open[r.Partition]; b != nil {
			if size := b.size + encodedSize(r, records[b.members[0]], len(b.members)); size <= limit {
				b.members = append(b.members, i)
				b.size = size
				continue
			}
		}
		b := &batch{index: r.Partition, members: []int{i}, size: record.BatchOverhead + encodedSize(r, r, 0)}
		round := count[b.index]
		if round == len(rounds) {
			rounds = append(rounds, nil)
		}
		rounds[round] = append(rounds[round], b)
		open[b.index] = b
		count[b.index]++
	}
	return rounds
}

// encodedSize returns the bytes that a record takes at an index in the batch that begins with first.
func encodedSize(r, first *notation.Message, offsetDelta int) int {
	varint := func(n int64) int {
		var scratch [binary.MaxVarintLen64]byte
		return binary.PutVarint(scratch[:], n)
	}
	sized := func(n int) int { return varint(int64(n)) + n }
	size := 1 + varint(r.Timestamp.UnixMilli()-first.Timestamp.UnixMilli()) + varint(int64(offsetDelta))
	size += sized(len(r.Key)) + sized(len(r.Value)) + varint(int64(len(r.Headers)))
	for _, h := range r.Headers {
		size += sized(len(h.Key)) + sized(len(h.Value))
	}
	return sized(size)
}

// build encodes the batch.
func (b *batch) build(records []*notation.Message) (err error) {
	out := record.NewBuilder()
	out.Grow(b.size)
	var headers []record.RecordHeader
	for _, i := range b.members {
		r := records[i]
		headers = headers[:0]
		for _, h := range r.Headers {
			headers = append(headers, record.RecordHeader{Key: []byte(h.Key), Value: h.Value})
		}
		out.Add(r.Timestamp.UnixMilli(), r.Key, r.Value, headers...)
	}
	b.data, err = out.Build()
	return err
}
