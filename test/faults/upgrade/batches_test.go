package upgrade

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The ends of the parts of a record batch, in bytes. A server may rewrite the base offset, before
// the length, and the leader epoch, behind it.
const (
	endOfLength = 12
	endOfEpoch  = 16
	endOfCRC    = 21
	endOfHeader = 61
)

// header holds the fields of a batch's header, which may contradict its records.
type header struct {
	attributes     int16
	count          int32
	first, largest int64
	producer       int64 // -1 for none
	epoch          int16
	sequence       int32
}

// plainHeader returns the header of a valid batch without a producer id.
func plainHeader(count int, now int64) header {
	return header{count: int32(count), first: now, largest: now, producer: -1, epoch: -1, sequence: -1}
}

// batch returns a record batch with the right length and CRC.
func (h header) batch(body []byte) []byte {
	b := kmsg.RecordBatch{PartitionLeaderEpoch: -1, Magic: 2, Attributes: h.attributes, LastOffsetDelta: h.count - 1,
		FirstTimestamp: h.first, MaxTimestamp: h.largest,
		ProducerID: h.producer, ProducerEpoch: h.epoch, FirstSequence: h.sequence, NumRecords: h.count, Records: body}
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[endOfLength-4:], uint32(len(raw)-endOfLength))
	binary.BigEndian.PutUint32(raw[endOfCRC-4:], crc32.Checksum(raw[endOfCRC:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}

// records returns n encoded records.
func records(name string, n int) (out []byte) {
	for i := range n {
		r := kmsg.NewRecord()
		r.OffsetDelta, r.Key, r.Value = int32(i), fmt.Appendf(nil, "%s-%d", name, i), []byte("value")
		b := r.AppendTo(nil)[1:] // a length of 0 takes one byte
		out = append(binary.AppendVarint(out, int64(len(b))), b...)
	}
	return out
}

// produce sends a raw batch to the leader and returns its offset. It repeats requests after errors
// that clients retry. A batch without a producer id could be stored twice then, so send one only
// while no server is being replaced.
func (c *cluster) produce(ctx context.Context, topic string, part int32, raw []byte) (int64, error) {
	for {
		offset, err := c.produceOnce(ctx, topic, part, raw)
		var refused *kerr.Error
		if err == nil || errors.As(err, &refused) && (!refused.Retriable || refused == kerr.CorruptMessage) {
			return offset, err
		}
		select {
		case <-ctx.Done():
			return 0, err
		case <-time.After(50 * time.Millisecond): // between two tries
		}
	}
}

func (c *cluster) produceOnce(ctx context.Context, topic string, part int32, raw []byte) (int64, error) {
	m, err := c.admin.Metadata(ctx, topic)
	if err != nil {
		return 0, err
	}
	p, ok := m.Topics[topic].Partitions[part]
	if !ok || p.Leader < 0 {
		return 0, kerr.LeaderNotAvailable
	}
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 10000
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.TopicID = topic, m.Topics[topic].ID
	tp := kmsg.NewProduceRequestTopicPartition()
	tp.Partition, tp.Records = part, raw
	t.Partitions = append(t.Partitions, tp)
	req.Topics = append(req.Topics, t)
	got, err := c.client.Broker(int(p.Leader)).Request(ctx, req)
	if err != nil {
		return 0, err
	}
	res, ok := got.(*kmsg.ProduceResponse)
	if !ok || len(res.Topics) != 1 || len(res.Topics[0].Partitions) != 1 {
		return 0, errors.New("a produce response of another shape than its request")
	}
	answer := res.Topics[0].Partitions[0]
	return answer.BaseOffset, kerr.ErrorForCode(answer.ErrorCode)
}

// fetch returns some batches of a partition from an offset on, unchanged.
func (c *cluster) fetch(ctx context.Context, topic string, part int32, from int64) ([]byte, error) {
	m, err := c.admin.Metadata(ctx, topic)
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch = -1, 500, 1, 1<<20, -1
	t := kmsg.NewFetchRequestTopic()
	t.Topic, t.TopicID = topic, m.Topics[topic].ID
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.CurrentLeaderEpoch, p.LastFetchedEpoch, p.PartitionMaxBytes = part, from, -1, -1, 1<<20
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	got, err := c.client.Broker(int(m.Topics[topic].Partitions[part].Leader)).Request(ctx, req)
	if err != nil {
		return nil, err
	}
	res, ok := got.(*kmsg.FetchResponse)
	if !ok || len(res.Topics) != 1 || len(res.Topics[0].Partitions) != 1 {
		return nil, errors.New("a fetch response of another shape than its request")
	}
	return res.Topics[0].Partitions[0].RecordBatches, kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode)
}

// producer is an idempotent producer, with its last batch.
type producer struct {
	header
	part   int32
	last   []byte
	offset int64
}

// producers are idempotent producers that each write a few batches to the same topic.
type producers struct {
	c    *cluster
	list []*producer
}

const (
	producersTopic      = "producers"
	producersPartitions = 3
	perBatch            = 2
)

func startProducers(c *cluster, n int) *producers {
	c.t.Helper()
	c.create(producersTopic, producersPartitions)
	return c.startProducers(n, producersPartitions, 3)
}

// startProducers starts n producers, spread over the partitions, which each send the given number
// of batches.
func (c *cluster) startProducers(n int, partitions int32, batches int) *producers {
	c.t.Helper()
	p := &producers{c: c}
	for i := range n {
		p.list = append(p.list, &producer{part: int32(i) % partitions})
	}
	p.each("an idempotent producer begins", func(ctx context.Context, one *producer) error {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.ProducerID, req.ProducerEpoch = -1, -1
		res, err := req.RequestWith(ctx, c.client)
		if err == nil {
			err = kerr.ErrorForCode(res.ErrorCode)
		}
		if err != nil {
			return err
		}
		one.header = plainHeader(perBatch, time.Now().UnixMilli())
		one.producer, one.epoch, one.sequence = res.ProducerID, res.ProducerEpoch, -perBatch
		for range batches {
			if err := one.next(ctx, c); err != nil {
				return err
			}
		}
		return nil
	})
	return p
}

// next sends the next batch of the producer.
func (p *producer) next(ctx context.Context, c *cluster) (err error) {
	p.sequence += perBatch
	p.last = p.batch(records(fmt.Sprintf("%d-%d", p.producer, p.sequence), perBatch))
	p.offset, err = c.produce(ctx, producersTopic, p.part, p.last)
	return err
}

// each runs f for every producer, a few at a time.
func (p *producers) each(what string, f func(context.Context, *producer) error) {
	p.c.t.Helper()
	p.c.within(what, func(ctx context.Context) error {
		work, failed := make(chan *producer, len(p.list)), make(chan error, len(p.list))
		for _, one := range p.list {
			work <- one
		}
		close(work)
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				for one := range work {
					if err := f(ctx, one); err != nil {
						failed <- fmt.Errorf("producer %d on partition %d: %w", one.producer, one.part, err)
					}
				}
			})
		}
		all.Wait()
		close(failed)
		if n := len(failed); n > 0 {
			return fmt.Errorf("%s: %d of %d, the first: %w", p.c.versions(), n, len(p.list), <-failed)
		}
		return nil
	})
}

// retry lets every producer send its last batch again, as a client does when the answer was lost.
// The answer must have the offset of the first time, and nothing may be stored twice.
func (p *producers) retry() {
	p.c.t.Helper()
	var before, after map[int32]int64
	ends := func(into *map[int32]int64) {
		p.c.eventually("the producers' offsets", func(ctx context.Context) (err error) {
			_, *into, err = p.c.offsets(ctx, producersTopic)
			return err
		})
	}
	ends(&before)
	p.each("an idempotent producer's last batch, sent again", func(ctx context.Context, one *producer) error {
		offset, err := p.c.produce(ctx, producersTopic, one.part, one.last)
		if err == nil && offset != one.offset {
			return fmt.Errorf("sequence %d was stored at %d, and again at %d", one.sequence, one.offset, offset)
		}
		return err
	})
	ends(&after)
	for part, end := range before {
		if after[part] != end {
			p.c.t.Fatalf("%s: retries made %s-%d grow from %d to %d", p.c.versions(), producersTopic, part, end, after[part])
		}
	}
}

// goOn lets every producer send another batch.
func (p *producers) goOn() {
	p.c.t.Helper()
	p.each("an idempotent producer goes on", func(ctx context.Context, one *producer) error { return one.next(ctx, p.c) })
}
