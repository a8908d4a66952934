package sharefetch

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
)

const (
	// A queue is stalled once jobs have waited for stallTime, and the group has finished none in that partition.
	stallTime      = 5 * time.Minute
	sampleInterval = 30 * time.Second
	// dropsKept is how long after a queue's latest drop its dropped jobs are reported.
	dropsKept = 24 * time.Hour
	// maxTrackedQueues bounds each map of queueHealth.
	maxTrackedQueues = 20_000
)

// queueID names a share group in a partition.
type queueID struct {
	raftGroup uint64
	group     string
}

// queueHealth tracks dropped jobs and stalled queues for status reports. It is not replicated, so a new leader counts
// from zero. The drops survive a restart (drops_file.go).
type queueHealth struct {
	mu       sync.Mutex
	drops    map[queueID]drops
	unsaved  bool                // drops has changed since it was last saved
	backlogs map[queueID]backlog // the queues in which jobs waited at the last sample
}

type drops struct {
	jobs   int64
	latest time.Time
}

// backlog says since when a queue with waiting jobs has had the same number of finished offsets.
type backlog struct {
	finished int64
	since    time.Time
}

func (h *queueHealth) addDrops(id queueID, jobs int64, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.drops == nil {
		h.drops = map[queueID]drops{}
	}
	if old, known := h.drops[id]; known || len(h.drops) < maxTrackedQueues {
		h.drops[id] = drops{old.jobs + jobs, now}
		h.unsaved = true
	}
}

func (h *queueHealth) dropped(id queueID) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.drops[id].jobs
}

// observe takes the number of finished offsets of each queue in which jobs wait. It also forgets old drops.
func (h *queueHealth) observe(sample map[queueID]int64, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	backlogs := make(map[queueID]backlog, len(sample))
	for id, finished := range sample {
		b, known := h.backlogs[id]
		if !known || b.finished != finished {
			b = backlog{finished, now}
		}
		backlogs[id] = b
	}
	h.backlogs = backlogs
	maps.DeleteFunc(h.drops, func(_ queueID, d drops) bool { return now.Sub(d.latest) >= dropsKept })
}

// stalled returns for how long a queue has made no progress, or 0 if that is less than stallTime. It calls current only
// for a queue that was stalled at the last sample.
func (h *queueHealth) stalled(id queueID, now time.Time, current func() (finished int64, waits bool)) time.Duration {
	h.mu.Lock()
	b, known := h.backlogs[id]
	h.mu.Unlock()
	if !known || now.Sub(b.since) < stallTime {
		return 0
	}
	if finished, waits := current(); !waits || finished != b.finished {
		return 0
	}
	return now.Sub(b.since)
}

// jobsWait reports whether some of a queue's unfinished jobs wait for a worker, or behind a job that a worker holds.
func jobsWait(lag, locks int64, waiting share.Waiting) bool {
	return lag > locks+waiting.Time+waiting.Key || locks > 0 && waiting.Key > 0
}

func sampleQueue(s *partition.Shares, group string) (finished int64, waits bool) {
	at, locks, err := s.Progress(group)
	if err != nil || !jobsWait(at.Lag, locks, s.Waiting(group)) {
		return 0, false
	}
	s.Read(func(st *share.State, _ uint64) { finished = st.CountFinished(group) })
	return finished, true
}

// WatchQueues calls SampleQueues at intervals until ctx ends.
func (e *Engine) WatchQueues(ctx context.Context, partitions func() []*partition.Partition) {
	for clock.Sleep(ctx, e.env.Clock, sampleInterval) == nil {
		e.SampleQueues(partitions(), e.env.Clock.Now())
		e.saveDrops(0)
	}
	e.saveDrops(0)
}

// SampleQueues records the progress of the share groups in those partitions that this node leads. It skips mirrors and
// the bookmarks of requeued jobs, which are not meant to have workers.
func (e *Engine) SampleQueues(partitions []*partition.Partition, now time.Time) {
	img := e.env.Cluster.Image()
	sample := map[queueID]int64{}
	for _, p := range partitions {
		if t := img.Topics.At(p.Topic()); p.Leading() == 0 || t == nil || t.Mirror.ReadOnly() {
			continue
		}
		var groups []string
		p.Shares().Read(func(st *share.State, _ uint64) { groups = st.Groups() })
		for _, group := range groups {
			if len(sample) == maxTrackedQueues || strings.HasSuffix(group, adminapi.RequeuedSuffix) {
				continue
			}
			if finished, waits := sampleQueue(p.Shares(), group); waits {
				sample[queueID{p.Group(), group}] = finished
			}
		}
	}
	e.health.observe(sample, now)
}

// Stalled returns for how long jobs have waited in a partition that this node leads while their group finished none. It
// returns 0 for less than five minutes.
func (e *Engine) Stalled(p *partition.Partition, group string) time.Duration {
	return e.health.stalled(queueID{p.Group(), group}, e.env.Clock.Now(), func() (int64, bool) { return sampleQueue(p.Shares(), group) })
}

// reportDrops counts and logs dead records that were discarded, because their group has no dead-letter topic.
func (l *deadLetters) reportDrops(job deadLetterJob, records, firstOffset int64) {
	l.health.addDrops(queueID{job.from.Group(), job.group}, records, l.env.Clock.Now())
	l.saveDrops(savePause)
	l.dropped.Add(records)
	l.env.WarnRateLimited("dropped failed jobs, because their share group has no dead-letter topic", "group", request.ShortName(job.group),
		"topic", job.from.Topic(), "partition", job.from.Index(), "records", records, "offset", firstOffset)
}
