package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// shareGroup is a share group (KIP-932) as its coordinator describes it.
type shareGroup struct {
	kmsg.ShareGroupDescribeResponseGroup
	coordinator int32
}

// shareGroups returns those of the named groups that are share groups, or whose description is
// refused. A broker that does not know the request has none.
func (s *Cluster) shareGroups(ctx context.Context, names ...string) map[string]shareGroup {
	found := map[string]shareGroup{}
	for _, shard := range s.Client.RequestSharded(ctx, &kmsg.ShareGroupDescribeRequest{GroupIDs: names}) {
		if shard.Err != nil {
			continue
		}
		for _, g := range shard.Resp.(*kmsg.ShareGroupDescribeResponse).Groups {
			if g.ErrorCode != kerr.GroupIDNotFound.Code && g.ErrorCode != kerr.UnsupportedVersion.Code {
				found[g.GroupID] = shareGroup{g, shard.Meta.NodeID}
			}
		}
	}
	return found
}

// describeShares is the describer of share groups.
func (s *Cluster) describeShares(ctx context.Context, names []string) (out []GroupDetail, others []string, _ error) {
	groups := s.shareGroups(ctx, names...)
	if len(groups) == 0 {
		return nil, names, nil
	}
	starts, unanswered := s.shareStarts(ctx, slices.Collect(maps.Keys(groups)))
	topics := kadm.TopicsSet{}
	for _, g := range starts {
		for _, t := range g.Topics {
			topics.Add(t.Topic)
		}
	}
	var ends kadm.ListedOffsets
	if len(topics) > 0 { // An end that can't be listed is shown as unknown. The lag does not depend on it.
		ends, _ = s.Admin.ListEndOffsets(ctx, topics.Topics()...)
	}
	var errs []error
	for _, name := range names {
		g, ok := groups[name]
		at, answered := starts[name]
		switch err := cmp.Or(ResponseError(g.ErrorCode, g.ErrorMessage), ResponseError(at.ErrorCode, at.ErrorMessage)); {
		case !ok:
			others = append(others, name)
		case err != nil || !answered:
			errs = append(errs, fmt.Errorf("%s: %w", name, cmp.Or(err, unanswered)))
		default:
			out = append(out, g.detail(at.Topics, ends))
		}
	}
	s.addDeadLetterStatuses(ctx, out)
	return out, others, errors.Join(errs...)
}

// shareStarts fetches the start offsets of share groups. It bypasses kadm, which drops tagged fields. The
// error says why groups are missing.
func (s *Cluster) shareStarts(ctx context.Context, names []string) (map[string]kmsg.DescribeShareGroupOffsetsResponseGroup, error) {
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	for _, name := range names {
		req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: name})
	}
	found := map[string]kmsg.DescribeShareGroupOffsetsResponseGroup{}
	var errs []error
	for _, shard := range s.Client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			errs = append(errs, shard.Err)
			continue
		}
		for _, g := range shard.Resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
			found[g.GroupID] = g
		}
	}
	return found, errors.Join(errs...)
}

