package worker

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// keptJobs has the jobs that have failed their last attempt in this worker, and stay in the queue. --until-empty would
// wait for them forever. The leaders' limit on retries bounds their number.
type keptJobs struct {
	mu      sync.Mutex
	offsets map[record.TopicPartition]map[int64]bool
}

// set notes the outcome of a job's latest attempt.
func (k *keptJobs) set(job *kgo.Record, kept bool) {
	k.mu.Lock()
	defer k.mu.Unlock()

	tp := record.TopicPartition{Topic: job.Topic, Partition: job.Partition}
	if !kept {
		delete(k.offsets[tp], job.Offset)
		return
	}

	if k.offsets == nil {
		k.offsets = map[record.TopicPartition]map[int64]bool{}
	}
	if k.offsets[tp] == nil {
		k.offsets[tp] = map[int64]bool{}
	}
	k.offsets[tp][job.Offset] = true
}

// without returns a queue in which the kept jobs count as scheduled for later, and their number.
func (k *keptJobs) without(queue client.Queue) (rest client.Queue, kept int) {
	k.mu.Lock()
	defer k.mu.Unlock()

	rest = slices.Clone(queue)
	for i, p := range rest {
		jobs := len(k.offsets[record.TopicPartition{Topic: p.Topic, Partition: p.Partition}])
		rest[i].Scheduled += int64(jobs)
		kept += jobs
	}
	return rest, kept
}
