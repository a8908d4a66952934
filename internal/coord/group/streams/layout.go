package streams

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// Status tells members and administrators why a group does not work as usual.
type Status = kmsg.StreamsGroupHeartbeatResponseStatus

// Codes of a Status. The Java client stops the application when it gets StatusMissingSources, StatusWrongPartitions or
// StatusShutdown. Its exception has the status detail, so the common details are Kafka's.
const (
	StatusStaleTopology = iota
	StatusMissingSources
	StatusWrongPartitions
	StatusMissingInternal
	StatusShutdown
	StatusDelayed
	StatusMissingTags
)

func status(code int8, format string, args ...any) *Status {
	return &Status{StatusCode: code, StatusDetail: fmt.Sprintf(format, args...)}
}

// These limits bound a group's memory, and the time for which computing its assignment blocks other groups.
const (
	maxTasks  = 100_000
	maxInputs = 1_000_000  // the input topics of all tasks together; a long name counts several times
	maxPairs  = 10_000_000 // tasks times members
)

// layout has the tasks and partition counts that are derived from a topology and the cluster's topics.
type layout struct {
	version uint64           // the Topics.Version from which the layout was derived
	counts  map[string]int32 // the partitions that each topic has or needs
	problem *Status          // why there are no tasks, or nil
	create  []kmsg.TopicInfo // the internal topics to create, if problem is StatusMissingInternal
	tasks   map[string]int32 // the number of tasks, by subtopology
	total   int              // the number of all tasks, even if problem prevents their assignment
	// shrunk: members have tasks that the layout lacks, and the topics may be out of date.
	shrunk bool
}

func (l *layout) has(t task) bool { return t.partition >= 0 && t.partition < l.tasks[t.sub] }

// derive returns the layout of a topology that has passed checkTopology.
func derive(t *Topology, topics *consumer.Topics, members int) *layout {
	l := &layout{version: topics.Version}
	var missing []string
	given := givenCounts(t, func(name string) int32 {
		if topic := topics.Named(name); topic != nil {
			return topic.Partitions
		}
		missing = append(missing, name)
		return 0
	})
	if len(missing) > 0 {
		l.problem = status(StatusMissingSources, "Source topics %s are missing.", few(sortedSet(missing)))
		return l
	}
	l.counts = propagate(t, maps.Clone(given))
	for _, s := range t.Subtopologies {
		for _, c := range s.CopartitionGroups {
			if l.problem = l.equalize(joined(&s, c), given, topics); l.problem != nil {
				return l
			}
		}
	}
	sizes, internal := map[string]int32{}, map[string]kmsg.TopicInfo{}
	var total, read int64
	for _, s := range t.Subtopologies {
		n, in := int32(0), inputs(&s)
		for _, name := range in {
			n = max(n, l.counts[name])
		}
		for _, name := range in {
			read += int64(n) * int64(1+len(name)/16)
		}
		sizes[s.SubtopologyID], total = n, total+int64(n)
		for _, topic := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			topic.NumPartitions = cmp.Or(l.counts[topic.Topic], n) // A source topic may serve as a changelog.
			l.counts[topic.Topic], internal[topic.Topic] = topic.NumPartitions, topic
		}
	}
	l.total = int(min(total, maxTasks))
	if total > maxTasks || read > maxInputs || total*int64(members) > maxPairs {
		l.problem = status(StatusWrongPartitions, "There are too many partitions: %d tasks with %d inputs for %d members. "+
			"The limits are %d tasks, %d inputs, and %d for tasks times members.", total, read, members, maxTasks, maxInputs, maxPairs)
	} else if l.problem = l.compare(internal, topics); l.problem == nil {
		l.tasks = sizes
	}
	return l
}

// equalize gives all topics of a copartition group the same partition count. That is the count which given fixes for
// one of them, or else the largest of their counts. As in Kafka, a topic that exists counts with its present partitions,
// so a join of repartition topics survives the growth of a source topic.
func (l *layout) equalize(topics []string, given map[string]int32, existing *consumer.Topics) *Status {
	var fixed, largest int32
	var by string
	for _, name := range topics {
		count := l.counts[name]
		if topic := existing.Named(name); topic != nil {
			count = topic.Partitions
		}
		largest = max(largest, count)

		switch n := given[name]; {
		case fixed == 0:
			fixed, by = n, name
		case n != 0 && n != fixed:
			return status(StatusWrongPartitions, "Following topics do not have the same number of partitions: [{%s=%d, %s=%d}]",
				by, fixed, name, n)
		}
	}
	for _, name := range topics {
		l.counts[name] = cmp.Or(fixed, largest)
	}
	return nil
}

// compare checks the internal topics against those of the cluster.
func (l *layout) compare(internal map[string]kmsg.TopicInfo, topics *consumer.Topics) *Status {
	var create []kmsg.TopicInfo
	for _, name := range sortedKeys(internal) {
		if have, want := topics.Named(name), internal[name]; have == nil {
			create = append(create, want)
		} else if have.Partitions != want.NumPartitions {
			return status(StatusWrongPartitions,
				"Existing topic %s has different number of partitions: expected %d, found %d. Reset the application.",
				name, want.NumPartitions, have.Partitions)
		}
	}
	if l.create = create; create != nil {
		return status(StatusMissingInternal, "Internal topics are missing: %s", few(names(create)))
	}
	return nil
}

// refresh derives g.layout again if the topics have changed, and returns it.
func (g *Group) refresh(topics *consumer.Topics) *layout {
	if g.layout == nil || g.layout.version != topics.Version {
		l := derive(&g.topology, topics, len(g.members))
		for t := range g.holders {
			l.shrunk = l.shrunk || !l.has(t)
		}
		g.layout, g.endpoints, g.settled = l, nil, false
	}
	return g.layout
}