func (g shareGroup) detail(topics []kmsg.DescribeShareGroupOffsetsResponseGroupTopic, ends kadm.ListedOffsets) GroupDetail {
	d := GroupDetail{Group: g.GroupID, Type: ShareGroup, State: g.GroupState, Protocol: g.Assignor, Coordinator: g.coordinator,
		Members: []Member{}, Partitions: []PartitionLag{}}
	sharers := map[record.TopicPartition]int{}
	for _, m := range g.Members {
		row := Member{Member: m.MemberID, Client: m.ClientID, Host: m.ClientHost}
		for _, t := range m.Assignment.TopicPartitions {
			row.Assigned += len(t.Partitions)
			for _, p := range t.Partitions {
				sharers[record.TopicPartition{Topic: t.Topic, Partition: p}]++
			}
		}
		d.Members = append(d.Members, row)
	}
	sortBy(topics, func(t kmsg.DescribeShareGroupOffsetsResponseGroupTopic) string { return t.Topic })
	for _, t := range topics {
		topic, starts := t.Topic, map[int32]kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{}
		for _, o := range t.Partitions {
			starts[o.Partition] = o
		}
		for _, p := range slices.Sorted(maps.Keys(starts)) {
			o := starts[p]
			row := PartitionLag{Topic: topic, Partition: p, Committed: o.StartOffset, End: offsetOf(ends.Lookup(topic, p)), Lag: o.Lag,
				Members: sharers[record.TopicPartition{Topic: topic, Partition: p}], Limit: limitOf(&o.UnknownTags)}
			if jobs, err := adminapi.Get[adminapi.Jobs](&o.UnknownTags, adminapi.JobsTag); err == nil {
				row.Scheduled, row.Blocked, row.Risk = jobs.Scheduled, jobs.Blocked, jobs.Risk
				row.Dropped, row.StalledSeconds = jobs.Dropped, jobs.StalledSeconds
			}
			if err := kerr.ErrorForCode(o.ErrorCode); err != nil {
				row.Committed, row.Lag, row.Error = -1, record.UnknownLag, err.Error()
			}
			d.add(row)
		}
		for _, p := range slices.Sorted(maps.Keys(ends[topic])) {
			if _, ok := starts[p]; !ok && p >= 0 { // The topic has grown while the group had no member.
				d.add(PartitionLag{Topic: topic, Partition: p, Committed: -1, End: offsetOf(ends.Lookup(topic, p)), Lag: record.UnknownLag})
			}
		}
	}
	d.Statuses = slices.Concat(d.Statuses, limitStatuses(d.Partitions), riskStatuses(d.Partitions), Queue(d.Partitions).Statuses(d.Group))
	return d
}

// shareOffsets returns the start offsets of a share group in the form of committed offsets.
func (s *Cluster) shareOffsets(ctx context.Context, group string) (kadm.OffsetResponses, error) {
	all, err := s.Admin.DescribeShareGroupOffsets(ctx, group)
	out := kadm.OffsetResponses{}
	for topic, partitions := range all[group].Offsets {
		for p, o := range partitions {
			out.Add(kadm.OffsetResponse{Offset: kadm.Offset{Topic: topic, Partition: p, At: o.StartOffset, LeaderEpoch: -1}, Err: o.Err})
		}
	}
	return out, cmp.Or(err, all[group].Err)
}

// setStarts is CommitOffsets for a share group.
func (s *Cluster) setStarts(ctx context.Context, group string, starts kadm.Offsets) (kadm.OffsetResponses, error) {
	each, err := s.Admin.AlterShareGroupOffsets(ctx, group, starts)
	if errors.Is(err, kerr.NonEmptyGroup) {
		return nil, fmt.Errorf("%w\n%s", err, stopMembers)
	}
	out := kadm.OffsetResponses{}
	starts.Each(func(o kadm.Offset) { out.Add(kadm.OffsetResponse{Offset: o, Err: each[o.Topic][o.Partition]}) })
	return out, err
}

// shareReaders returns those of the share groups that have a start offset in a topic.
func (s *Cluster) shareReaders(ctx context.Context, groups []Group, topic string, partitions []int32) (out []Reader) {
	req, states := kmsg.NewPtrDescribeShareGroupOffsetsRequest(), map[string]string{}
	for _, g := range groups {
		if g.Type == ShareGroup {
			states[g.Group] = g.State
			req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: g.Group,
				Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: topic, Partitions: partitions}}})
		}
	}
	if len(req.Groups) == 0 {
		return nil
	}
	for _, shard := range s.Client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			s.Note(groupsMissing)
			continue
		}
		for _, g := range shard.Resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
			if len(g.Topics) == 0 {
				s.Note(groupsMissing)
				continue
			}
			r := Reader{Group: g.GroupID, State: states[g.GroupID]}
			for _, p := range g.Topics[0].Partitions {
				if addLag(&r.Lag, &r.Unknown, p.Lag); p.StartOffset >= 0 {
					r.Partitions++
				}
			}
			if r.Partitions > 0 {
				out = append(out, r)
			}
		}
	}
	return out
}
