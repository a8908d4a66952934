package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// The types of groups, as Kafka's protocol names them.
const (
	ClassicGroup  = "classic"
	ConsumerGroup = "consumer"
	ShareGroup    = "share"
	StreamsGroup  = "streams"
)

type Group struct {
	Group        string `json:"group"`
	Type         string `json:"type"`
	State        string `json:"state"`
	ProtocolType string `json:"protocol_type"`
	Coordinator  int32  `json:"coordinator"`
}

// Reads reports whether the group's members read topics. Those of other classic groups, such as
// Kafka Connect's workers, do not.
func (g Group) Reads() bool {
	return g.Type != ClassicGroup && g.Type != "" || g.ProtocolType == "consumer" || g.ProtocolType == ""
}

// Groups lists the groups that have the given states and types. An empty filter matches all groups. The error names the
// brokers whose groups are missing.
func (s *Cluster) Groups(ctx context.Context, states, types []string) ([]Group, error) {
	req := kmsg.NewPtrListGroupsRequest()
	req.StatesFilter, req.TypesFilter = states, types
	return groupsOf(s.Client.RequestSharded(ctx, req))
}

// groupsOf joins the brokers' answers to ListGroups.
func groupsOf(shards []kgo.ResponseShard) ([]Group, error) {
	rows := []Group{}
	var errs []error
	for _, shard := range shards {
		err := shard.Err
		if err == nil {
			err = kerr.ErrorForCode(shard.Resp.(*kmsg.ListGroupsResponse).ErrorCode)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("broker %d: %w", shard.Meta.NodeID, err))
			continue
		}
		for _, g := range shard.Resp.(*kmsg.ListGroupsResponse).Groups {
			rows = append(rows, Group{g.Group, g.GroupType, g.GroupState, g.ProtocolType, shard.Meta.NodeID})
		}
	}
	sortBy(rows, func(r Group) string { return r.Group })
	rows = slices.CompactFunc(rows, func(a, b Group) bool { return a.Group == b.Group }) // a group may have moved meanwhile
	return rows, errors.Join(errs...)
}

// GroupDetail describes a group.
type GroupDetail struct {
	Group       string         `json:"group"`
	Type        string         `json:"type"`
	State       string         `json:"state"`
	Protocol    string         `json:"protocol"`
	Coordinator int32          `json:"coordinator"`
	Members     []Member       `json:"members"`
	Partitions  []PartitionLag `json:"partitions"`
	TotalLag    int64          `json:"total_lag"` // see addLag
	// Unknown counts the partitions whose lag is not known, and is not in TotalLag.
	Unknown int `json:"unknown,omitempty"`
	// Statuses say why a share group or a streams group does not work as usual.
	Statuses []string `json:"statuses,omitempty"`
	Tasks    []Task   `json:"tasks,omitempty"` // of a streams group
	// Rebalances is set by AddRebalances, newest first.
	Rebalances []Rebalance `json:"rebalances,omitempty"`
}

type Member struct {
	Member   string `json:"member"`
	Instance string `json:"instance,omitempty"`
	Client   string `json:"client"`
	Host     string `json:"host"`
	Assigned int    `json:"assigned"`
}

type PartitionLag struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed int64  `json:"committed"` // -1: none; of a share group, its first unfinished offset
	End       int64  `json:"end"`
	Lag       int64  `json:"lag"` // -1: unknown
	Member    string `json:"member"`
	Members   int    `json:"members,omitempty"` // share group members assigned to it; Member is then empty
	Error     string `json:"error,omitempty"`
	// Time is set by AddTimeLags, unless it is unknown.
	Time *TimeLag `json:"time_lag,omitempty"`
	// Limit names the limit that is holding back delivery of the partition's records to a share group: see queueLimits.
	Limit string `json:"limit,omitempty"`
	// Scheduled, Blocked, Risk, Dropped and StalledSeconds are those of adminapi.Jobs.
	Scheduled      int64  `json:"scheduled,omitempty"`
	Blocked        int64  `json:"blocked,omitempty"`
	Risk           string `json:"risk,omitempty"`
	Dropped        int64  `json:"dropped,omitempty"`
	StalledSeconds int64  `json:"stalled_seconds,omitempty"`
	absent         bool   // the partition does not exist
}

// fail records why the lag is unknown.
func (p *PartitionLag) fail(err error) {
	p.Error = err.Error()
	p.absent = errors.Is(err, kerr.UnknownTopicOrPartition)
}

// addLag adds a partition's lag to sum, or counts the partition in unknown. If the known lags total 0 and any lag is
// unknown, sum becomes record.UnknownLag, because 0 would mean that the group has read everything.
func addLag(sum *int64, unknown *int, lag int64) {
	if lag == record.UnknownLag {
		*unknown++
	}
	if *sum = max(*sum, 0) + max(lag, 0); *sum == 0 && *unknown > 0 {
		*sum = record.UnknownLag
	}
}

