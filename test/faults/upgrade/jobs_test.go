package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The cluster file configures these share groups and their topics.
const (
	orderedGroup, orderedTopic = "billing", "bills"
	delayedGroup, delayedTopic = "reminding", "reminders"
	deliveryDelay              = time.Hour
)

// httpWorker is a worker that sends each request to the next node. So in a mixed cluster each release
// gets the receipts of the other.
type httpWorker struct {
	c            *cluster
	group, topic string
	requests     int
}

func (w *httpWorker) post(ctx context.Context, action, body string) (httpResponse, error) {
	w.requests++
	n := w.c.Nodes[w.requests%len(w.c.Nodes)]
	return w.c.request(ctx, n, http.MethodPost, "/groups/"+w.group+"/"+action, body)
}

func (w *httpWorker) take(ctx context.Context) ([]httpRecord, error) {
	response, err := w.post(ctx, "take?max=100&topic="+w.topic, "")
	return response.Jobs, err
}

func (w *httpWorker) accept(ctx context.Context, jobs []httpRecord) error {
	receipts := []string{}
	for _, job := range jobs {
		receipts = append(receipts, job.Receipt)
	}
	body, err := json.Marshal(receipts)
	if err != nil {
		return err
	}
	_, err = w.post(ctx, "accept", string(body))
	return err
}

// workOrderedJobs adds three jobs to each partition, all with the same key. It accepts the two jobs
// that the step before has left, and the first new one. The second stays locked, and blocks the third.
func (c *cluster) workOrderedJobs(step int) {
	c.t.Helper()
	const perStep = 3
	first := int64(step-1) * perStep
	locked := first + 1
	var records []*kgo.Record
	for part := range int32(jobsPartitions) {
		for offset := first; offset < first+perStep; offset++ {
			records = append(records, &kgo.Record{Partition: part, Key: []byte("ann"), Value: []byte(jobValue(part, offset)), Timestamp: c.clock.Now()})
		}
	}
	c.writeRecords(orderedTopic, records)

	w := &httpWorker{c: c, group: orderedGroup, topic: orderedTopic, requests: step}
	start := max(0, locked-perStep)
	latest := slices.Repeat([]int64{start - 1}, jobsPartitions) // the last delivered offsets
	c.eventually(fmt.Sprintf("%s: the ordered jobs of step %d", c.versions(), step), func(ctx context.Context) error {
		jobs, err := w.take(ctx)
		if err != nil {
			return err
		}
		before := slices.Clone(latest)
		for _, job := range jobs {
			lowest := max(start, before[job.Partition]) // A job comes again if its lock has expired.
			highest := min(locked, before[job.Partition]+1)
			offset := withoutGap(job.Offset)
			if offset < lowest || offset > highest || job.Value != jobValue(job.Partition, offset) {
				c.t.Fatalf("%s: %s gets %+v, want an offset from %d to %d", c.versions(), orderedGroup, job, lowest, highest)
			}
			latest[job.Partition] = offset
		}
		jobs = slices.DeleteFunc(jobs, func(job httpRecord) bool { return withoutGap(job.Offset) == locked })
		if err := w.accept(ctx, jobs); err != nil {
			return err
		}
		if slices.Min(latest) < locked {
			return fmt.Errorf("the last delivered offsets are %v, want %d", latest, locked)
		}
		return c.queueIsAt(ctx, orderedGroup, locked, 2)
	})
}

// workDelayedJobs first accepts the job that the step before has scheduled for it in each partition.
// It then adds two jobs to each: one for next month, and one for the next step.
func (c *cluster) workDelayedJobs(step int) {
	c.t.Helper()
	if step > 1 {
		c.acceptDueJobs(step - 1)
	}
	var records []*kgo.Record
	for part := range int32(jobsPartitions) {
		for _, wait := range []time.Duration{30 * 24 * time.Hour, 3 * time.Second} {
			due := c.clock.Now().Add(wait).Truncate(time.Millisecond)
			records = append(records, &kgo.Record{Partition: part, Value: []byte(due.Format(time.RFC3339Nano)), Timestamp: due.Add(-deliveryDelay)})
		}
	}
	c.writeRecords(delayedTopic, records)
}

// acceptDueJobs must get the second job of a step in each partition, not before it is due, and no
// other job. All jobs for next month must still be waiting afterwards.
func (c *cluster) acceptDueJobs(step int) {
	c.t.Helper()
	w := &httpWorker{c: c, group: delayedGroup, topic: delayedTopic, requests: step}
	offset := int64(2*step - 1)
	delivered := map[int32]bool{}
	c.eventually(fmt.Sprintf("%s: the delayed jobs of step %d", c.versions(), step), func(ctx context.Context) error {
		jobs, err := w.take(ctx)
		if err != nil {
			return err
		}
		now := c.clock.Now()
		for _, job := range jobs {
			due, err := time.Parse(time.RFC3339Nano, job.Value)
			if err != nil || job.Offset != offset || now.Before(due) {
				c.t.Fatalf("%s: %s gets %+v at %v, want offset %d once it is due", c.versions(), delayedGroup, job, now, offset)
			}
			delivered[job.Partition] = true
		}
		if err := w.accept(ctx, jobs); err != nil {
			return err
		}
		if len(delivered) < jobsPartitions {
			return fmt.Errorf("only these partitions have delivered their job: %v", delivered)
		}
		return c.queueIsAt(ctx, delayedGroup, 0, int64(step))
	})
}
