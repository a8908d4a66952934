package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A survey looks up offsets by asking each leader separately, and keeps an error for each partition. The client
// library's own lookups wait for a leaderless partition or fail because of it, which a console page must not do.

const (
	// electionWait is how long a survey waits for partitions that have just lost their leader.
	electionWait = 2 * time.Second
	// leaderTime is how long a leader may take to answer.
	leaderTime = 10 * time.Second

	// The times that stand for the ends of a log in ListOffsets.
	earliest, latest = -2, -1
)

// Survey has the offsets of some topics. Each partition has a start and an end, or their errors.
type Survey struct {
	Topics       kadm.TopicDetails
	Starts, Ends kadm.ListedOffsets
}

// survey looks up the start and end offsets of topics, without retrying.
func (s *Cluster) survey(ctx context.Context, names ...string) (v Survey, err error) {
	if v.Topics, err = s.Admin.ListTopicsWithInternal(ctx, names...); err == nil {
		var both sync.WaitGroup
		both.Go(func() { v.Starts = s.askLeaders(ctx, v.Topics, earliest) })
		v.Ends = s.askLeaders(ctx, v.Topics, latest)
		both.Wait()
	}
	return v, err
}

// SurveyTopic looks up the offsets of a topic. It retries briefly while any of the given partitions can't be read, and
// returns the partitions that still fail in unread. An empty list selects all partitions.
func (s *Cluster) SurveyTopic(ctx context.Context, name string, partitions []int32) (v Survey, unread Unread, err error) {
	const pause = 100 * time.Millisecond
	for began, tries := time.Now(), 1; ; tries++ {
		last := time.Since(began) >= electionWait && tries >= 5 // this process may have been paused
		if v, err = s.survey(ctx, name); cmp.Or(err, v.Topics[name].Err) != nil {
			return v, nil, fmt.Errorf("topic %s: %w", name, cmp.Or(err, v.Topics[name].Err))
		}
		unread = Unread{}
		for p := range v.Topics[name].Partitions {
			if err := cmp.Or(v.Starts[name][p].Err, v.Ends[name][p].Err); err != nil && (len(partitions) == 0 || slices.Contains(partitions, p)) {
				unread[p] = err
			}
		}
		if len(unread) == 0 || last {
			return v, unread, nil
		}
		select {
		case <-ctx.Done():
			return v, nil, ctx.Err()
		case <-time.After(pause):
		}
	}
}

// Unread has the partitions of a topic that can't be read, with the causes.
type Unread map[int32]error

// String describes the unreadable partitions in a sentence, which is empty if there are none.
func (u Unread) String() string {
	if len(u) == 0 {
		return ""
	}
	all := slices.Sorted(maps.Keys(u))
	var names Named
	for _, p := range all {
		names = append(names, strconv.Itoa(int(p)))
	}
	noun, cause := "Partition", "no leader answers"
	if len(all) > 1 {
		noun += "s"
	}
	if code, ok := errors.AsType[*kerr.Error](u[all[0]]); ok && code != kerr.LeaderNotAvailable && code != kerr.NotLeaderForPartition {
		cause = "the leader answers " + code.Message
	}
	return fmt.Sprintf("%s %v can't be read now: %s.", noun, names, cause)
}

// ErrUnread is wrapped by the error of an answer that would lack partitions.
var ErrUnread = errors.New("the result would be incomplete")

// Err returns an error if any partition is unreadable. It is for callers whose output can't be marked as incomplete.
func (u Unread) Err() error {
	if len(u) == 0 {
		return nil
	}
	return fmt.Errorf("%w. %v Choose another partition, or try again later", ErrUnread, u)
}

// askLeaders looks up the first offset at or after a time, in milliseconds, in all partitions.
func (s *Cluster) askLeaders(ctx context.Context, topics kadm.TopicDetails, milli int64) kadm.ListedOffsets {
	ctx, cancel := context.WithTimeout(ctx, leaderTime)
	defer cancel()
	out, requests := kadm.ListedOffsets{}, map[int32]*kmsg.ListOffsetsRequest{}
	for name, t := range topics {
		out[name] = map[int32]kadm.ListedOffset{}
		led := map[int32][]kmsg.ListOffsetsRequestTopicPartition{}
		for _, p := range t.Partitions {
			out[name][p.Partition] = kadm.ListedOffset{Topic: name, Partition: p.Partition, Offset: -1, Err: kerr.LeaderNotAvailable}
			if p.Leader >= 0 {
				asked := kmsg.NewListOffsetsRequestTopicPartition()
				asked.Partition, asked.Timestamp = p.Partition, milli
				led[p.Leader] = append(led[p.Leader], asked)
			}
		}
		for leader, partitions := range led {
			if requests[leader] == nil {
				requests[leader] = kmsg.NewPtrListOffsetsRequest()
			}
			requests[leader].Topics = append(requests[leader].Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: partitions})
		}
	}
	var mu sync.Mutex
	var all sync.WaitGroup
	for leader, req := range requests {
		all.Go(func() {
			resp, err := req.RequestWith(ctx, s.Client.Broker(int(leader)))
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					if o, asked := out.Lookup(t.Topic, p.Partition); asked {
						o.Offset, o.Err = p.Offset, kerr.ErrorForCode(p.ErrorCode)
						o.Timestamp = p.Timestamp
						out[t.Topic][p.Partition] = o
					}
				}
			}
		})
	}
	all.Wait()
	return out
}

// Marks are the notable properties of a topic: whether it is compacted or under-replicated.
type Marks struct {
	Compacted bool
	// UnderReplicated counts the partitions that lack a replica, as Report does.
	UnderReplicated int
}

// MarksOf returns the Marks of the named topics. It omits what the cluster does not report to this user.
func (s *Cluster) MarksOf(ctx context.Context, names ...string) map[string]Marks {
	out := map[string]Marks{}
	if len(names) == 0 {
		return out
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range names {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: name, ConfigNames: []string{"cleanup.policy"}})
	}
	if resp, err := req.RequestWith(ctx, s.Client); err == nil {
		for _, r := range resp.Resources {
			out[r.ResourceName] = Marks{Compacted: len(r.Configs) == 1 && r.Configs[0].Value != nil && strings.Contains(*r.Configs[0].Value, "compact")}
		}
	}
	adding := sync.OnceValue(func() map[string][]int32 { // a replica that is being added is not missed
		by := map[string][]int32{}
		moves, _ := s.Moving(ctx, nil)
		for _, m := range moves {
			by[PartitionName(m.Topic, m.Partition)] = m.Adding
		}
		return by
	})
	topics, _ := s.Admin.ListTopicsWithInternal(ctx, names...)
	topics.EachPartition(func(p kadm.PartitionDetail) {
		missed := func(id int32) bool {
			return !slices.Contains(p.ISR, id) && !slices.Contains(adding()[PartitionName(p.Topic, p.Partition)], id)
		}
		if m := out[p.Topic]; slices.ContainsFunc(p.Replicas, missed) {
			m.UnderReplicated++
			out[p.Topic] = m
		}
	})
	return out
}
