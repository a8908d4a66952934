package streams

import (
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// This file has the values of Kafka's records. Each begins with its version, 0. Each structure ends
// with its number of tagged fields.

// tagWarmsUp is a tagged field of a member that Kafka does not have, and skips.
const tagWarmsUp = 10_000

// newValue begins the value of a record with its version, 0.
func newValue() []byte { return []byte{0, 0} }

// noTags ends a structure that has no tagged fields.
func noTags(b []byte) []byte { return append(b, 0) }

// appendList encodes an array, each of whose elements is encoded by item.
func appendList[T any](b []byte, list []T, item func([]byte, T) []byte) []byte {
	b = kbin.AppendCompactArrayLen(b, len(list))
	for _, x := range list {
		b = item(b, x)
	}
	return b
}

func readList[T any](r *kbin.Reader, item func() T) (list []T) {
	for n := r.CompactArrayLen(); n > 0 && r.Ok(); n-- {
		list = append(list, item())
	}
	return list
}

// readStructs is readList for structures. It skips their tagged fields.
func readStructs[T any](r *kbin.Reader, fields func() T) []T {
	return readList(r, func() T {
		item := fields()
		skipTags(r)
		return item
	})
}

// skipTags reads the end of a structure, and ignores its tagged fields.
func skipTags(r *kbin.Reader) { readTag(r, 0) }

// appendTag ends a structure with one tagged field.
func appendTag(b []byte, number uint32, value []byte) []byte {
	b = append(b, 1) // the number of tagged fields
	b = kbin.AppendUvarint(b, number)
	b = kbin.AppendUvarint(b, uint32(len(value)))
	return append(b, value...)
}

// readTag reads the end of a structure, and returns a reader of one of its tagged fields. A missing field reads as zeros.
func readTag(r *kbin.Reader, number uint32) *kbin.Reader {
	field := &kbin.Reader{}
	_ = consumer.ReadTags(r, func(n uint32, v *kbin.Reader) error { // r keeps the error.
		if n == number {
			field = v
		}
		return nil
	})
	return field
}

// appendPair encodes a client tag or a topic config.
func appendPair(b []byte, key, value string) []byte {
	b = kbin.AppendCompactString(b, key)
	b = kbin.AppendCompactString(b, value)
	return noTags(b)
}

func readPairs(r *kbin.Reader) []kmsg.TopicInfoConfig {
	return readStructs(r, func() kmsg.TopicInfoConfig {
		return kmsg.TopicInfoConfig{Key: r.CompactString(), Value: r.CompactString()}
	})
}

func encodeGroup(epoch int32, hash int64) []byte {
	b := kbin.AppendInt32(newValue(), epoch)
	b = kbin.AppendInt64(b, hash)
	return noTags(b)
}

func (m member) encode() []byte {
	b := kbin.AppendCompactNullableString(newValue(), m.instance)
	b = kbin.AppendCompactNullableString(b, m.rack)
	b = kbin.AppendCompactString(b, m.clientID)
	b = kbin.AppendCompactString(b, m.clientHost)
	b = kbin.AppendInt32(b, m.rebalanceTimeout)
	b = kbin.AppendInt32(b, m.topologyEpoch)
	b = kbin.AppendCompactString(b, m.process)

	// A nullable structure begins with -1 if it is null, and otherwise with 1.
	if m.endpoint == nil {
		b = kbin.AppendInt8(b, -1)
	} else {
		b = kbin.AppendInt8(b, 1)
		b = kbin.AppendCompactString(b, m.endpoint.Host)
		b = kbin.AppendUint16(b, m.endpoint.Port)
		b = noTags(b)
	}

	b = appendList(b, sortedKeys(m.tags), func(b []byte, key string) []byte { return appendPair(b, key, m.tags[key]) })
	return appendTag(b, tagWarmsUp, kbin.AppendBool(nil, m.warmsUp))
}

func readMember(r *kbin.Reader) member {
	m := member{tags: map[string]string{}}
	m.instance = r.CompactNullableString()
	m.rack = r.CompactNullableString()
	m.clientID = r.CompactString()
	m.clientHost = r.CompactString()
	m.rebalanceTimeout = r.Int32()
	m.topologyEpoch = r.Int32()
	m.process = r.CompactString()

	if r.Int8() > 0 {
		m.endpoint = &kmsg.Endpoint{Host: r.CompactString(), Port: r.Uint16()}
		skipTags(r)
	}

	for _, pair := range readPairs(r) {
		m.tags[pair.Key] = pair.Value
	}
	m.warmsUp = readTag(r, tagWarmsUp).Bool()
	return m
}

// appendTasks appends a list for each role. Active tasks have their epochs in tag 0, unless since is nil.
func appendTasks(b []byte, all tasks, since map[task]int32) []byte {
	for _, r := range roles {
		b = appendList(b, all.list(r), func(b []byte, ids kmsg.TaskIDs) []byte {
			b = kbin.AppendCompactString(b, ids.SubtopologyID)
			b = appendList(b, ids.Partitions, kbin.AppendInt32)
			if r != active || since == nil {
				return noTags(b)
			}

			epochs := appendList(nil, ids.Partitions, func(b []byte, p int32) []byte {
				return kbin.AppendInt32(b, since[task{ids.SubtopologyID, p}])
			})
			return appendTag(b, 0, epochs)
		})
	}
	return b
}

// readTasks decodes the output of appendTasks. It adds the tasks' epochs to since, unless that is nil.
func readTasks(r *kbin.Reader, since map[task]int32) tasks {
	all := tasks{}
	for _, listRole := range roles {
		for n := r.CompactArrayLen(); n > 0 && r.Ok(); n-- {
			sub := r.CompactString()
			partitions := consumer.ReadInts(r)
			epochs := consumer.ReadInts(readTag(r, 0))

			for i, p := range partitions {
				t := task{sub, p}
				all[t] = listRole
				if since != nil && i < len(epochs) {
					since[t] = epochs[i]
				}
			}
		}
	}
	return all
}

func encodeTarget(target tasks) []byte { return noTags(appendTasks(newValue(), target, nil)) }

func (c current) encode() []byte {
	b := kbin.AppendInt32(newValue(), c.epoch)
	b = kbin.AppendInt32(b, c.previous)
	b = kbin.AppendInt8(b, c.state)
	b = appendTasks(b, c.assigned, c.since)
	b = appendTasks(b, c.revoking, c.since)
	return noTags(b)
}

func readCurrent(r *kbin.Reader) current {
	c := current{since: map[task]int32{}}
	c.epoch = r.Int32()
	c.previous = r.Int32()
	c.state = r.Int8()
	c.assigned = readTasks(r, c.since)
	c.revoking = readTasks(r, c.since)
	c.warming = c.assigned.some(func(_ task, r role) bool { return r == warmup })
	return c
}

func encodeTopology(t *Topology) []byte {
	b := kbin.AppendInt32(newValue(), t.Epoch)
	b = appendList(b, t.Subtopologies, appendSubtopology)
	return noTags(b)
}

func appendSubtopology(b []byte, s Subtopology) []byte {
	b = kbin.AppendCompactString(b, s.SubtopologyID)
	b = consumer.AppendStrings(b, s.SourceTopics)
	b = consumer.AppendStrings(b, s.SourceTopicRegex)
	b = appendList(b, s.StateChangelogTopics, appendTopic)
	b = consumer.AppendStrings(b, s.RepartitionSinkTopics)
	b = appendList(b, s.RepartitionSourceTopics, appendTopic)
	b = appendList(b, s.CopartitionGroups, appendCopartition)
	return noTags(b)
}

func appendTopic(b []byte, t kmsg.TopicInfo) []byte {
	b = kbin.AppendCompactString(b, t.Topic)
	b = kbin.AppendInt32(b, t.NumPartitions)
	b = kbin.AppendInt16(b, t.ReplicationFactor)
	b = appendList(b, t.Configs, func(b []byte, c kmsg.TopicInfoConfig) []byte { return appendPair(b, c.Key, c.Value) })
	return noTags(b)
}

func appendCopartition(b []byte, c copartition) []byte {
	b = appendList(b, c.SourceTopics, kbin.AppendInt16)
	b = appendList(b, c.SourceTopicRegex, kbin.AppendInt16)
	b = appendList(b, c.RepartitionSourceTopics, kbin.AppendInt16)
	return noTags(b)
}

func readTopology(r *kbin.Reader) (t Topology) {
	t.Epoch = r.Int32()
	t.Subtopologies = readStructs(r, func() Subtopology { return readSubtopology(r) })
	return t
}

func readSubtopology(r *kbin.Reader) (s Subtopology) {
	topic := func() kmsg.TopicInfo { return readTopic(r) }

	s.SubtopologyID = r.CompactString()
	s.SourceTopics = readList(r, r.CompactString)
	s.SourceTopicRegex = readList(r, r.CompactString)
	s.StateChangelogTopics = readStructs(r, topic)
	s.RepartitionSinkTopics = readList(r, r.CompactString)
	s.RepartitionSourceTopics = readStructs(r, topic)
	s.CopartitionGroups = readStructs(r, func() copartition { return readCopartition(r) })
	return s
}

func readTopic(r *kbin.Reader) (t kmsg.TopicInfo) {
	t.Topic = r.CompactString()
	t.NumPartitions = r.Int32()
	t.ReplicationFactor = r.Int16()
	t.Configs = readPairs(r)
	return t
}

func readCopartition(r *kbin.Reader) (c copartition) {
	c.SourceTopics = readList(r, r.Int16)
	c.SourceTopicRegex = readList(r, r.Int16)
	c.RepartitionSourceTopics = readList(r, r.Int16)
	return c
}
