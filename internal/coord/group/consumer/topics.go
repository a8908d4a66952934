package consumer

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"regexp"
	"slices"

	"github.com/chronik-go/chronik/internal/base/patterns"
)

// Topic is a topic to which members can subscribe.
type Topic struct {
	Name       string
	ID         TopicID
	Partitions int32
}

// Topics is an immutable snapshot of the cluster's topics.
type Topics struct {
	// Version is different for different sets of topics.
	Version uint64

	sorted []Topic
	byName map[string]*Topic
	byID   map[TopicID]*Topic
}

// NewTopics returns the set of the given topics, which may be in any order. It reuses the memory of
// the slice.
func NewTopics(version uint64, topics []Topic) *Topics {
	slices.SortFunc(topics, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })

	t := &Topics{
		Version: version,
		sorted:  topics,
		byName:  make(map[string]*Topic, len(topics)),
		byID:    make(map[TopicID]*Topic, len(topics)),
	}
	for i := range topics {
		topic := &topics[i]
		t.byName[topic.Name] = topic
		t.byID[topic.ID] = topic
	}
	return t
}

// Named returns the topic with a name, nil if there is none.
func (t *Topics) Named(name string) *Topic { return t.byName[name] }

// WithID returns the topic with an id, nil if there is none.
func (t *Topics) WithID(id TopicID) *Topic { return t.byID[id] }

// CompileRegex compiles a client's regular expression so that it matches whole names. It refuses an expression that
// would take much memory or time, because the coordinator does nothing else meanwhile.
func CompileRegex(expression string) (*regexp.Regexp, error) {
	if err := patterns.Check(expression); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidRegularExpression, err)
	}

	re, err := patterns.Compile(expression)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidRegularExpression, err)
	}
	return re, nil
}

// matching returns the names that a regular expression matches, sorted.
func (t *Topics) matching(re *regexp.Regexp) []string {
	names := []string{}
	for i := range t.sorted {
		if re.MatchString(t.sorted[i].Name) {
			names = append(names, t.sorted[i].Name)
		}
	}
	return names
}

// hash returns a hash of the names, ids and partition counts of the topics in names that exist.
// names must be sorted. The hash is 0 if none exists.
func (t *Topics) hash(names []string) int64 {
	h := fnv.New64a()
	anyExists := false
	var b []byte
	for _, name := range names {
		topic := t.byName[name]
		if topic == nil {
			continue
		}
		anyExists = true

		b = append(b[:0], name...)
		b = append(b, 0)
		b = append(b, topic.ID[:]...)
		b = binary.BigEndian.AppendUint32(b, uint32(topic.Partitions))
		h.Write(b)
	}

	if !anyExists {
		return 0
	}
	return int64(h.Sum64())
}
