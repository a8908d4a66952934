package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// Task is a member's copy of a task of a streams group (KIP-1071).
type Task struct {
	Subtopology string `json:"subtopology"`
	Partition   int32  `json:"partition"`
	Role        string `json:"role"` // active, standby or warm-up
	Member      string `json:"member"`
	Client      string `json:"client"`
	// Lag counts the unread input of an active task. For the others it counts the records of the
	// changelogs that the member lacked at its last report. -1: unknown.
	Lag int64 `json:"lag"`
}

// Name returns the name that Kafka Streams uses in logs and for directories.
func (t Task) Name() string { return fmt.Sprint(t.Subtopology, "_", t.Partition) }

// streamsGroup is a streams group as its coordinator describes it.
type streamsGroup struct {
	kmsg.StreamsGroupDescribeResponseGroup
	inputs map[string][]string // by subtopology
}

// describeStreams is the describer of streams groups.
func (s *Cluster) describeStreams(ctx context.Context, names []string) (_ []GroupDetail, others []string, _ error) {
	groups := map[string]streamsGroup{}
	var readers []kadm.DescribedConsumerGroup
	var errs []error
	for _, at := range s.Admin.FindGroupCoordinators(ctx, names...).Sorted() {
		switch g, err := s.askStreams(ctx, at); {
		case errors.Is(err, kerr.GroupIDNotFound) || errors.Is(err, kerr.UnsupportedVersion):
			others = append(others, at.Name)
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", at.Name, err))
		default:
			groups[g.Group], readers = g, append(readers, g.asConsumers(at.NodeID))
		}
	}
	found, err := s.withLags(ctx, readers)
	for i, d := range found {
		found[i] = groups[d.Group].detail(d)
	}
	return found, others, errors.Join(append(errs, err)...)
}

// askStreams asks a group's coordinator, which franz-go does not find by itself for this request.
func (s *Cluster) askStreams(ctx context.Context, at kadm.FindCoordinatorResponse) (g streamsGroup, err error) {
	if at.Err != nil {
		return g, at.Err
	}
	req, node := &kmsg.StreamsGroupDescribeRequest{Groups: []string{at.Name}}, s.Client.Broker(int(at.NodeID))
	resp, err := req.RequestWith(ctx, node)
	if err != nil {
		if v, failed := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, node); failed == nil &&
			!slices.ContainsFunc(v.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == req.Key() }) {
			err = kerr.UnsupportedVersion
		}
		return g, err
	}
	if len(resp.Groups) == 0 {
		return g, kerr.GroupIDNotFound
	}
	if g = (streamsGroup{resp.Groups[0], map[string][]string{}}); g.Topology != nil {
		for _, sub := range g.Topology.Subtopologies {
			for _, t := range sub.RepartitionSourceTopics {
				sub.SourceTopics = append(sub.SourceTopics, t.Topic)
			}
			g.inputs[sub.SubtopologyID] = sub.SourceTopics
		}
	}
	return g, ResponseError(g.ErrorCode, g.ErrorMessage)
}

// asConsumers returns a consumer group whose members have the inputs of their active tasks.
func (g streamsGroup) asConsumers(coordinator int32) kadm.DescribedConsumerGroup {
	c := kadm.DescribedConsumerGroup{Group: g.Group, State: g.State, AssignorName: *cmp.Or(g.AssignorName, new(string))}
	c.Coordinator.NodeID = coordinator
	for _, m := range g.Members {
		reader := kadm.ConsumerGroupMember{MemberID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, ClientHost: m.ClientHost}
		for _, ids := range m.Assignment.ActiveTasks {
			for _, topic := range g.inputs[ids.SubtopologyID] {
				reader.Assignment.Add(topic, ids.Partitions...)
			}
		}
		c.Members = append(c.Members, reader)
	}
	return c
}

// detail adds statuses and tasks to the description of asConsumers.
func (g streamsGroup) detail(d GroupDetail) GroupDetail {
	if d.Type = StreamsGroup; g.ErrorMessage != nil { // Nodes send the statuses in the error message.
		d.Statuses = strings.FieldsFunc(*g.ErrorMessage, func(r rune) bool { return r == '\n' })
	}
	rows, lags, assigned := d.Partitions, map[record.TopicPartition]int64{}, map[string]int{}
	d.Partitions, d.TotalLag, d.Unknown = []PartitionLag{}, 0, 0
	for _, p := range rows {
		if !p.absent { // An input may have fewer partitions than tasks.
			d.add(p)
			lags[record.TopicPartition{Topic: p.Topic, Partition: p.Partition}] = p.Lag
			assigned[p.Member]++
		}
	}
	for i, m := range g.Members {
		d.Members[i].Assigned = assigned[m.MemberID]
		offsets, ends := reported(m.TaskOffsets), reported(m.TaskEndOffsets)
		for role, list := range map[string][]kmsg.TaskIDs{"active": m.Assignment.ActiveTasks,
			"standby": m.Assignment.StandbyTasks, "warm-up": m.Assignment.WarmupTasks} {
			for _, ids := range list {
				for _, p := range ids.Partitions {
					t := Task{Subtopology: ids.SubtopologyID, Partition: p}
					if offset, end := offsets[t], ends[t]; role == "active" {
						unknown := 0
						for _, topic := range g.inputs[t.Subtopology] {
							addLag(&t.Lag, &unknown, lags[record.TopicPartition{Topic: topic, Partition: p}])
						}
					} else if t.Lag = record.UnknownLag; offset != nil && end != nil {
						t.Lag = max(*end-*offset, 0)
					}
					t.Role, t.Member, t.Client = role, m.MemberID, m.ClientID
					d.Tasks = append(d.Tasks, t)
				}
			}
		}
	}
	slices.SortStableFunc(d.Tasks, func(a, b Task) int {
		return cmp.Or(len(a.Subtopology)-len(b.Subtopology), cmp.Compare(a.Subtopology, b.Subtopology),
			cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Role, b.Role))
	})
	return d
}

// reported returns the offsets that a member knows, by subtopology and partition.
func reported(list []kmsg.TaskOffset) map[Task]*int64 {
	offsets := map[Task]*int64{}
	for _, o := range list {
		if o.Offset >= 0 && o.Offset < math.MaxInt64 {
			offsets[Task{Subtopology: o.SubtopologyID, Partition: o.Partition}] = &o.Offset
		}
	}
	return offsets
}