func (d *GroupDetail) add(p PartitionLag) {
	d.Partitions = append(d.Partitions, p)
	addLag(&d.TotalLag, &d.Unknown, p.Lag)
}

// offsetOf returns a listed offset, -1 if it was not found.
func offsetOf(o kadm.ListedOffset, found bool) int64 {
	if !found || o.Err != nil {
		return -1
	}
	return o.Offset
}

func describedGroup(l kadm.DescribedGroupLag) GroupDetail {
	d := GroupDetail{Group: l.Group, Type: ClassicGroup, State: l.State, Protocol: l.Protocol, Coordinator: l.Coordinator.NodeID,
		Members: []Member{}, Partitions: []PartitionLag{}}
	owned := map[string]int{}
	for _, p := range l.Lag.Sorted() {
		row := PartitionLag{Topic: p.Topic, Partition: p.Partition, Committed: p.Commit.At, End: offsetOf(p.End, true), Lag: record.UnknownLag}
		if p.Member != nil {
			row.Member = p.Member.MemberID
			owned[row.Member]++
		}
		if p.Err != nil {
			row.fail(p.Err)
		} else {
			row.Lag = record.Lag(row.Committed, offsetOf(p.Start, true), row.End)
		}
		d.add(row)
	}
	for _, m := range l.Members {
		row := Member{Member: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Assigned: owned[m.MemberID]}
		if m.InstanceID != nil {
			row.Instance = *m.InstanceID
		}
		d.Members = append(d.Members, row)
	}
	return d
}

func sortBy[T any](rows []T, key func(T) string) {
	slices.SortFunc(rows, func(a, b T) int { return strings.Compare(key(a), key(b)) })
}

// describer describes those of the named groups that are of one type, and returns the names of the
// others. Its error names the groups that are in neither list.
type describer func(ctx context.Context, names []string) (found []GroupDetail, others []string, err error)

// isolatingRefusals keeps one group's authorization error from failing the other groups. kadm aborts the
// whole request at the first such error, for example on a member's topic that the user may not describe.
func (describe describer) isolatingRefusals(ctx context.Context, names []string) ([]GroupDetail, []string, error) {
	found, others, err := describe(ctx, names)
	refusal, refused := errors.AsType[*kadm.AuthError](err)
	if !refused {
		return found, others, err
	}
	if len(names) == 1 {
		return nil, nil, fmt.Errorf("%s: %w", names[0], refusal)
	}
	half := len(names) / 2
	found, others, err = describe.isolatingRefusals(ctx, names[:half])
	moreFound, moreOthers, moreErr := describe.isolatingRefusals(ctx, names[half:])
	return slices.Concat(found, moreFound), slices.Concat(others, moreOthers), errors.Join(err, moreErr)
}

// permittedGroups leaves out the groups that the user may not describe, and names them in the error. It sends one
// request for all groups.
func (s *Cluster) permittedGroups(ctx context.Context, names []string) (permitted []string, _ error) {
	coordinators := s.Admin.FindGroupCoordinators(ctx, names...)
	var forbidden Named
	for _, name := range names {
		if errors.Is(coordinators[name].Err, kerr.GroupAuthorizationFailed) {
			forbidden = append(forbidden, name)
		} else {
			permitted = append(permitted, name)
		}
	}
	if len(forbidden) > 0 {
		return permitted, fmt.Errorf("%s: %w", forbidden, kerr.GroupAuthorizationFailed)
	}
	return permitted, nil
}

// DescribeGroups describes groups of any type, in order of name. The error names the groups that
// can't be described; the others are returned with it.
func (s *Cluster) DescribeGroups(ctx context.Context, names []string) ([]GroupDetail, error) {
	out := []GroupDetail{}
	names, forbidden := s.permittedGroups(ctx, names)
	errs := []error{forbidden}
	for _, describe := range []describer{s.describeConsumers, s.describeClassic, s.describeShares, s.describeStreams} {
		if len(names) > 0 {
			found, others, err := describe.isolatingRefusals(ctx, names)
			out, names, errs = append(out, found...), others, append(errs, err)
		}
	}
	for _, name := range names {
		errs = append(errs, fmt.Errorf("%s: %w", name, kerr.GroupIDNotFound))
	}
	sortBy(out, func(d GroupDetail) string { return d.Group })
	return out, errors.Join(errs...)
}

