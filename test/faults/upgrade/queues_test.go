package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	jobsTopic      = "jobs"
	jobsPartitions = 3 // so that each node leads one
)

// keptQueue and alteredQueue are share groups that both do all jobs. The first keeps the configs that the
// previous release has stored. The topic for the dead letters of the second is set again in each step.
const keptQueue, alteredQueue = "senders", "auditors"

var queues = []string{keptQueue, alteredQueue}

// jobAnswers are the answers to the jobs that a step adds to each partition. The released job is
// accepted in the next step. So there are finished jobs behind an unfinished one in between.
var jobAnswers = []kgo.AckStatus{kgo.AckRelease, kgo.AckAccept, kgo.AckReject}

// firstJob returns the offset of the first job of a step.
func firstJob(step int) int64 { return int64((step - 1) * len(jobAnswers)) }

func jobValue(part int32, offset int64) string {
	return fmt.Sprintf("job %d of partition %d", offset, part)
}

func deadLetterTopic(group string) string { return "dlq." + group }

func (c *cluster) createQueues() {
	c.t.Helper()
	c.create(jobsTopic, jobsPartitions)
	for _, group := range queues {
		c.create(deadLetterTopic(group), 1, "errors.deadletterqueue.group.enable=true")
		c.chronik("", "config", "alter", "group:"+group, "--set", "share.auto.offset.reset=earliest",
			"--set", "share.redelivery.delay.ms=300", "--set", "share.delivery.count.limit=10",
			"--set", "errors.deadletterqueue.copy.record.enable=true")
		c.setDeadLetterTopic(group)
	}
}

func (c *cluster) setDeadLetterTopic(group string) {
	c.t.Helper()
	c.chronik("", "config", "alter", "group:"+group, "--set", "errors.deadletterqueue.topic.name="+deadLetterTopic(group))
}

// workQueues adds the jobs of a step, and has a worker of each group answer them.
func (c *cluster) workQueues(step int) {
	c.t.Helper()
	c.setDeadLetterTopic(alteredQueue)
	c.write(jobsTopic, jobsPartitions, firstJob(step), firstJob(step+1), jobValue)
	for _, group := range queues {
		c.work(group, step)
	}
	c.checkQueues(step)
}

// work answers jobs until only the released one of the step is left in each partition. Of the
// earlier steps it must get the job that was left, and no other.
func (c *cluster) work(group string, step int) {
	c.t.Helper()
	worker := c.newClient(kgo.ShareGroup(group), kgo.ConsumeTopics(jobsTopic), kgo.FetchMaxWait(50*time.Millisecond))
	defer worker.Close()
	missing := map[string]bool{}
	for part := range int32(jobsPartitions) {
		if step > 1 {
			missing[jobValue(part, firstJob(step-1))] = true
		}
		for offset := firstJob(step); offset < firstJob(step+1); offset++ {
			missing[jobValue(part, offset)] = true
		}
	}
	c.eventually(fmt.Sprintf("%s: %s does the jobs of step %d", c.versions(), group, step), func(ctx context.Context) error {
		short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		for job := range worker.PollFetches(short).RecordsAll() {
			switch {
			case string(job.Value) != jobValue(job.Partition, job.Offset):
				c.t.Fatalf("%s: %s gets %q at offset %d of partition %d", c.versions(), group, job.Value, job.Offset, job.Partition)
			case job.Offset >= firstJob(step):
				job.Ack(jobAnswers[job.Offset-firstJob(step)])
			case job.Offset != firstJob(step-1):
				c.t.Fatalf("%s: %s gets %s again, which it has finished", c.versions(), group, job.Value)
			case job.DeliveryCount() < 2:
				c.t.Fatalf("%s: %s has forgotten the attempts of %s", c.versions(), group, job.Value)
			default:
				job.Ack(kgo.AckAccept)
			}
			delete(missing, string(job.Value))
		}
		if err := worker.FlushAcks(ctx); err != nil {
			return err
		}
		if len(missing) > 0 {
			return fmt.Errorf("it has not got %q", sorted(missing))
		}
		return c.oneJobIsLeft(ctx, group, step)
	})
}

// oneJobIsLeft returns an error unless the released jobs of a step are all that a group has to do.
func (c *cluster) oneJobIsLeft(ctx context.Context, group string, step int) error {
	return c.queueIsAt(ctx, group, firstJob(step), 1)
}

// queueIsAt returns an error unless a share group has a start offset and a lag in each partition.
func (c *cluster) queueIsAt(ctx context.Context, group string, start, lag int64) error {
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}
	res, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return err
	}
	if len(res.Groups) != 1 || len(res.Groups[0].Topics) != 1 || len(res.Groups[0].Topics[0].Partitions) != jobsPartitions {
		return fmt.Errorf("the offsets are %+v", res.Groups)
	}
	for _, p := range res.Groups[0].Topics[0].Partitions {
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return err
		}
		if withoutGap(p.StartOffset) != start || p.Lag != lag {
			return fmt.Errorf("partition %d starts at %d with a lag of %d, want %d and %d", p.Partition, p.StartOffset, p.Lag, start, lag)
		}
	}
	return nil
}

// checkQueues checks that each group is where a step has left it, and that the rejected jobs, and
// only those, have become dead letters. A dead-letter record may be written twice.
func (c *cluster) checkQueues(step int) {
	c.t.Helper()
	if step == 0 {
		return
	}
	rejected := map[string]bool{}
	for part := range int32(jobsPartitions) {
		for offset := range firstJob(step + 1) {
			if jobAnswers[offset%int64(len(jobAnswers))] == kgo.AckReject {
				rejected[jobValue(part, offset)] = true
			}
		}
	}
	for _, group := range queues {
		c.eventually(fmt.Sprintf("%s: %s is as step %d has left it", c.versions(), group, step), func(ctx context.Context) error {
			deadLetters, err := c.deadLetters(ctx, group)
			if err == nil && !maps.Equal(deadLetters, rejected) {
				err = fmt.Errorf("the dead letters are %q, want %q", sorted(deadLetters), sorted(rejected))
			}
			return errors.Join(err, c.oneJobIsLeft(ctx, group, step))
		})
	}
}

// deadLetters returns the values of a group's dead letters.
func (c *cluster) deadLetters(ctx context.Context, group string) (map[string]bool, error) {
	starts, ends, err := c.offsets(ctx, deadLetterTopic(group))
	if err != nil {
		return nil, err
	}
	got, err := c.read(deadLetterTopic(group), starts, ends)
	if err != nil {
		return nil, err
	}
	values := map[string]bool{}
	for _, r := range got[0] {
		values[string(r.Value)] = true
	}
	return values, nil
}
