package streams

import (
	"maps"
	"math"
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
	d.State, d.Epoch, d.AssignmentEpoch, d.AssignorName = g.State(env.Topics), g.epoch, max(g.targetEpoch, firstEpoch), kmsg.StringPtr("sticky")
	counted := func(topics []kmsg.TopicInfo) []kmsg.TopicInfo {
		if topics = slices.Clone(topics); l.problem == nil {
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
			SubtopologyID: id, SourceTopics: sortedSet(s.SourceTopics), RepartitionSinkTopics: sortedSet(s.RepartitionSinkTopics),
			StateChangelogTopics: counted(s.StateChangelogTopics), RepartitionSourceTopics: counted(s.RepartitionSourceTopics),
		})
	}
	d.Topology = &kmsg.StreamsGroupDescribeResponseGroupTopology{Epoch: g.topology.Epoch, Subtopologies: subs}
	if len(g.members) > 0 {
		d.Statuses = g.statuses(env)
	}
	untagged := false // Only the first member with missing tags is reported.
	for _, id := range g.Members() {
		m, ends := g.members[id], maps.Clone(g.reports[id].ends)
		for t, end := range g.reports[id].found {
			if ends[t] == math.MaxInt64 {
				ends[t] = end
			}
		}
		out := kmsg.StreamsGroupDescribeResponseGroupMember{
			MemberID: id, MemberEpoch: g.current[id].epoch, InstanceID: m.instance, RackID: m.rack, ClientID: m.clientID, ClientHost: m.clientHost,
			TopologyEpoch: m.topologyEpoch, ProcessID: m.process, UserEndpoint: (*kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint)(m.endpoint),
			TaskOffsets: listOffsets(g.reports[id].offsets), TaskEndOffsets: listOffsets(ends),
			Assignment: g.current[id].assigned.lists(), TargetAssignment: g.target[id].lists(),
		}
		for _, key := range sortedKeys(m.tags) {
			out.ClientTags = append(out.ClientTags, kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{Key: key, Value: m.tags[key]})
		}
		if s := m.missingTags(env); s != nil && !untagged {
			d.Statuses, untagged = append(d.Statuses, *s), true
		}
		d.Members = append(d.Members, out)
	}
	return d
}

func listOffsets(offsets map[task]int64) (list []kmsg.TaskOffset) {
	for _, t := range slices.SortedFunc(maps.Keys(offsets), task.compare) {
		list = append(list, kmsg.TaskOffset{SubtopologyID: t.sub, Partition: t.partition, Offset: offsets[t]})
	}
	return list
}
