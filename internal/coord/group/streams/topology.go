package streams

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// Short names for the parts of a request.
type (
	Topology    = kmsg.StreamsGroupHeartbeatRequestTopology
	Subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
	copartition = kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup
)

// ErrInvalidTopology means that no topics could make a topology work (STREAMS_INVALID_TOPOLOGY).
var ErrInvalidTopology = errors.New("the topology is invalid")

func names(topics []kmsg.TopicInfo) (list []string) {
	for _, t := range topics {
		list = append(list, t.Topic)
	}
	return list
}

// inputs returns the topics that a subtopology reads.
func inputs(s *Subtopology) []string {
	return slices.Concat(s.SourceTopics, names(s.RepartitionSourceTopics))
}

// TopicsOf returns all topics that a topology names, sorted. t may be nil.
func TopicsOf(t *Topology) (all []string) {
	if t != nil {
		for _, s := range t.Subtopologies {
			all = append(all, slices.Concat(inputs(&s), s.RepartitionSinkTopics, names(s.StateChangelogTopics))...)
		}
	}
	return sortedSet(all)
}

// copartitioned returns the topics of a copartition group, which must have equal numbers of partitions.
func copartitioned(s *Subtopology, c copartition) (topics []string) {
	for _, i := range sortedSet(c.SourceTopics) {
		topics = append(topics, s.SourceTopics[i])
	}
	for _, i := range sortedSet(c.RepartitionSourceTopics) {
		topics = append(topics, s.RepartitionSourceTopics[i].Topic)
	}
	return sortedSet(topics)
}

// checkTopology returns an error for the faults that do not depend on the cluster's topics.
func checkTopology(t *Topology) error {
	seen := map[string]bool{}
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		if len(s.SourceTopicRegex) > 0 {
			return fmt.Errorf("%w: regular expressions for source topics need group.protocol=classic", consumer.ErrInvalidRequest)
		}
		if fault := subtopologyFault(s, seen[s.SubtopologyID]); fault != "" {
			return fmt.Errorf("%w: subtopology %.40q %s", ErrInvalidTopology, s.SubtopologyID, fault)
		}
		seen[s.SubtopologyID] = true
	}

	// With one partition for each source topic, the repartition topics that remain at 0 are unreachable.
	counts := propagate(t, givenCounts(t, func(string) int32 { return 1 }))
	for _, s := range t.Subtopologies {
		for _, r := range s.RepartitionSourceTopics {
			if counts[r.Topic] == 0 {
				return fmt.Errorf("%w: the number of partitions of %s can't be derived, because no source topic leads to it",
					ErrInvalidTopology, r.Topic)
			}
		}
	}
	return nil
}

// extraCopartitionGroups is how many more copartition groups than input topics a subtopology may have.
const extraCopartitionGroups = 64

// subtopologyFault says what is wrong with a subtopology, or returns "". repeated says that an earlier one has its id.
func subtopologyFault(s *Subtopology, repeated bool) string {
	inputCount := len(s.SourceTopics) + len(s.RepartitionSourceTopics)
	outOfRange := func(indexes []int16, n int) bool {
		return slices.ContainsFunc(indexes, func(i int16) bool { return i < 0 || int(i) >= n })
	}
	hasUnknownTopic := func(c copartition) bool {
		return outOfRange(c.SourceTopics, len(s.SourceTopics)) ||
			outOfRange(c.RepartitionSourceTopics, len(s.RepartitionSourceTopics))
	}

	switch {
	case repeated || len(s.SubtopologyID) > consumer.MaxName:
		return "has an id that is repeated or too long"
	case inputCount == 0:
		return "reads no topic"
	case len(s.CopartitionGroups) > inputCount+extraCopartitionGroups:
		return "has too many copartition groups"
	case slices.ContainsFunc(s.StateChangelogTopics, func(t kmsg.TopicInfo) bool { return t.NumPartitions != 0 }):
		return "sets the number of partitions of a changelog"
	case slices.ContainsFunc(s.RepartitionSourceTopics, func(t kmsg.TopicInfo) bool { return t.NumPartitions < 0 }):
		return "has a negative number of partitions"
	case slices.ContainsFunc(s.CopartitionGroups, hasUnknownTopic):
		return "copartitions a topic that it does not read"
	}
	return ""
}

// givenCounts returns the numbers of partitions of source topics, and those that the topology sets.
func givenCounts(t *Topology, ofSource func(name string) int32) map[string]int32 {
	given := map[string]int32{}
	for _, s := range t.Subtopologies {
		for _, name := range s.SourceTopics {
			given[name] = ofSource(name)
		}
		for _, r := range s.RepartitionSourceTopics {
			if r.NumPartitions > 0 {
				given[r.Topic] = r.NumPartitions
			}
		}
	}
	return given
}

// propagate adds the remaining repartition topics to counts, each with the largest partition count upstream of it. The
// largest counts are processed first, so each subtopology is visited once, even in a cycle.
func propagate(t *Topology, counts map[string]int32) map[string]int32 {
	readers := map[string][]int{} // the indexes of the subtopologies that read each topic
	for i := range t.Subtopologies {
		for _, name := range inputs(&t.Subtopologies[i]) {
			readers[name] = append(readers[name], i)
		}
	}

	visited := make([]bool, len(t.Subtopologies))
	stack := sortedKeys(counts)
	slices.SortStableFunc(stack, func(a, b string) int { return cmp.Compare(counts[a], counts[b]) })
	for len(stack) > 0 {
		name := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		for _, i := range readers[name] {
			if visited[i] {
				continue
			}
			visited[i] = true
			for _, sink := range t.Subtopologies[i].RepartitionSinkTopics {
				if counts[sink] == 0 {
					counts[sink] = counts[name]
					stack = append(stack, sink)
				}
			}
		}
	}
	return counts
}

// shape returns the same number for topologies that differ only in the order of their lists, or in
// the configs and replication factors of their topics.
func shape(t *Topology) uint64 {
	sum := uint64(t.Epoch)
	for _, s := range t.Subtopologies {
		id := s.SubtopologyID
		changelogs := sortedSet(names(s.StateChangelogTopics))
		sum += hashOf("%q%q%q%q", id, sortedSet(s.SourceTopics), sortedSet(s.RepartitionSinkTopics), changelogs)
		for _, r := range s.RepartitionSourceTopics {
			sum += hashOf("%d%q%q", r.NumPartitions, id, r.Topic)
		}
		for _, c := range s.CopartitionGroups {
			sum += hashOf("%q%q", id, copartitioned(&s, c))
		}
	}
	return sum
}

// abbreviate formats the first three names of a list for a message, followed by the number of the others.
func abbreviate(list []string) string {
	const most = 3
	if len(list) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(list[:most], ", "), len(list)-most)
	}
	return strings.Join(list, ", ")
}
