package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeShareGroupOffsets (key 90), 0–1. KIP-932.
//
// v1  the lag (KIP-1226)
//
// The coordinator asks the partition leaders. A null topic list means all topics in which the group has state. The
// start offset and the lag are -1 where the group has no state, which includes unknown groups and topics. If a limit
// blocks delivery from a partition, adminapi.QueueLimitTag names the limit. adminapi.JobsTag reports on scheduled,
// blocked and finished records.
func init() {
	serve(api{
		key: 90, min: 0, max: 1, handle: handleDescribeShareGroupOffsets,
		access:    []need{{auth.Describe, auth.Group}, {auth.Describe, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

// These are short names for the parts of the request and the response. Starts are a share group's start offsets.
type (
	askedStarts     = kmsg.DescribeShareGroupOffsetsRequestGroupTopic
	groupStarts     = kmsg.DescribeShareGroupOffsetsResponseGroup
	topicStarts     = kmsg.DescribeShareGroupOffsetsResponseGroupTopic
	partitionStarts = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
)

func handleDescribeShareGroupOffsets(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeShareGroupOffsetsRequest)
	resp := &kmsg.DescribeShareGroupOffsetsResponse{Groups: make([]groupStarts, len(req.Groups))}
	return resp, request.Collect(b.env, ctx, rc, resp.Groups, func(i int, out *groupStarts) (size int64) {
		g := req.Groups[i]
		_, restore := withhold[askedStarts, topicStarts](b, rc, auth.Describe, &g.Topics, func(t *askedStarts) (string, bool) { return t.Topic, true })
		out.GroupID = g.GroupID
		if err := b.describeStarts(ctx, rc, g, out); err != nil {
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
		}
		if out.ErrorCode != 0 {
			return 0
		}
		out.Topics = slices.DeleteFunc(out.Topics, func(t topicStarts) bool { return !b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, t.Topic) })
		restore(&out.Topics, func(t *askedStarts) topicStarts { return withoutStarts(t, kerr.TopicAuthorizationFailed) })
		for _, t := range out.Topics {
			size += int64(len(t.Topic) + itemBytes*(1+len(t.Partitions)))
			for _, p := range t.Partitions {
				jobs, _ := adminapi.Bytes(&p.UnknownTags, adminapi.JobsTag)
				size += int64(len(jobs))
			}
		}
		return size
	})
}

func withoutStarts(t *askedStarts, err error) topicStarts {
	out, code, message := topicStarts{Topic: t.Topic}, request.CodeOf(err), request.MessageOf(err)
	for _, p := range t.Partitions {
		out.Partitions = append(out.Partitions, partitionStarts{Partition: p, StartOffset: -1, Lag: -1, ErrorCode: code, ErrorMessage: message})
	}
	return out
}

func (b *Broker) describeStarts(ctx context.Context, rc *request.Context, g kmsg.DescribeShareGroupOffsetsRequestGroup, out *groupStarts) error {
	ask := &kmsg.DescribeShareGroupOffsetsRequest{Version: rc.Version, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{g}}
	d, forwarded, err := shareDescription(b, ctx, rc, g.GroupID, ask, out, func(r kmsg.Response) []groupStarts {
		return r.(*kmsg.DescribeShareGroupOffsetsResponse).Groups
	})
	if forwarded {
		return nil
	}
	noSuchGroup := errors.Is(err, group.ErrGroupNotFound) || errors.Is(err, group.ErrInvalidGroupID)
	if err != nil && !noSuchGroup {
		return err
	}

	img, all, listed := b.env.Cluster.Image(), g.Topics == nil, map[[16]byte]bool{}
	for _, t := range d.Topics {
		if listed[t.ID] = !t.Deleting; all && !t.Deleting && img.TopicsByID.At(t.ID) != nil {
			asked := askedStarts{Topic: t.Name}
			for p := range t.Partitions {
				asked.Partitions = append(asked.Partitions, p)
			}
			g.Topics = append(g.Topics, asked)
		}
	}
	call := proxy.ShareCall{Group: g.GroupID}
	if _, asked := adminapi.Bytes(&g.UnknownTags, adminapi.JobsTag); asked {
		call.WithFinished = config.HasJobConfigs(img.GroupConfigs.At(g.GroupID))
	}
	var into []*partitionStarts
	for _, asked := range g.Topics {
		starts := withoutStarts(&asked, nil)
		if t := img.Topics.At(asked.Topic); t != nil {
			starts.TopicID = t.ID
			for i, index := range asked.Partitions {
				if p, k := request.FindPartition(t, index); k == nil && listed[t.ID] {
					call.Items, into = append(call.Items, proxy.ShareItem{RaftGroup: p.Group}), append(into, &starts.Partitions[i])
				}
			}
		}
		out.Topics = append(out.Topics, starts)
	}
	for i, r := range b.shares.AskLeaders(ctx, &call) {
		p := into[i]
		p.StartOffset, p.Lag, p.LeaderEpoch = r.Start, r.Lag, r.Epoch
		p.ErrorCode, p.ErrorMessage = b.env.Refusal(rc, kerr.ErrorForCode(r.Code))
		if r.Jobs != nil {
			adminapi.Put(&p.UnknownTags, adminapi.JobsTag, r.Jobs)
		}
		if limit := r.Limit.String(); limit != "" {
			p.UnknownTags.Set(adminapi.QueueLimitTag, []byte(limit))
		}
	}
	if all {
		slices.SortFunc(out.Topics, func(a, b topicStarts) int { return cmp.Compare(a.Topic, b.Topic) })
	}
	return nil
}
