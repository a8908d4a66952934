package consumer

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
)

// Limits of the classic protocol, whose messages are not checked when they are decoded.
const (
	// MaxTopics is the largest number of topics to which a member may subscribe.
	MaxTopics = 100_000
	// MaxName is the length of the longest name that a topic can have. A longer one is not looked
	// up, which would read it again for each of its partitions.
	MaxName = 249
	// maxOwned is the largest number of partitions that a member may have.
	maxOwned = 200_000
	// maxGroupOwned is the largest number of partitions that all members may have when the group
	// becomes a consumer group. A partition that is assigned to a member counts, and counts again
	// if the member reports it.
	maxGroupOwned = 1_000_000
)

// ReadSubscription reads the metadata of a consumer in a classic group, which is Kafka's
// ConsumerProtocolSubscription. It calls topic for each topic to which the member subscribes, and
// owned for each partition that it has. Both may be nil. A name is valid during the call only.
//
// The layers that decode requests do not interpret these bytes, so nothing has checked the lengths
// in them. ReadSubscription therefore allocates no memory by these lengths.
func ReadSubscription(b []byte, topic func(name string), owned func(name string, partition int32)) (rack *string, err error) {
	r := kbin.Reader{Src: b}
	version, _ := readTopics(&r, topic)
	if version >= 1 {
		readNamed(&r, owned)
	}
	if version >= 2 {
		r.Int32() // generation
	}
	if version >= 3 {
		rack = r.NullableString()
	}
	return rack, r.Complete()
}

// ReadTopics is ReadSubscription for the topics alone. Like Kafka, it reads only the fields of
// version 0, whichever version the subscription names.
func ReadTopics(b []byte, topic func(name string)) error {
	r := kbin.Reader{Src: b}
	readTopics(&r, topic)
	return r.Complete()
}

// readTopics reads the fields that all versions of a subscription have.
func readTopics(r *kbin.Reader, topic func(name string)) (version int16, userData []byte) {
	version = r.Int16()
	for n := r.ArrayLen(); n > 0 && r.Ok(); n-- {
		name := r.UnsafeString()
		if r.Ok() && topic != nil {
			topic(name)
		}
	}
	return version, r.NullableBytes()
}

// SubscriptionHasUserData reports whether a classic member's subscription is well-formed and carries user data.
func SubscriptionHasUserData(b []byte) bool {
	r := kbin.Reader{Src: b}
	_, userData := readTopics(&r, nil)
	return r.Ok() && len(userData) > 0
}

// AssignmentHasUserData reports whether a classic member's assignment is well-formed and carries user data.
func AssignmentHasUserData(b []byte) bool {
	r := kbin.Reader{Src: b}
	r.Int16() // version
	readNamed(&r, nil)
	userData := r.NullableBytes()
	return r.Ok() && len(userData) > 0
}

// readAssignment reads the assignment of a consumer by a classic group's leader, which is Kafka's
// ConsumerProtocolAssignment. It works like ReadSubscription.
func readAssignment(b []byte, assigned func(name string, partition int32)) error {
	r := kbin.Reader{Src: b}
	r.Int16() // version
	readNamed(&r, assigned)
	r.NullableBytes()
	return r.Complete()
}

// Revokes reports whether a classic member's assignment lacks a partition that the member owns
// according to its subscription. A member of a cooperative protocol gives such partitions up and
// joins again. Other members report no partitions.
func Revokes(subscription, assignment []byte) bool {
	type named struct {
		topic string
		index int32
	}

	lost := map[named]bool{} // Its names point into subscription.
	_, err := ReadSubscription(subscription, nil, func(name string, p int32) {
		if len(lost) < maxOwned {
			lost[named{name, p}] = true
		}
	})

	if err == nil && len(assignment) > 0 {
		err = readAssignment(assignment, func(name string, p int32) { delete(lost, named{name, p}) })
	}
	return err == nil && len(lost) > 0
}

// MayOwn reports whether a classic member owns a partition according to its subscription, or has it in one of the
// assignments. Parts that can't be read name no partition.
func MayOwn(topic string, partition int32, subscription []byte, assignments ...[]byte) (owns bool) {
	match := func(name string, p int32) { owns = owns || name == topic && p == partition }

	_, _ = ReadSubscription(subscription, nil, match)
	for _, assignment := range assignments {
		_ = readAssignment(assignment, match)
	}
	return owns
}

// readNamed reads partitions by the names of their topics. It skips names that no topic can have.
func readNamed(r *kbin.Reader, each func(name string, partition int32)) {
	for n := r.ArrayLen(); n > 0 && r.Ok(); n-- {
		name := r.UnsafeString()
		for m := r.ArrayLen(); m > 0 && r.Ok(); m-- {
			partition := r.Int32()
			if r.Ok() && each != nil && len(name) <= MaxName {
				each(name, partition)
			}
		}
	}
}

// classicSubscription reads the metadata of a classic member for its first protocol: the topics to
// which it subscribes, sorted; the partitions of existing topics that it has; and its rack.
func classicSubscription(t *Topics, protocols []Protocol) (topics []string, owned []Partition, rack *string, err error) {
	if len(protocols) == 0 {
		return nil, nil, nil, fmt.Errorf("%w: it has none", ErrInconsistentProtocol)
	}

	names := map[string]bool{}
	addTopic := func(name string) {
		if len(names) <= MaxTopics && !names[name] {
			names[strings.Clone(name)] = true
		}
	}
	var has partitionSet
	addOwned := func(name string, p int32) { has.add(t, name, p) }

	rack, err = ReadSubscription(protocols[0].Metadata, addTopic, addOwned)
	switch {
	case err != nil:
		return nil, nil, nil, fmt.Errorf("%w: its subscription can't be read: %w", ErrInconsistentProtocol, err)
	case len(names) > MaxTopics || len(has.list) > maxOwned:
		return nil, nil, nil, fmt.Errorf("%w: it subscribes to more than %d topics, or has more than %d partitions",
			ErrInconsistentProtocol, MaxTopics, maxOwned)
	}
	return append([]string{}, sortedKeys(names)...), has.list, rack, nil
}

// classicAssignment returns the partitions of existing topics that a classic group's leader has assigned to a member.
// encoded is empty if the member has no assignment.
func classicAssignment(t *Topics, encoded []byte) ([]Partition, error) {
	if len(encoded) == 0 {
		return nil, nil
	}

	var assigned partitionSet
	err := readAssignment(encoded, func(name string, p int32) { assigned.add(t, name, p) })
	if err != nil {
		return nil, fmt.Errorf("%w: its assignment can't be read: %w", ErrInconsistentProtocol, err)
	}
	return assigned.list, nil
}

// partitionSet collects partitions of existing topics without duplicates, and not many more than
// maxOwned. It does not check that the partitions exist, because a member may know newer metadata
// than this node.
type partitionSet struct {
	has  map[Partition]bool
	list []Partition
}

func (s *partitionSet) add(t *Topics, name string, index int32) {
	if topic := t.byName[name]; topic != nil {
		s.addPartition(Partition{topic.ID, index})
	}
}

func (s *partitionSet) addPartition(p Partition) {
	if !s.has[p] && len(s.has) <= maxOwned {
		if s.has == nil {
			s.has = map[Partition]bool{}
		}
		s.has[p] = true
		s.list = append(s.list, p)
	}
}
