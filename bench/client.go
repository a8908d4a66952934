package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// connect returns a client of the cluster. It logs in if the cluster has TLS.
func (b *bench) connect(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(slices.Concat([]kgo.Opt{kgo.SeedBrokers(b.brokers...)}, b.login, opts)...)
}

func (b *bench) client(opts ...kgo.Opt) (*kgo.Client, error) {
	opts, err := b.clientOptions(opts...)
	if err != nil {
		return nil, err
	}
	return kgo.NewClient(opts...)
}

// clientOptions returns the options of all measured clients, and opts.
func (b *bench) clientOptions(opts ...kgo.Opt) ([]kgo.Opt, error) {
	codec, err := b.codecOption()
	if err != nil {
		return nil, err
	}
	return slices.Concat([]kgo.Opt{kgo.SeedBrokers(b.brokers...)}, b.login, []kgo.Opt{codec, kgo.ProducerBatchMaxBytes(int32(b.batchBytes)),
		kgo.ProducerLinger(b.linger), kgo.MaxBufferedRecords(b.waiting), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner())}, opts), nil
}

// topic creates a new topic, with the configs of the cluster's column if it is compared, and
// returns its name.
func (b *bench) topic(ctx context.Context, partitions int) (string, error) {
	b.seq++
	name := fmt.Sprintf("bench-%d-%d", time.Now().UnixNano(), b.seq)
	cl, err := b.connect()
	if err != nil {
		return "", err
	}
	defer cl.Close()
	_, err = kadm.NewClient(cl).CreateTopic(ctx, int32(partitions), int16(b.replication), b.topicConfigs, name)
	b.created = append(b.created, name)
	if err != nil {
		return "", err
	}
	return name, awaitTopic(ctx, cl, name)
}

// awaitTopic waits until each broker knows the topic and the leaders of its partitions. Kafka's
// learn of a new topic one after the other.
func awaitTopic(ctx context.Context, cl *kgo.Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	brokers, err := kadm.NewClient(cl).ListBrokers(ctx)
	if err != nil {
		return err
	}
	for _, b := range brokers {
		for known := false; !known; {
			req := kmsg.NewPtrMetadataRequest()
			topic := kmsg.NewMetadataRequestTopic()
			topic.Topic = &name
			req.Topics = append(req.Topics, topic)
			resp, err := req.RequestWith(ctx, cl.Broker(int(b.NodeID)))
			if err != nil {
				return fmt.Errorf("waiting until broker %d knows topic %s: %w", b.NodeID, name, err)
			}
			known = len(resp.Topics) == 1 && resp.Topics[0].ErrorCode == 0 &&
				!slices.ContainsFunc(resp.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
			if !known {
				time.Sleep(10 * time.Millisecond)
			}
		}
	}
	return nil
}

// removeTopics deletes the topics that the workload has created.
func (b *bench) removeTopics(ctx context.Context) error {
	cl, err := b.connect()
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, topic := range b.created {
		if _, err := kadm.NewClient(cl).DeleteTopic(ctx, topic); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return fmt.Errorf("deleting topic %s: %w", topic, err)
		}
	}
	b.created = nil
	return nil
}

func payload(n int) []byte {
	v := make([]byte, n)
	r := rand.New(rand.NewPCG(1, uint64(n)))
	for i := range v {
		v[i] = byte('a' + r.IntN(26))
	}
	return v
}

// words are the vocabulary of -text.
var words = strings.Fields(`the of and to in a is that for it as was with be by on not he his but at are this have from or had an they which one you were
	all her she there would their we him been has when who will no more if out so up said what its about than into them can only other time new some could
	these two may first then do any like my now over such our man me even most made after also did many off before must well back through years where much
	customer order item price total status created updated address street city country payment shipped delivered returned quantity currency warehouse`)

