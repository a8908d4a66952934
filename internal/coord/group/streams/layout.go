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

// status cuts a long detail, because the names in it are the client's, and together may exceed a string's limit.
func status(code int8, format string, args ...any) *Status {
	detail := fmt.Sprintf(format, args...)
	return &Status{StatusCode: code, StatusDetail: fmt.Sprintf("%.2000s", detail)}
}

// These limits bound a group's memory, and the time for which computing its assignment blocks other groups.
const (
	maxTasks  = 100_000
	maxInputs = 1_000_000  // the input topics of all tasks together; a long name counts several times
	maxPairs  = 10_000_000 // tasks times members

	inputNameBytes = 16 // An input topic counts once more for every so many bytes of its name.
)

// layout has the tasks and partition counts that are derived from a topology and the cluster's topics.
type layout struct {
	version uint64           // the Topics.Version from which the layout was derived
	counts  map[string]int32 // the partitions that each topic has or needs
	problem *Status          // why there are no tasks, or nil
	create  []kmsg.TopicInfo // the internal topics to create, if problem is StatusMissingInternal
	tasks   map[string]int32 // the number of tasks, by subtopology
	total   int              // the number of all tasks, even if problem prevents their assignment
	// shrunk says that members have tasks that the layout lacks. The topics may then be out of date.
	shrunk bool
}

func (l *layout) has(t task) bool { return t.partition >= 0 && t.partition < l.tasks[t.sub] }

// derive returns the layout of a topology that has passed checkTopology.
func derive(t *Topology, topics *consumer.Topics, members int) *layout {
	l := &layout{version: topics.Version}

	// 1. The source topics must exist.
	var missing []string
	given := givenCounts(t, func(name string) int32 {
		if topic := topics.Named(name); topic != nil {
			return topic.Partitions
		}
		missing = append(missing, name)
		return 0
	})
	if len(missing) > 0 {
		l.problem = status(StatusMissingSources, "Source topics %s are missing.", abbreviate(sortedSet(missing)))
		return l
	}

	// 2. The partition counts of the repartition topics follow from those upstream, and from the copartition groups.
	l.counts = propagate(t, maps.Clone(given))
	for _, s := range t.Subtopologies {
		for _, c := range s.CopartitionGroups {
			l.problem = l.equalize(copartitioned(&s, c), given, topics)
			if l.problem != nil {
				return l
			}
		}
	}

	// 3. A subtopology has one task for each partition of its largest input, and its changelogs have as many partitions.
	taskCounts := map[string]int32{}
	internal := map[string]kmsg.TopicInfo{}
	var totalTasks, totalInputs int64
	for _, s := range t.Subtopologies {
		inputTopics := inputs(&s)
		var count int32
		for _, name := range inputTopics {
			count = max(count, l.counts[name])
		}
		taskCounts[s.SubtopologyID] = count
		totalTasks += int64(count)
		for _, name := range inputTopics {
			totalInputs += int64(count) * int64(1+len(name)/inputNameBytes)
		}

		for _, topic := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			topic.NumPartitions = cmp.Or(l.counts[topic.Topic], count) // A source topic may serve as a changelog.
			l.counts[topic.Topic] = topic.NumPartitions
			internal[topic.Topic] = topic
		}
	}
	l.total = int(min(totalTasks, maxTasks))

	// 4. The tasks must be within the limits, and the internal topics must exist with the right partition counts.
	if totalTasks > maxTasks || totalInputs > maxInputs || totalTasks*int64(members) > maxPairs {
		l.problem = status(StatusWrongPartitions, "There are too many partitions: %d tasks with %d inputs for %d members. "+
			"The limits are %d tasks, %d inputs, and %d for tasks times members.",
			totalTasks, totalInputs, members, maxTasks, maxInputs, maxPairs)
		return l
	}
	l.problem = l.compare(internal, topics)
	if l.problem == nil {
		l.tasks = taskCounts
	}
	return l
}

// equalize gives all topics of a copartition group the same partition count. That is the count which given fixes for
// one of them, or else the largest of their counts. As in Kafka, a topic that exists counts with its present partitions,
// so a join of repartition topics survives the growth of a source topic.
func (l *layout) equalize(topics []string, given map[string]int32, existing *consumer.Topics) *Status {
	var fixed, largest int32
	var fixedBy string
	for _, name := range topics {
		count := l.counts[name]
		if topic := existing.Named(name); topic != nil {
			count = topic.Partitions
		}
		largest = max(largest, count)

		n := given[name]
		switch {
		case fixed == 0:
			fixed = n
			fixedBy = name
		case n != 0 && n != fixed:
			return status(StatusWrongPartitions, "Following topics do not have the same number of partitions: [{%s=%d, %s=%d}]",
				fixedBy, fixed, name, n)
		}
	}

	for _, name := range topics {
		l.counts[name] = cmp.Or(fixed, largest)
	}
	return nil
}

// compare checks the internal topics against those of the cluster. It lists the missing ones in l.create.
func (l *layout) compare(internal map[string]kmsg.TopicInfo, topics *consumer.Topics) *Status {
	var create []kmsg.TopicInfo
	for _, name := range sortedKeys(internal) {
		have := topics.Named(name)
		want := internal[name]
		if have == nil {
			create = append(create, want)
		} else if have.Partitions != want.NumPartitions {
			return status(StatusWrongPartitions,
				"Existing topic %s has different number of partitions: expected %d, found %d. Reset the application.",
				name, want.NumPartitions, have.Partitions)
		}
	}

	l.create = create
	if create != nil {
		return status(StatusMissingInternal, "Internal topics are missing: %s", abbreviate(names(create)))
	}
	return nil
}

// refresh derives g.layout again if the topics have changed, and returns it.
func (g *Group) refresh(topics *consumer.Topics) *layout {
	if g.layout != nil && g.layout.version == topics.Version {
		return g.layout
	}

	l := derive(&g.topology, topics, len(g.members))
	for t := range g.holders {
		l.shrunk = l.shrunk || !l.has(t)
	}

	g.layout = l
	g.endpoints = nil
	g.settled = false
	return l
}
