package sim

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/source"
)

// The groups that work on the topic "jobs": a consumer group and a share group.
const (
	pipelineGroup = "pipeline"
	queueGroup    = "queue"
)

// standby is the failover script of Options.Links. At the source, two groups turn jobs into results and delete the
// finished jobs. The source is lost at a random moment. After the forced promotion, each job must have its result or
// still be waiting for its group to consume it, unless the link reports that it missed the job or did not wait for the
// result's topic.
type standby struct {
	*move
	jobs *source.Partition
	// done has each group's finished work, in order.
	done map[string][]finishedWork
}

// finishedWork describes the jobs that a group has finished in one step, up to an offset, and their
// result.
type finishedWork struct {
	upTo   int64
	topic  string
	index  int
	result source.Record
}

func playStandby(l *linked) {
	s := &standby{move: &move{linked: l}, done: map[string][]finishedWork{}}
	l.source.WithoutIDs = l.Rand.IntN(4) == 0
	s.jobs = l.source.Create("jobs", "delete", 0)
	l.source.Create("results", "delete", 0)
	l.source.Shares[queueGroup] = true
	l.source.Commit(pipelineGroup, "jobs", 0, 0)
	l.source.Commit(queueGroup, "jobs", 0, 0)
	l.create()
	s.workOnJobs("results", 20)
	s.awaitPositions()
	l.source.Trouble = engine.Pick(l.Rand, 0, 0.01, 0.04)
	if l.Rand.IntN(4) > 0 {
		s.disturb()
	}
	s.workOnJobs("results", l.Rand.IntN(100))
	s.workOnJobs(s.delayResults(), l.Rand.IntN(150))
	if l.Rand.IntN(4) == 0 {
		l.Sleep(2 * linkLimits.Patience) // The link stops holding back committed offsets for the delayed results.
	}
	l.source.Down = true
	l.Sleep(engine.Pick(l.Rand, 0, time.Second, linkLimits.Patience+time.Second))
	l.w.After(l.Between(0, 2*time.Second), s.heal)
	l.promote("results", true, 1e8)
	l.promote("jobs", true, 1e8)
	s.heal()
	s.checkJobs(pipelineGroup)
	s.checkJobs(queueGroup)
	l.w.Counts["failovers of groups"]++
}

// delayResults may keep further results from reaching the mirrors for a while. It returns the topic to write those
// results to.
func (s *standby) delayResults() string {
	switch p := s.source.Topics["results"].Partitions[0]; s.Rand.IntN(6) {
	case 0:
		p.Withheld = true
	case 1, 2:
		// The offsets of a transaction may show before its marker is in all partitions.
		p.Write(3)
		s.finish(pipelineGroup, "results", 0)
	case 3:
		s.source.Grow("results", 0).Withheld = s.Rand.IntN(2) == 0
	case 4:
		s.source.Create("later", "delete", 0).Withheld = s.Rand.IntN(2) == 0
		return "later"
	}
	return "results"
}

func (s *standby) workOnJobs(results string, steps int) {
	for range steps {
		s.jobs.Write(source.Idempotent)
		partitions := s.source.Topics[results].Partitions
		index := s.Rand.IntN(len(partitions))
		partitions[index].Write(engine.Pick[int64](s.Rand, source.Idempotent, 1))
		s.finish(engine.Pick(s.Rand, pipelineGroup, queueGroup), results, index)
		s.Sleep(s.Between(0, 60*ms))
		partitions[index].Finish(1, true)
		switch s.Rand.IntN(20) {
		case 0:
			partitions[index].Elect()
		case 1, 2:
			s.jobs.Trim(min(s.finished(pipelineGroup), s.finished(queueGroup)) - 20)
		}
	}
}

// finish commits a group's offset at the end of the jobs. It records the last record of the given partition as the
// result of those jobs.
func (s *standby) finish(id, topic string, index int) {
	written := s.source.Topics[topic].Partitions[index].History
	if s.finished(id) < s.jobs.End {
		s.done[id] = append(s.done[id], finishedWork{s.jobs.End, topic, index, written[len(written)-1]})
		s.source.Commit(id, "jobs", 0, s.jobs.End)
	}
}

// finished returns a group's committed offset at the source.
func (s *standby) finished(id string) int64 {
	if n := len(s.done[id]); n > 0 {
		return s.done[id][n-1].upTo
	}
	return 0
}

// position returns a group's committed offset in the cluster, or a share group's start offset.
func (s *standby) position(id string) int64 {
	if id == queueGroup {
		return s.shareStart(id, "jobs")
	}
	return s.committed(id, "jobs", 0).Offset
}

// awaitPositions waits until the groups' offsets and the log start offset of "jobs" match the source's.
func (s *standby) awaitPositions() {
	s.until(func() error {
		for _, id := range []string{pipelineGroup, queueGroup} {
			if got := s.position(id); got != s.finished(id) {
				return fmt.Errorf("group %s is at %d, and at %d at the source", id, got, s.finished(id))
			}
		}
		if got := s.replicas(1, "jobs", 0, 0)[0].LogStart(); got != s.jobs.Start {
			return fmt.Errorf("the jobs start at %d, and at %d at the source", got, s.jobs.Start)
		}
		return nil
	})
}

// checkJobs checks that the jobs which a group will not get again have their results.
func (s *standby) checkJobs(id string) {
	end := s.promote("jobs", true, 0).Ends[0]
	next := min(s.position(id), end)
	s.require(next >= 0, "group %s has no position", id)
	jobs := s.replicas(3, "jobs", 0, end+1)[0]
	missedTo := jobs.Mirror().Position().MissedTo // The promotion reports offsets that were never copied.
	next = max(next, jobs.LogStart())
	from := int64(0)
	for _, w := range s.done[id] {
		switch img := s.w.LatestImage(); {
		case from >= next:
			s.w.Counts["jobs repeated after a failover"]++
		case from < missedTo:
		case img.Links["old"].PassedOver[w.topic] != "":
			s.w.Counts["results in mirrors that were passed over"]++
		default:
			s.require(img.Topics.At(w.topic) != nil, "group %s skips job %d, and %s has no mirror", id, from, w.topic)
			ends := s.promote(w.topic, true, 0).Ends
			has := w.index < len(ends) && w.result.Offset < ends[w.index] && w.result.CommittedBelow(ends[w.index])
			s.require(has, "group %s goes on at %d, but the result of job %d is at offset %d of %s-%d, and is not committed below %v",
				id, next, from, w.result.Offset, w.topic, w.index, ends)
			s.w.Counts["results found after a failover"]++
		}
		from = w.upTo
	}
}

// shareStart returns a share group's start in a topic's first partition, or -1.
func (l *linked) shareStart(id, name string) (start int64) {
	topics := []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: name, Partitions: []int32{0}}}
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: id, Topics: topics}}}
	askAny(l, req, func(resp *kmsg.DescribeShareGroupOffsetsResponse) error {
		if err := kerr.ErrorForCode(resp.Groups[0].ErrorCode); err != nil {
			return err
		}
		p := resp.Groups[0].Topics[0].Partitions[0]
		start = p.StartOffset
		return kerr.ErrorForCode(p.ErrorCode)
	})
	return start
}
