package main

import (
	"cmp"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// fillJobs writes n jobs with the given number of keys, and a timestamp. The keys take the partitions in turns.
func (q *queue) fillJobs(n, keys int64, at time.Time) error {
	cl, err := q.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()
	value := payload(q.size)
	outcome := kgo.AbortingFirstErrPromise(cl)
	for i := range n {
		key := i % keys
		job := &kgo.Record{Topic: q.name, Partition: int32(key % int64(q.partitions)), Key: strconv.AppendInt(nil, key, 10), Value: value, Timestamp: at}
		cl.Produce(q.ctx, job, outcome.Promise())
	}
	return outcome.Err()
}

// drainOrdered is drain for an ordered group, whose jobs have the given number of keys.
func drainOrdered(keys int64) func(*queue) error {
	return func(q *queue) error {
		if err := q.configure("share.order", "key"); err != nil {
			return err
		}
		return q.drainAfter(func(bytes int64) (int64, error) {
			n := bytes / int64(q.size)
			return n, q.fillJobs(n, keys, time.Now())
		})
	}
}

// lateness measures how long after their time members get jobs, behind a million for next month.
func (q *queue) lateness() error {
	const waiting, ahead = 1_000_000, 500 * time.Millisecond
	farAhead := []kadm.AlterConfig{{Name: "message.timestamp.after.max.ms", Value: new("5184000000")}}
	_, err := kadm.NewClient(q.producer).AlterTopicConfigs(q.ctx, farAhead, q.name)
	if err = cmp.Or(err, q.configure("share.delivery.delay.ms", fmt.Sprint(ahead.Milliseconds()))); err != nil {
		return err
	}
	var got atomic.Int64
	var late distribution
	err = q.assemble(func(_ *kgo.Client, f kgo.Fetches) {
		f.EachRecord(func(r *kgo.Record) { late.add(time.Since(r.Timestamp) - ahead) })
		got.Add(int64(f.NumRecords()))
	})
	if err = cmp.Or(err, q.fillJobs(waiting, waiting, time.Now().AddDate(0, 1, 0))); err != nil {
		return err
	}
	sent, err := q.feed(func(passed time.Duration) bool { return passed >= q.duration })
	if err := cmp.Or(err, q.await("the jobs", 10*time.Millisecond, func() bool { return got.Load() >= sent })); err != nil {
		return err
	}
	q.report(fmt.Sprintf("queue-late (%d/s behind %d jobs, %s): %v", q.rate, waiting, q.params(), &late), p50(&late), p99(&late))
	return nil
}
