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

// readStructs is readList for structures without known tags.
func readStructs[T any](r *kbin.Reader, fields func() T) []T {
	return readList(r, func() T {
		defer tagged(r, 0)
		return fields()
	})
}

// appendTag ends a structure with one tagged field.
func appendTag(b []byte, number uint32, value []byte) []byte {
	return append(kbin.AppendUvarint(kbin.AppendUvarint(append(b, 1), number), uint32(len(value))), value...)
}

// tagged reads the end of a structure, and returns one of its fields. A missing one reads as zeros.
func tagged(r *kbin.Reader, number uint32) *kbin.Reader {
	field := &kbin.Reader{}
	_ = consumer.ReadTags(r, func(n uint32, v *kbin.Reader) error { // r keeps the error.
		if n == number {
			field = v
		}
		return nil
	})
	return field
}

func appendPair(b []byte, key, value string) []byte {
	return append(kbin.AppendCompactString(kbin.AppendCompactString(b, key), value), 0)
}

func readPairs(r *kbin.Reader) []kmsg.TopicInfoConfig {
	return readStructs(r, func() kmsg.TopicInfoConfig {
		return kmsg.TopicInfoConfig{Key: r.CompactString(), Value: r.CompactString()}
	})
}

func encodeGroup(epoch int32, hash int64) []byte {
	return append(kbin.AppendInt64(kbin.AppendInt32([]byte{0, 0}, epoch), hash), 0)
}

func (m member) encode() []byte {
	b := kbin.AppendCompactNullableString(kbin.AppendCompactNullableString([]byte{0, 0}, m.instance), m.rack)
	b = kbin.AppendCompactString(kbin.AppendCompactString(b, m.clientID), m.clientHost)
	b = kbin.AppendCompactString(kbin.AppendInt32(kbin.AppendInt32(b, m.rebalanceTimeout), m.topologyEpoch), m.process)
	if e := m.endpoint; e == nil {
		b = kbin.AppendInt8(b, -1)
	} else {
		b = append(kbin.AppendUint16(kbin.AppendCompactString(append(b, 1), e.Host), e.Port), 0)
	}
	b = appendList(b, sortedKeys(m.tags), func(b []byte, key string) []byte { return appendPair(b, key, m.tags[key]) })
	return appendTag(b, tagWarmsUp, kbin.AppendBool(nil, m.warmsUp))
}

func readMember(r *kbin.Reader) member {
	m := member{instance: r.CompactNullableString(), rack: r.CompactNullableString(), clientID: r.CompactString(), clientHost: r.CompactString(),
		rebalanceTimeout: r.Int32(), topologyEpoch: r.Int32(), process: r.CompactString(), tags: map[string]string{}}
	if r.Int8() > 0 {
		m.endpoint = &kmsg.Endpoint{Host: r.CompactString(), Port: r.Uint16()}
		tagged(r, 0)
	}
	for _, pair := range readPairs(r) {
		m.tags[pair.Key] = pair.Value
	}
	m.warmsUp = tagged(r, tagWarmsUp).Bool()
	return m
}

// appendTasks appends a list for each role. Active tasks get their epochs, unless since is nil.
func appendTasks(b []byte, all tasks, since map[task]int32) []byte {
	for _, r := range roles {
		b = appendList(b, all.list(r), func(b []byte, ids kmsg.TaskIDs) []byte {
			b = appendList(kbin.AppendCompactString(b, ids.SubtopologyID), ids.Partitions, kbin.AppendInt32)
			if r != active || since == nil {
				return append(b, 0)
			}
			return appendTag(b, 0, appendList(nil, ids.Partitions, func(b []byte, p int32) []byte {
				return kbin.AppendInt32(b, since[task{ids.SubtopologyID, p}])
			}))
		})
	}
	return b
}

func readTasks(r *kbin.Reader, since map[task]int32) tasks {
	all := tasks{}
	for _, as := range roles {
		for n := r.CompactArrayLen(); n > 0 && r.Ok(); n-- {
			sub, partitions, epochs := r.CompactString(), consumer.ReadInts(r), consumer.ReadInts(tagged(r, 0))
			for i, p := range partitions {
				if all[task{sub, p}] = as; since != nil && i < len(epochs) {
					since[task{sub, p}] = epochs[i]
				}
			}
		}
	}
	return all
}

func encodeTarget(target tasks) []byte { return append(appendTasks([]byte{0, 0}, target, nil), 0) }

func (c current) encode() []byte {
	b := kbin.AppendInt8(kbin.AppendInt32(kbin.AppendInt32([]byte{0, 0}, c.epoch), c.previous), c.state)
	return append(appendTasks(appendTasks(b, c.assigned, c.since), c.revoking, c.since), 0)
}

func readCurrent(r *kbin.Reader) current {
	c := current{epoch: r.Int32(), previous: r.Int32(), state: r.Int8(), since: map[task]int32{}}
	c.assigned, c.revoking = readTasks(r, c.since), readTasks(r, c.since)
	c.warming = c.assigned.some(func(_ task, r role) bool { return r == warmup })
	return c
}

func encodeTopology(t *Topology) []byte {
	topic := func(b []byte, t kmsg.TopicInfo) []byte {
		b = kbin.AppendInt16(kbin.AppendInt32(kbin.AppendCompactString(b, t.Topic), t.NumPartitions), t.ReplicationFactor)
		return append(appendList(b, t.Configs, func(b []byte, c kmsg.TopicInfoConfig) []byte { return appendPair(b, c.Key, c.Value) }), 0)
	}
	group := func(b []byte, c copartition) []byte {
		for _, list := range [][]int16{c.SourceTopics, c.SourceTopicRegex, c.RepartitionSourceTopics} {
			b = appendList(b, list, kbin.AppendInt16)
		}
		return append(b, 0)
	}
	return append(appendList(kbin.AppendInt32([]byte{0, 0}, t.Epoch), t.Subtopologies, func(b []byte, s Subtopology) []byte {
		b = consumer.AppendStrings(consumer.AppendStrings(kbin.AppendCompactString(b, s.SubtopologyID), s.SourceTopics), s.SourceTopicRegex)
		b = consumer.AppendStrings(appendList(b, s.StateChangelogTopics, topic), s.RepartitionSinkTopics)
		return append(appendList(appendList(b, s.RepartitionSourceTopics, topic), s.CopartitionGroups, group), 0)
	}), 0)
}

func readTopology(r *kbin.Reader) Topology {
	topic := func() kmsg.TopicInfo {
		return kmsg.TopicInfo{Topic: r.CompactString(), NumPartitions: r.Int32(), ReplicationFactor: r.Int16(), Configs: readPairs(r)}
	}
	group := func() copartition {
		return copartition{SourceTopics: readList(r, r.Int16), SourceTopicRegex: readList(r, r.Int16), RepartitionSourceTopics: readList(r, r.Int16)}
	}
	return Topology{Epoch: r.Int32(), Subtopologies: readStructs(r, func() Subtopology {
		return Subtopology{
			SubtopologyID: r.CompactString(), SourceTopics: readList(r, r.CompactString), SourceTopicRegex: readList(r, r.CompactString),
			StateChangelogTopics: readStructs(r, topic), RepartitionSinkTopics: readList(r, r.CompactString),
			RepartitionSourceTopics: readStructs(r, topic), CopartitionGroups: readStructs(r, group),
		}
	})}
}
