package group

import (
	"encoding/binary"
	"fmt"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Kinds of records in __consumer_offsets, which are the first two bytes of a key. Package consumer
// has those of consumer groups.
const (
	kindOffsetCommitOld = 0
	kindOffsetCommit    = 1
	kindGroupMetadata   = 2
)

// Versions of the record values that are written. As in Kafka, they are the highest versions without tagged fields,
// unless an offset needs a field that only another version has.
const (
	offsetCommitVersion  = 3
	offsetTopicVersion   = 4 // has the topic's id
	offsetExpiresVersion = 1 // has an expiry time, and no leader epoch
	groupMetadataVersion = 3
)

// offsetLeaderEpochVersion is the first version of an offset's value that has a leader epoch.
const offsetLeaderEpochVersion = 3

func offsetKey(group string, tp record.TopicPartition) []byte {
	k := kmsg.OffsetCommitKey{Version: kindOffsetCommit, Group: group, Topic: tp.Topic, Partition: tp.Partition}
	return k.AppendTo(nil)
}

// offsetRecord returns the record that stores a committed offset. parseOffset decodes its value.
func offsetRecord(group string, tp record.TopicPartition, o *offset) coord.Record {
	v := kmsg.OffsetCommitValue{
		Version:         offsetCommitVersion,
		Offset:          o.offset,
		LeaderEpoch:     o.leaderEpoch,
		Metadata:        o.metadata,
		CommitTimestamp: o.committed,
	}

	var id []byte
	switch {
	case o.expires >= 0:
		// Version 1 has no field for the topic's id. So the id follows the value, where Kafka reads
		// no further.
		v.Version = offsetExpiresVersion
		v.ExpireTimestamp = o.expires
		if o.topic != (uuid.UUID{}) {
			id = o.topic[:]
		}
	case o.topic != (uuid.UUID{}):
		v.Version = offsetTopicVersion
		v.TopicID = o.topic
		if o.round != 0 {
			v.UnknownTags.Set(tagRound, binary.BigEndian.AppendUint32(nil, uint32(o.round)))
		}
	}

	return coord.Record{Key: offsetKey(group, tp), Value: append(v.AppendTo(nil), id...)}
}

func groupKey(group string) []byte {
	k := kmsg.GroupMetadataKey{Version: kindGroupMetadata, Group: group}
	return k.AppendTo(nil)
}

// kindOf returns the kind of a record, from its key.
func kindOf(key []byte) (int16, error) {
	if len(key) < 2 {
		return 0, fmt.Errorf("a key of %d bytes", len(key))
	}
	return int16(binary.BigEndian.Uint16(key)), nil
}
