package streams

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// State returns Kafka's name for the group's state.
func (g *Group) State(topics *consumer.Topics) string {
	switch {
	case len(g.members) == 0:
		return "Empty"
	case g.refresh(topics).problem != nil:
		return "NotReady"
	case g.epoch != g.targetEpoch:
		return "Assigning"
	}

	for id := range g.members {
		if c := g.current[id]; c.state != stable || c.epoch != g.targetEpoch {
			return "Reconciling"
		}
	}
	return "Stable"
}

// Description describes a group to an administrator.
type Description struct {
	kmsg.StreamsGroupDescribeResponseGroup
	// Statuses has the statuses that members get in their heartbeat responses. Kafka's description lacks them.
	Statuses []Status
}

// Describe describes the group.
func (g *Group) Describe(env *Env) (d Description) {
	l := g.refresh(env.Topics)
	d.State = g.State(env.Topics)
	d.Epoch = g.epoch
	d.AssignmentEpoch = max(g.targetEpoch, firstEpoch)
	d.AssignorName = kmsg.StringPtr("sticky")
	d.Topology = g.describeTopology(l)
	if len(g.members) > 0 {
		d.Statuses = g.statuses(env)
	}

	reportedTags := false // Only the first member with missing tags is reported.
	for _, id := range g.Members() {
		d.Members = append(d.Members, g.describeMember(id))
		if s := g.members[id].missingTags(env); s != nil && !reportedTags {
			d.Statuses = append(d.Statuses, *s)
			reportedTags = true
		}
	}
	return d
}

// describeTopology describes the group's topology. Its internal topics have the partition counts of the layout, unless
// the layout has a problem.
func (g *Group) describeTopology(l *layout) *kmsg.StreamsGroupDescribeResponseGroupTopology {
	withCounts := func(topics []kmsg.TopicInfo) []kmsg.TopicInfo {
		topics = slices.Clone(topics)
		if l.problem == nil {
			for i := range topics {
				topics[i].NumPartitions = l.counts[topics[i].Topic]
			}
		}
		return topics
	}

	subs := []kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{}
	for _, id := range sortedKeys(g.subs) {
		s := g.subs[id]
		subs = append(subs, kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{
			SubtopologyID:           id,
			SourceTopics:            sortedSet(s.SourceTopics),
			RepartitionSinkTopics:   sortedSet(s.RepartitionSinkTopics),
			StateChangelogTopics:    withCounts(s.StateChangelogTopics),
			RepartitionSourceTopics: withCounts(s.RepartitionSourceTopics),
		})
	}
	return &kmsg.StreamsGroupDescribeResponseGroupTopology{Epoch: g.topology.Epoch, Subtopologies: subs}
}

// describeMember describes a member. The end offsets that the coordinator has looked up replace those that the member
// does not know.
func (g *Group) describeMember(id string) kmsg.StreamsGroupDescribeResponseGroupMember {
	ends := maps.Clone(g.reports[id].ends)
	for t, end := range g.reports[id].found {
		if ends[t] == unknownOffset {
			ends[t] = end
		}
	}

	m := g.members[id]
	out := kmsg.StreamsGroupDescribeResponseGroupMember{
		MemberID:         id,
		MemberEpoch:      g.current[id].epoch,
		InstanceID:       m.instance,
		RackID:           m.rack,
		ClientID:         m.clientID,
		ClientHost:       m.clientHost,
		TopologyEpoch:    m.topologyEpoch,
		ProcessID:        m.process,
		UserEndpoint:     (*kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint)(m.endpoint),
		TaskOffsets:      listOffsets(g.reports[id].offsets),
		TaskEndOffsets:   listOffsets(ends),
		Assignment:       g.current[id].assigned.lists(),
		TargetAssignment: g.target[id].lists(),
	}
	for _, key := range sortedKeys(m.tags) {
		tag := kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{Key: key, Value: m.tags[key]}
		out.ClientTags = append(out.ClientTags, tag)
	}
	return out
}

func listOffsets(offsets map[task]int64) (list []kmsg.TaskOffset) {
	for _, t := range slices.SortedFunc(maps.Keys(offsets), task.compare) {
		list = append(list, kmsg.TaskOffset{SubtopologyID: t.sub, Partition: t.partition, Offset: offsets[t]})
	}
	return list
}
