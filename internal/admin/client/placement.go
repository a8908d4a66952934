package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Move is a partition that is moving.
type Move struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
	Adding    []int32 `json:"adding"`
	Removing  []int32 `json:"removing"`
	// Copied is how much the new replicas have, and Bytes how much they will have; -1: unknown.
	Copied int64 `json:"copied_bytes"`
	Bytes  int64 `json:"bytes"`
}

// Moving returns the partitions in set that are moving, or all that are if set is nil.
func (s *Cluster) Moving(ctx context.Context, set kadm.TopicsSet) ([]Move, error) {
	return s.listMoves(ctx, kmsg.NewPtrListPartitionReassignmentsRequest(), set)
}

// Targets returns the replicas that the partitions in set have once their reassignments finish, even in
// single-endpoint mode. Kafka answers for moving partitions only.
func (s *Cluster) Targets(ctx context.Context, set kadm.TopicsSet) (map[record.TopicPartition][]int32, error) {
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	req.UnknownTags.Set(adminapi.AllPartitionsTag, nil)
	moves, err := s.listMoves(ctx, req, set)
	targets := map[record.TopicPartition][]int32{}
	for _, m := range moves {
		leaves := func(id int32) bool { return slices.Contains(m.Removing, id) }
		targets[record.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = slices.DeleteFunc(m.Replicas, leaves)
	}
	return targets, err
}

func (s *Cluster) listMoves(ctx context.Context, req *kmsg.ListPartitionReassignmentsRequest, set kadm.TopicsSet) ([]Move, error) {
	req.TimeoutMillis = int32(s.Timeout / time.Millisecond)
	for _, t := range set.Sorted() { // a request without topics asks for all
		r := kmsg.NewListPartitionReassignmentsRequestTopic()
		r.Topic = t.Topic
		r.Partitions = t.Partitions
		req.Topics = append(req.Topics, r)
	}
	resp, err := req.RequestWith(ctx, s.Client)
	if err == nil {
		err = ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}
	rows := []Move{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			rows = append(rows, Move{t.Topic, p.Partition, orEmpty(p.Replicas), orEmpty(p.AddingReplicas), orEmpty(p.RemovingReplicas), -1, -1})
		}
	}
	slices.SortFunc(rows, func(a, b Move) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return rows, nil
}

// Measure adds the progress to rows, as far as brokers answer.
func (s *Cluster) Measure(ctx context.Context, rows []Move) {
	var set kadm.TopicsSet
	for _, r := range rows {
		set.Add(r.Topic, r.Partition)
	}
	dirs, err := s.Admin.DescribeAllLogDirs(ctx, set)
	if err != nil && len(dirs) == 0 {
		return
	}
	for i := range rows {
		r := &rows[i]
		var copied, whole int64
		dirs.Each(func(d kadm.DescribedLogDir) {
			d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
				switch {
				case p.Topic != r.Topic || p.Partition != r.Partition:
				case slices.Contains(r.Adding, p.Broker):
					copied += p.Size
				default:
					whole = max(whole, p.Size)
				}
			})
		})
		// Replicas with the same records can differ a little in size, because of compaction,
		// retention and different segment boundaries.
		r.Bytes = whole * int64(len(r.Adding))
		r.Copied = min(copied, r.Bytes)
	}
}

// Rate formats a throttle exactly, in a form that can be typed back.
func Rate(bytesPerSecond int64) string {
	size := config.FormatBytes(bytesPerSecond)
	return strings.TrimSuffix(size, "B") + "B/s"
}

// Progress says how much of the new replicas has been copied.
func (r Move) Progress() string {
	switch {
	case r.Bytes < 0:
		return "-"
	case r.Bytes == 0:
		return "100%"
	}
	return fmt.Sprintf("%d%% of %s", r.Copied*100/r.Bytes, Size(r.Bytes))
}
