package oracle

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// maxOpen bounds the records without an answer that a writer has on one partition. Otherwise a
// partition without a leader would fill the buffer of the client, which all partitions share.
const maxOpen = 200

// Load describes a writer's records.
type Load struct {
	Brokers    []string
	Topic      string
	Partitions int32
	// Rate is the number of records a second on each partition.
	Rate int
	// Codec is the compression of an idempotent writer.
	Codec kgo.CompressionCodec
}

// tick is the time between two writes.
const tick = 5 * time.Millisecond

// perTick returns how many records are due at the n-th tick.
func (o *Load) perTick(n int) int {
	due := func(n int) int { return n * o.Rate * int(tick/time.Millisecond) / 1000 }
	return due(n+1) - due(n)
}

// Writer is an idempotent producer. It writes each record once, in order.
type Writer struct {
	ledger *Ledger
	id     int32
	load   Load
	client *kgo.Client
	cancel context.CancelFunc
	done   sync.WaitGroup
}

// StartWriter starts an idempotent producer. The caller must stop it.
func (l *Ledger) StartWriter(load Load) (*Writer, error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(load.Brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.ProducerLinger(2*time.Millisecond), kgo.ProducerBatchCompression(load.Codec),
		kgo.RequestRetries(1000), kgo.ProduceRequestTimeout(5*time.Second), kgo.MaxBufferedRecords(maxOpen*int(load.Partitions)+1),
		kgo.UnknownTopicRetries(-1), kgo.ConnIdleTimeout(time.Minute), kgo.DialTimeout(2*time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	w := &Writer{ledger: l, id: l.enter(true, load), load: load, client: cl, cancel: cancel}
	w.done.Go(func() { w.run(ctx) })
	return w, nil
}

func (w *Writer) run(ctx context.Context) {
	t := time.NewTicker(tick)
	defer t.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		for part := range w.load.Partitions {
			tp := TP{w.load.Topic, part}
			for range min(w.load.perTick(n), maxOpen-w.ledger.open(tp, w.id)) {
				id := w.ledger.sent(tp, w.id)
				// Not ctx: a record that is cancelled would leave a gap in the sequence numbers.
				w.client.Produce(context.Background(), &kgo.Record{Topic: tp.Topic, Partition: part, Value: w.ledger.value(tp, id)}, func(r *kgo.Record, err error) {
					w.ledger.ended(tp, id, r.Offset, err)
				})
			}
		}
		select {
		case <-t.C:
		case <-ctx.Done():
		}
	}
}

// Stop stops the producer, and waits for the outcome of everything that it has sent.
func (w *Writer) Stop(ctx context.Context) error {
	w.cancel()
	w.done.Wait()
	err := w.client.Flush(ctx)
	w.client.Close()
	if err != nil {
		return fmt.Errorf("writer %d: not everything that was sent got an answer: %w", w.id, err)
	}
	return nil
}
