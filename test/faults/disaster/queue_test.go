package disaster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// queue has jobs, and a share group that accepts each once its result is written. The worker is the
// slower one, so jobs are waiting at any time.
type queue struct{}

func (queue) setUp(c *cluster) {
	c.run("topic create jobs -p 2")
	c.run("topic create results -p 3")
	c.run("config alter group:workers --set share.auto.offset.reset=earliest")
}

func (queue) work(ctx context.Context, c *cluster, l *ledger) {
	var worker sync.WaitGroup
	defer worker.Wait()
	worker.Go(func() { workOnJobs(ctx, c, 3*pace, l.note) })
	cl := c.client(ctx)
	for n := 0; pause(ctx, pace); n++ {
		_ = produce(ctx, cl, "jobs", fmt.Sprint(l.run, n), "job") // The check takes the jobs from their topic.
	}
}

func workOnJobs(ctx context.Context, c *cluster, each time.Duration, done func(id string)) {
	cl := c.client(ctx, kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"), kgo.ProducerLinger(0),
		kgo.ShareMaxRecords(10), kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(100*time.Millisecond))
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(job *kgo.Record) {
			if !pause(ctx, each) || produce(ctx, cl, "results", string(job.Key), "done") != nil {
				job.Ack(kgo.AckRelease)
				return
			}
			job.Ack(kgo.AckAccept)
			done(string(job.Key))
		})
	}
}

func (queue) check(c *cluster, l *ledger, p promise) {
	c.shows("config show group:workers", "share.auto.offset.reset earliest")
	jobs := l.checkKept(c, "jobs", p)
	results := l.checkKept(c, "results", p)
	ctx, cancel := context.WithCancel(c.t.Context())
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	worker.Go(func() { workOnJobs(ctx, c, 0, func(string) {}) })
	c.until(func() error {
		results = c.read("results")
		for id := range jobs {
			if results[id] == nil {
				return fmt.Errorf("job %s never gets its result; %d jobs have %d", id, len(jobs), len(results))
			}
		}
		return nil
	})
	for _, id := range l.before(p.keeps) {
		if len(results[id]) == 1 {
			return
		}
	}
	c.t.Error("the workers have lost their position, and done all jobs again")
}
