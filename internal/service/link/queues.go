package link

import (
	"context"
	"fmt"
	"hash/crc64"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// Kafka's protocol exposes only a share group's start offset in each partition, which is its first unfinished record.
// Records that it has finished beyond that offset are therefore redelivered. A Chronik source also reports those
// records for groups that delay or keep jobs (adminapi.JobsTag).

// queueStarts has the start offsets of this cluster's share groups, by Raft group and group id.
type queueStarts map[uint64]map[string]queueStart

// queueStart is a share group's start offset in a partition, with a checksum of its share.Finished.
type queueStart struct {
	Start    int64
	Finished uint64 `json:",omitempty"`
}

func newQueueStart(start int64, finished share.Finished) queueStart {
	return queueStart{start, crc64.Checksum(finished, crc64.MakeTable(crc64.ECMA))}
}

// surveyQueues is survey with Response.Queues, which lets the sync skip unchanged start offsets.
func (s *Service) surveyQueues(ctx context.Context, topics []*metadata.Topic) Response {
	return s.collect(ctx, Request{Topics: namesOf(topics), WithQueues: true})
}

// reportQueues returns the start offsets in the partitions of this node's reports.
func (s *Service) reportQueues(led reports) queueStarts {
	out := queueStarts{}
	for id, r := range led {
		p, ok := s.Partitions.Group(id)
		if !ok {
			continue
		}
		starts := map[string]queueStart{}
		p.Shares().Read(func(st *share.State, _ uint64) {
			for _, name := range st.Groups() {
				if at, err := st.Progress(name, r.Start, r.End); err == nil && len(st.Dead(name, 1).Marks) == 0 {
					starts[name] = newQueueStart(at.Start, st.Finished(name))
				}
			}
		})
		if len(starts) > 0 {
			out[id] = starts
		}
	}
	return out
}

// shareStarts returns the start offsets of some share groups that a broker coordinates.
func (c *source) shareStarts(
	ctx context.Context, addr string, ids []string,
) ([]kmsg.DescribeShareGroupOffsetsResponseGroup, error) {
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	for _, id := range ids {
		g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: id}
		g.UnknownTags.Set(adminapi.JobsTag, nil)
		req.Groups = append(req.Groups, g)
	}
	resp, err := ask[*kmsg.DescribeShareGroupOffsetsResponse](ctx, c, addr, req)
	if err != nil {
		return nil, err
	}
	// Tags refer to the connection's buffer, which the next response overwrites while this snapshot waits.
	for _, g := range resp.Groups {
		for _, t := range g.Topics {
			for i := range t.Partitions {
				tags := &t.Partitions[i].UnknownTags
				if jobs, ok := adminapi.Bytes(tags, adminapi.JobsTag); ok {
					tags.Set(adminapi.JobsTag, slices.Clone(jobs))
				}
			}
		}
	}
	return resp.Groups, nil
}

// convertStarts is the counterpart of convert for a share group. It leaves out the start offsets that the group has
// here already.
func (p *offsetPass) convertStarts(
	g *kmsg.DescribeShareGroupOffsetsResponseGroup, hasMembers bool, here queueStarts,
) (out []group.CopiedStarts, err error) {
	err = groupError(g.ErrorCode)
	for _, rt := range g.Topics {
		t := p.topicOf(g.GroupID, rt.Topic, hasMembers)
		if t == nil {
			continue
		}
		copied := group.CopiedStarts{Topic: t.Name, TopicID: t.ID, Version: t.Mirror.Version}
		for _, o := range rt.Partitions {
			start, missing := p.localOffset(t, o.Partition, o.StartOffset, o.ErrorCode)
			switch {
			case missing != nil:
				err = missing
			case o.StartOffset < 0:
				copied.Older = max(copied.Older, o.Partition+1) // share.auto.offset.reset decides, as at the source.
			case start >= 0:
				id := t.Partitions[o.Partition].Group
				finished := finishedJobs(&o.UnknownTags, p.reports[id].Copied)
				if old, has := here[id][g.GroupID]; !has || old != newQueueStart(max(start, p.reports[id].Start), finished) {
					copied.Set(o.Partition, start, finished)
				}
			}
		}
		if len(copied.Changes) > 0 {
			out = append(out, copied)
		}
	}
	return out, err
}

// finishedJobs returns the finished records that the source reports for a partition, below the offset copied.
func finishedJobs(tags *kmsg.Tags, copied int64) share.Finished {
	jobs, err := adminapi.Get[adminapi.Jobs](tags, adminapi.JobsTag)
	if err != nil {
		return nil
	}
	return share.EncodeFinished(share.Finished(jobs.Finished).Below(copied))
}

// groupError returns the error of a response about a group's offsets. It returns nil for a deleted group.
func groupError(code int16) error {
	if code == kerr.GroupIDNotFound.Code {
		return nil
	}
	return kerr.ErrorForCode(code)
}

// aboutGroup names a group in an error, unless that is nil.
func aboutGroup(id string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("group %q: %w", id, err)
}