// describeClassic is the describer of classic groups.
func (s *Cluster) describeClassic(ctx context.Context, names []string) (found []GroupDetail, others []string, _ error) {
	lags, err := s.Admin.Lag(ctx, slices.Clone(names)...) // It overwrites its arguments.
	if err != nil {
		return nil, nil, err
	}
	var errs []error
	for _, l := range lags.Sorted() {
		switch err := l.Error(); {
		case errors.Is(err, kerr.GroupIDNotFound):
			others = append(others, l.Group)
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", printable.Line(l.Group), err))
		default:
			found = append(found, describedGroup(l))
		}
	}
	return found, others, errors.Join(errs...)
}

// describeConsumers is the describer of groups that use the consumer protocol (KIP-848).
func (s *Cluster) describeConsumers(ctx context.Context, names []string) (found []GroupDetail, others []string, _ error) {
	described, err := s.Admin.DescribeConsumerGroups(ctx, names...)
	if errors.As(err, new(*kadm.AuthError)) {
		return nil, nil, err
	}
	// After other errors, described has the groups of the brokers that have answered. A broker that does
	// not know the protocol has no such groups, and the next describer reports one that fails.
	var consumers []kadm.DescribedConsumerGroup
	var errs []error
	for _, name := range names {
		switch g, ok := described[name]; {
		case !ok || errors.Is(g.Err, kerr.GroupIDNotFound):
			others = append(others, name)
		case g.Err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", name, g.Err))
		default:
			consumers = append(consumers, g)
		}
	}
	found, err = s.withLags(ctx, consumers)
	return found, others, errors.Join(append(errs, err)...)
}

// withLags describes groups of the consumer protocol, with their committed offsets and their lag.
func (s *Cluster) withLags(ctx context.Context, groups []kadm.DescribedConsumerGroup) (out []GroupDetail, err error) {
	if len(groups) == 0 {
		return nil, nil
	}
	var names []string
	for _, g := range groups {
		names = append(names, g.Group)
	}
	committed := s.Admin.FetchManyOffsets(ctx, names...)
	all := committed.CommittedPartitions()
	for _, g := range groups {
		for _, m := range g.Members {
			all.Merge(m.Assignment)
		}
	}
	var starts, ends kadm.ListedOffsets
	if topics := all.Topics(); len(topics) > 0 {
		list := func(of func(context.Context, ...string) (kadm.ListedOffsets, error)) (kadm.ListedOffsets, error) {
			return settled(ctx, leaderWait, func() (kadm.ListedOffsets, error) { return of(ctx, topics...) })
		}
		if starts, err = list(s.Admin.ListStartOffsets); err == nil {
			ends, err = list(s.Admin.ListEndOffsets)
		}
		if errors.As(err, new(*kadm.ShardErrors)) { // as in a classic group, the other partitions count
			var v Survey
			v, err = s.survey(ctx, topics...)
			starts, ends = v.Starts, v.Ends
		}
		if err != nil {
			return nil, err
		}
	}
	var errs []error
	for _, g := range groups {
		if err := committed[g.Group].Err; err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", printable.Line(g.Group), err))
			continue
		}
		out = append(out, describedConsumers(g, committed[g.Group].Fetched, starts, ends))
	}
	return out, errors.Join(errs...)
}

func describedConsumers(g kadm.DescribedConsumerGroup, committed kadm.OffsetResponses, starts, ends kadm.ListedOffsets) GroupDetail {
	d := GroupDetail{Group: g.Group, Type: ConsumerGroup, State: g.State, Protocol: g.AssignorName, Coordinator: g.Coordinator.NodeID, Members: []Member{},
		Partitions: []PartitionLag{}}
	owner := map[record.TopicPartition]string{}
	all := kadm.TopicsSet{}
	for topic, partitions := range committed {
		for p := range partitions {
			all.Add(topic, p)
		}
	}
	for _, m := range g.Members {
		row := Member{Member: m.MemberID, Client: m.ClientID, Host: m.ClientHost}
		if m.InstanceID != nil {
			row.Instance = *m.InstanceID
		}
		for topic, partitions := range m.Assignment {
			row.Assigned += len(partitions)
			for p := range partitions {
				all.Add(topic, p)
				owner[record.TopicPartition{Topic: topic, Partition: p}] = m.MemberID
			}
		}
		d.Members = append(d.Members, row)
	}
	for topic := range all { // as for a classic group, every partition of its topics counts
		for p := range ends[topic] {
			if p >= 0 {
				all.Add(topic, p)
			}
		}
	}
	for _, t := range all.Sorted() {
		for _, p := range t.Partitions {
			row := PartitionLag{Topic: t.Topic, Partition: p, Committed: -1, End: -1, Lag: record.UnknownLag,
				Member: owner[record.TopicPartition{Topic: t.Topic, Partition: p}]}
			if o, ok := committed.Lookup(t.Topic, p); ok {
				row.Committed = o.At
			}
			end, ok := ends.Lookup(t.Topic, p)
			switch {
			case !ok:
				row.fail(kerr.UnknownTopicOrPartition)
			case end.Err != nil:
				row.fail(end.Err)
			default:
				row.End, row.Lag = end.Offset, record.Lag(row.Committed, offsetOf(starts.Lookup(t.Topic, p)), end.Offset)
			}
			d.add(row)
		}
	}
	return d
}

