package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// queue is a new topic with a share group of the same name.
type queue struct {
	*bench
	ctx      context.Context // ends with the workload, or with a client's error
	cancel   context.CancelCauseFunc
	name     string
	producer *kgo.Client
	running  sync.WaitGroup
}

// onQueue turns a measurement of a queue into a workload.
func onQueue(measure func(*queue) error) func(*bench, context.Context) error {
	return func(b *bench, ctx context.Context) (err error) {
		q := &queue{bench: b}
		if q.name, err = b.topic(ctx, b.partitions); err != nil {
			return err
		}
		if q.producer, err = b.client(); err != nil {
			return err
		}
		defer q.producer.Close()
		q.ctx, q.cancel = context.WithCancelCause(ctx)
		defer q.running.Wait()
		defer q.cancel(nil)
		if err := q.configure("share.auto.offset.reset", "earliest"); err != nil {
			return err
		}
		return cmp.Or(measure(q), context.Cause(q.ctx))
	}
}

func (q *queue) configure(name, value string) error {
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: q.name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}}}}}
	resp, err := req.RequestWith(q.ctx, q.producer)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// member starts a member that passes the records of each poll to work. Its next poll accepts them.
func (q *queue) member(work func(*kgo.Client, kgo.Fetches), opts ...kgo.Opt) {
	q.running.Go(func() {
		cl, err := q.client(append(slices.Clip(opts), kgo.ShareGroup(q.name), kgo.ConsumeTopics(q.name), kgo.FetchMaxWait(500*time.Millisecond))...)
		if err != nil {
			q.cancel(err)
			return
		}
		defer cl.Close()
		for q.ctx.Err() == nil {
			if f := cl.PollFetches(q.ctx); f.NumRecords() > 0 {
				work(cl, f)
			}
		}
	})
}

func (q *queue) await(what string, every time.Duration, done func() bool) error {
	return poll.Every(every).For(q.duration+time.Minute).Wait(q.ctx, what, done)
}

// assemble starts -members members, and waits until all have their final partitions.
func (q *queue) assemble(work func(*kgo.Client, kgo.Fetches), opts ...kgo.Opt) error {
	_ = q.configure("share.heartbeat.interval.ms", "500") // It shortens the wait where a cluster allows it.
	for range q.perGroup {
		q.member(work, opts...)
	}
	err := q.await("the assignments", 100*time.Millisecond, func() bool {
		resp, err := (&kmsg.ShareGroupDescribeRequest{GroupIDs: []string{q.name}}).RequestWith(q.ctx, q.producer)
		if err != nil {
			return false
		}
		g := resp.Groups[0]
		return len(g.Members) >= q.perGroup && !slices.ContainsFunc(g.Members, func(m kmsg.ShareGroupDescribeResponseGroupMember) bool {
			return m.MemberEpoch != g.GroupEpoch || len(m.Assignment.TopicPartitions) == 0
		})
	})
	return cmp.Or(err, q.configure("share.heartbeat.interval.ms", "5000"))
}

// drain measures how fast members work off -preload MB, for -duration at most. It ends after nine
// tenths, so that no partition runs empty.
func (q *queue) drain() error {
	return q.drainAfter(func(bytes int64) (int64, error) { return q.fill(q.ctx, q.name, bytes) })
}

func (q *queue) drainAfter(fill func(bytes int64) (records int64, err error)) error {
	var got atomic.Int64
	filled, begin := context.WithCancel(q.ctx)
	defer begin()
	err := q.assemble(func(_ *kgo.Client, f kgo.Fetches) {
		<-filled.Done()
		first := int64(0)
		for r := range f.RecordsAll() {
			if r.DeliveryCount() == 1 {
				first++
			}
		}
		got.Add(first)
	})
	if err != nil {
		return err
	}
	total, err := fill(int64(max(q.preload, 1)) * 1e6)
	if err != nil {
		return err
	}
	cpu, elapsed, _, err := q.usage(func() error {
		began := time.Now()
		begin()
		return q.await("the records", 5*time.Millisecond, func() bool { return got.Load() >= total*9/10 || time.Since(began) >= q.duration })
	})
	if err != nil {
		return err
	}
	n := float64(got.Load())
	q.report(fmt.Sprintf("queue (%d members, %s): %.0f records/s for %.1f s; servers: %.2f cpu-µs/record",
		q.perGroup, q.params(), n/elapsed.Seconds(), elapsed.Seconds(), cpu.Seconds()*1e6/n),
		figure{value: n / elapsed.Seconds(), unit: "records/s", main: true}, cores(cpu, elapsed))
	return nil
}

// feed produces -rate records a second, which begin with the time, until over returns true.
func (q *queue) feed(over func(passed time.Duration) bool) (sent int64, err error) {
	value := payload(max(q.size-8, 0))
	err = q.pacedUntil(q.ctx, q.producer, q.name, over, func() []byte {
		sent++
		return append(binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano())), value...)
	}, func(_ time.Time, err error) {
		if err != nil {
			q.cancel(err)
		}
	})
	return sent, err
}

func sentAt(r *kgo.Record) time.Time { return time.Unix(0, int64(binary.BigEndian.Uint64(r.Value))) }

// delays measures the time from produce to delivery, and that of an acknowledgement for which the
// member waits, as with Java's commitSync.
func (q *queue) delays() error {
	var got atomic.Int64
	var delivery, commit distribution
	warm := int64(q.duration.Seconds() * float64(q.rate) / 4)
	err := q.assemble(func(cl *kgo.Client, f kgo.Fetches) {
		now := time.Now()
		counts := got.Add(int64(f.NumRecords())) > warm
		if counts {
			f.EachRecord(func(r *kgo.Record) { delivery.add(now.Sub(sentAt(r))) })
		}
		if cl.MarkAcks(kgo.AckAccept); cl.FlushAcks(q.ctx) == nil && counts {
			commit.add(time.Since(now))
		}
	}, kgo.ShareMaxRecordsStrict()) // Otherwise the acks wait in the client behind its next fetch.
	if err != nil {
		return err
	}
	sent, err := q.feed(func(passed time.Duration) bool { return passed >= q.duration })
	if err := cmp.Or(err, q.await("the records", 10*time.Millisecond, func() bool { return got.Load() >= sent })); err != nil {
		return err
	}
	q.report(fmt.Sprintf("queue-e2e (%d/s, %d members, %s): delivery %v; commit %v", q.rate, q.perGroup, q.params(), &delivery, &commit),
		p50(&delivery), p99(&delivery), p50(&commit).named("commit p50"))
	return nil
}