// values returns the values of records, in turn: one value, or with -text a thousand different
// ones.
func (b *bench) values() [][]byte {
	if !b.text {
		return [][]byte{payload(b.size)}
	}
	r := rand.New(rand.NewPCG(2, uint64(b.size)))
	out := make([][]byte, 1000)
	for i := range out {
		v := make([]byte, 0, b.size+32)
		for len(v) < b.size {
			if r.IntN(4) == 0 {
				v = strconv.AppendInt(v, r.Int64N(1e6), 10)
			} else {
				v = append(v, words[r.IntN(len(words))]...)
			}
			v = append(v, ' ')
		}
		out[i] = v[:b.size]
	}
	return out
}

// distribution collects durations.
type distribution struct {
	mu sync.Mutex
	d  []time.Duration
}

func (d *distribution) add(x time.Duration) {
	d.mu.Lock()
	d.d = append(d.d, x)
	d.mu.Unlock()
}

// at returns the quantile q in milliseconds, 0 if nothing was measured.
func (d *distribution) at(q float64) float64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.d) == 0 {
		return 0
	}
	slices.Sort(d.d)
	return float64(d.d[min(len(d.d)-1, int(q*float64(len(d.d))))]) / float64(time.Millisecond)
}

func (d *distribution) String() string {
	d.mu.Lock()
	n := len(d.d)
	d.mu.Unlock()
	if n == 0 {
		return "nothing measured"
	}
	return fmt.Sprintf("p50 %.2f p99 %.2f p99.9 %.2f max %.2f ms (%d samples)", d.at(.5), d.at(.99), d.at(.999), d.at(1), n)
}

// pump produces at full speed for d and returns the number of acknowledged records.
func (b *bench) pump(ctx context.Context, cl *kgo.Client, topic string, d time.Duration, lat *distribution) (int64, error) {
	var acked atomic.Int64
	end := time.Now().Add(d)
	err := b.pumpUntil(ctx, cl, topic, func() bool { return time.Now().After(end) }, &acked, lat)
	return acked.Load(), err
}

// pumpUntil produces at full speed until over returns true, and waits for the records in flight. It
// adds acknowledged records to acked as they come.
func (b *bench) pumpUntil(ctx context.Context, cl *kgo.Client, topic string, over func() bool, acked *atomic.Int64, lat *distribution) error {
	values := b.values()
	next, err := b.committing(ctx, cl)
	if err != nil {
		return err
	}
	var failed atomic.Pointer[error]
	count := func(_ *kgo.Record, err error) {
		if err != nil {
			failed.CompareAndSwap(nil, new(err))
			return
		}
		acked.Add(1)
	}
	for i := 0; failed.Load() == nil; i++ {
		if i%64 == 0 {
			if over() || ctx.Err() != nil {
				break
			}
			if err := next(false); err != nil {
				return err
			}
		}
		done := count
		if i%512 == 0 { // the client shares the cores, so it times only a sample
			sent := time.Now()
			done = func(r *kgo.Record, err error) { count(r, err); lat.add(time.Since(sent)) }
		}
		cl.Produce(ctx, &kgo.Record{Topic: topic, Value: values[i%len(values)]}, done)
	}
	err = next(true)
	if err := failed.Load(); err != nil {
		return *err
	}
	return err
}

// paced produces b.rate records a second, evenly spread, for d. It calls done for each record.
func (b *bench) paced(ctx context.Context, cl *kgo.Client, topic string, d time.Duration, value func() []byte, done func(sent time.Time, err error)) error {
	return b.pacedUntil(ctx, cl, topic, func(passed time.Duration) bool { return passed >= d }, value, done)
}

// pacedUntil is paced, until over returns true for the time that has passed.
func (b *bench) pacedUntil(
	ctx context.Context, cl *kgo.Client, topic string, over func(passed time.Duration) bool, value func() []byte,
	done func(sent time.Time, err error),
) error {
	interval := time.Second / time.Duration(b.rate)
	start := time.Now()
	for i := 0; ; i++ {
		due := start.Add(time.Duration(i) * interval)
		if over(due.Sub(start)) {
			break
		}
		if wait := time.Until(due); wait > 0 {
			select {
			case <-time.After(wait):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		sent := time.Now()
		cl.Produce(ctx, &kgo.Record{Topic: topic, Value: value()}, func(_ *kgo.Record, err error) { done(sent, err) })
	}
	return cl.Flush(ctx)
}