// GroupLag is how far a group is behind in the topics that it reads.
type GroupLag struct {
	Group   string     `json:"group"`
	Type    string     `json:"type"`
	State   string     `json:"state"`
	Members int        `json:"members"`
	Lag     int64      `json:"lag"`
	Topics  []TopicLag `json:"topics"`
	Unknown int        `json:"unknown,omitempty"` // as in GroupDetail
}

type TopicLag struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Lag        int64  `json:"lag"`
	// Unknown counts the partitions whose lag is not known, and is not in Lag.
	Unknown int `json:"unknown,omitempty"`
}

// LagOf sums up the partitions of each topic, which come in order.
func LagOf(g GroupDetail) GroupLag {
	row := GroupLag{Group: g.Group, Type: g.Type, State: g.State, Members: len(g.Members), Lag: g.TotalLag, Unknown: g.Unknown, Topics: []TopicLag{}}
	for _, p := range g.Partitions {
		if n := len(row.Topics); n == 0 || row.Topics[n-1].Topic != p.Topic {
			row.Topics = append(row.Topics, TopicLag{Topic: p.Topic})
		}
		t := &row.Topics[len(row.Topics)-1]
		t.Partitions++
		addLag(&t.Lag, &t.Unknown, p.Lag)
	}
	return row
}

// Reader is a group that has committed offsets in a topic.
type Reader struct {
	Group string `json:"group"`
	State string `json:"state"`
	// Partitions counts the partitions with a committed offset. Lag and Unknown are as in TopicLag.
	Partitions int   `json:"partitions"`
	Lag        int64 `json:"lag"`
	Unknown    int   `json:"unknown,omitempty"`
}

const groupsMissing = "some groups are missing, because not every node responds"

// readersAtOnce is how many groups one request asks for.
const readersAtOnce = 500

// Readers returns the groups that have offsets in a topic. Coordinators answer only about this
// topic, so it costs little with many groups.
func (s *Cluster) Readers(ctx context.Context, t Topic) ([]Reader, error) {
	groups, err := s.Groups(ctx, nil, nil)
	if err != nil {
		s.Note(groupsMissing)
	}
	v, unread, err := s.SurveyTopic(ctx, t.Name, nil)
	if err != nil {
		return nil, err
	}
	s.Note(unread.String())
	starts, ends := v.Starts[t.Name], v.Ends[t.Name]
	id, err := t.id()
	if err != nil {
		return nil, err
	}
	asked := kmsg.OffsetFetchRequestGroupTopic{Topic: t.Name, TopicID: id}
	for p := range t.Partitions {
		asked.Partitions = append(asked.Partitions, int32(p))
	}
	states := map[string]string{}
	out := []Reader{}
	for chunk := range slices.Chunk(groups, readersAtOnce) {
		out = append(out, s.shareReaders(ctx, chunk, t.Name, asked.Partitions)...)
		req := kmsg.NewPtrOffsetFetchRequest()
		for _, g := range chunk {
			states[g.Group] = g.State
			of := kmsg.NewOffsetFetchRequestGroup()
			of.Group, of.Topics = g.Group, []kmsg.OffsetFetchRequestGroupTopic{asked}
			req.Groups = append(req.Groups, of)
		}
		for _, shard := range s.Client.RequestSharded(ctx, req) {
			if shard.Err != nil {
				s.Note(groupsMissing)
				continue
			}
			for _, g := range shard.Resp.(*kmsg.OffsetFetchResponse).Groups {
				if kerr.IsRetriable(kerr.ErrorForCode(g.ErrorCode)) {
					s.Note(groupsMissing)
				}
				r := Reader{Group: g.Group, State: states[g.Group]}
				for _, topic := range g.Topics {
					for _, p := range topic.Partitions {
						if p.ErrorCode != 0 {
							continue
						}
						if p.Offset >= 0 {
							r.Partitions++
						}
						start, hasStart := starts[p.Partition]
						end, hasEnd := ends[p.Partition]
						addLag(&r.Lag, &r.Unknown, record.Lag(p.Offset, offsetOf(start, hasStart), offsetOf(end, hasEnd)))
					}
				}
				if r.Partitions > 0 {
					out = append(out, r)
				}
			}
		}
	}
	sortBy(out, func(r Reader) string { return r.Group })
	return out, nil
}
