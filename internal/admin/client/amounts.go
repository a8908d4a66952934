package client

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/auth"
)

// This file measures the oldest records of topics, for the plans of changes that delete them.

// Records are counted by reading them, because offsets have gaps. These limits bound the reading for one Scales.
const (
	mostCountedBytes   = 64 << 20
	mostCountedRecords = 500_000
)

// earliestLocal stands for the first offset on a node's disk in ListOffsets (KIP-405).
const earliestLocal = -4

// Amount is a part of a topic. A negative number is unknown.
type Amount struct {
	// Records is an upper limit, unless Exact is set.
	Records int64
	Exact   bool
	// Bytes is an estimate for one replica of each partition.
	Bytes int64
}

// Scales measure topics.
type Scales struct {
	cluster *Cluster
	survey  Survey
	topics  map[string]TopicDetail
	// bytesLeft is how much may still be read.
	bytesLeft int64
}

// Scales looks up the offsets and sizes of topics. Whatever it can't learn is unknown in the results of its methods.
func (s *Cluster) Scales(ctx context.Context, topics []string) *Scales {
	scales := &Scales{cluster: s, topics: map[string]TopicDetail{}, bytesLeft: mostCountedBytes}
	if len(topics) == 0 {
		return scales
	}

	scales.survey, _ = s.survey(ctx, topics...)
	local := s.askLeaders(ctx, scales.survey.Topics, earliestLocal)
	for _, detail := range scales.survey.DescribePartitions(ctx, s) {
		for i, p := range detail.Partitions {
			if local[detail.Name][p.Partition].Offset > p.Start { // The size lacks the records in object storage.
				detail.Partitions[i].Bytes = -1
			}
		}
		scales.topics[detail.Name] = detail
	}
	return scales
}

// Partitions returns a topic's partitions, in order. It returns none if the topic is unknown.
func (m *Scales) Partitions(topic string) []Partition { return m.topics[topic].Partitions }

// All measures a whole topic.
func (m *Scales) All(ctx context.Context, topic string) Amount {
	return m.Before(ctx, topic, func(p Partition) int64 { return p.End })
}

// Before measures the records that precede an offset in each partition.
func (m *Scales) Before(ctx context.Context, topic string, offset func(Partition) int64) Amount {
	unknown := Amount{Records: -1, Bytes: -1}
	if len(m.Partitions(topic)) == 0 {
		return unknown
	}

	var amount Amount
	sized := true
	parts := TopicPosition{Topic: topic}
	for _, p := range m.Partitions(topic) {
		at := offset(p)
		if at < 0 || at > 0 && (p.Start < 0 || p.End < 0) {
			return unknown
		}
		at = min(at, p.End)
		if at <= max(p.Start, 0) {
			continue
		}

		parts.All = append(parts.All, PartitionPosition{Partition: p.Partition, Log: Extent{Start: p.Start, End: at}})
		amount.Records += at - p.Start
		amount.Bytes += int64(float64(p.Bytes) * float64(at-p.Start) / float64(p.End-p.Start))
		sized = sized && p.Bytes >= 0
	}
	if !sized {
		amount.Bytes = -1
	}

	if counted, ok := m.count(ctx, parts, amount); ok {
		amount.Records = counted
		amount.Exact = true
	}
	return amount
}

// count reads the committed records in the logs of parts, unless that costs too much or is forbidden.
func (m *Scales) count(ctx context.Context, parts TopicPosition, estimate Amount) (int64, bool) {
	if len(parts.All) == 0 {
		return 0, true
	}

	cost := estimate.Bytes
	if cost < 0 {
		cost = min(estimate.Records, mostCountedRecords) << 10
	}
	if cost > m.bytesLeft || m.cluster.Lacks(ctx, OnTopic(auth.Read, parts.Topic)) {
		return 0, false
	}
	m.bytesLeft -= cost

	// Reading stops at an open transaction.
	stable, err := StableOffsets(ctx, m.cluster.Admin, parts.Topic, nil)
	isOpen := func(p PartitionPosition) bool { return offsetOf(stable.Lookup(parts.Topic, p.Partition)) < p.Log.End }
	if err != nil || slices.ContainsFunc(parts.All, isOpen) {
		return 0, false
	}

	var total atomic.Int64
	err = m.cluster.readEach(ctx, parts, func(r logReader, p *PartitionPosition) error {
		left := mostCountedRecords - total.Load()
		if left <= 0 {
			return nil
		}
		n, _, err := r.count(p.Log, left)
		total.Add(n)
		return err
	})
	return total.Load(), err == nil && total.Load() < mostCountedRecords
}

// Cut is the place up to which a retention deletes a topic's records.
type Cut struct {
	// Offsets has the first offset that stays in each partition, or -1 if that is unknown.
	Offsets map[int32]int64
	// Estimated says that a size limit decides an offset. Such an offset assumes records of equal size.
	Estimated bool
	// Empties says that no record stays.
	Empties bool
	// Oldest is the time of the oldest record that stays, or zero if that is unknown.
	Oldest time.Time
}

// Cut finds the records that exceed an age, or a size for each partition. A negative limit is none.
func (m *Scales) Cut(ctx context.Context, topic string, age time.Duration, bytes int64) Cut {
	since := int64(0)
	if age >= 0 {
		since = max(m.cluster.now().Add(-age).UnixMilli(), 0)
	}
	details := m.survey.Topics[topic]
	young := m.cluster.askLeaders(ctx, kadm.TopicDetails{topic: details}, since)[topic]

	cut := Cut{Offsets: map[int32]int64{}}
	mayRead := bytes >= 0 && !m.cluster.Lacks(ctx, OnTopic(auth.Read, topic))
	var times []time.Time
	for _, p := range m.Partitions(topic) {
		first := young[p.Partition]
		if first.Err != nil || p.Start < 0 || p.End < 0 || bytes >= 0 && p.Bytes < 0 {
			cut.Offsets[p.Partition] = -1
			times = append(times, time.Time{})
			continue
		}

		at := first.Offset
		if at < 0 {
			at = p.End
		}
		stamp := time.UnixMilli(first.Timestamp)

		if bytes >= 0 && p.Bytes > bytes {
			fitting := p.End - int64(float64(p.End-p.Start)*float64(bytes)/float64(p.Bytes))
			if fitting > at {
				at = fitting
				cut.Estimated = true
				stamp = m.timeAt(ctx, details, p, at, mayRead)
			}
		}

		cut.Offsets[p.Partition] = at
		if at < p.End {
			times = append(times, stamp)
		}
	}

	cut.Empties = len(times) == 0
	if !cut.Empties {
		cut.Oldest = slices.MinFunc(times, time.Time.Compare).In(m.cluster.now().Location())
	}
	return cut
}

// timeAt returns the timestamp of the record at an offset, or zero.
func (m *Scales) timeAt(ctx context.Context, topic kadm.TopicDetail, p Partition, at int64, mayRead bool) time.Time {
	if !mayRead {
		return time.Time{}
	}
	stamp, _ := m.cluster.firstTimestamp(ctx, topic, p.Partition, at, p.End) // The time is unknown then.
	return stamp
}
