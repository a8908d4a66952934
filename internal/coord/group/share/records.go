package share

import (
	"bytes"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// Kinds of records, which are the first two bytes of a key (Kafka's CoordinatorRecordType).
const (
	kindMember      = 10
	kindGroup       = 11
	kindTargetEpoch = 12
	kindTarget      = 13
	kindCurrent     = 14
	kindTopics      = 15
)

// IsKind reports whether records of a kind belong to share groups.
func IsKind(kind int16) bool { return kind >= kindMember && kind <= kindTopics }

// Key names a record within its group.
type Key struct {
	kind   int16
	member string
}

func (k Key) hasMember() bool {
	return k.kind == kindMember || k.kind == kindTarget || k.kind == kindCurrent
}

func (k Key) encode(group string) []byte {
	b := kbin.AppendString(kbin.AppendInt16(nil, k.kind), group)
	if k.hasMember() {
		b = kbin.AppendString(b, k.member)
	}
	return b
}

// ParseKey decodes a key whose kind has passed IsKind.
func ParseKey(b []byte) (group string, k Key, err error) {
	r := kbin.Reader{Src: b}
	k.kind = r.Int16()
	group = r.String()
	if k.hasMember() {
		k.member = r.String()
	}
	return group, k, r.Complete()
}

// put adds a record to a change and replays it, unless it changes nothing. nil is a tombstone.
func (g *Group) put(ch *consumer.Change, kind int16, member string, value []byte) {
	k := Key{kind, member}
	if old := g.values[k]; !bytes.Equal(old, value) {
		_ = g.Replay(k, value) // Both values come from this package, or have been replayed before.
		ch.Write(k.encode(g.id), value, func() { _ = g.Replay(k, old) })
	}
}

// Tombstones returns the records that delete the group.
func (g *Group) Tombstones() (records []consumer.Record) {
	for k := range g.values {
		records = append(records, consumer.Record{Key: k.encode(g.id)})
	}
	slices.SortFunc(records, func(a, b consumer.Record) int { return bytes.Compare(b.Key, a.Key) })
	return records
}

// Replay applies a record of the log. Records may come in any order. A nil value is a tombstone.
func (g *Group) Replay(k Key, value []byte) error {
	r, err := consumer.ReadVersion(value) // A tombstone reads as zeros.
	if err != nil {
		return err
	}

	g.bytes -= g.cost(k)
	switch k.kind {
	case kindMember:
		m := &Member{
			Rack:       r.CompactNullableString(),
			ClientID:   r.CompactString(),
			ClientHost: r.CompactString(),
			Topics:     consumer.ReadStrings(r),
		}
		set(g.members, k.member, m, value)
	case kindGroup:
		g.epoch = r.Int32()
		g.hash = r.Int64()
	case kindTargetEpoch:
		g.targetEpoch = r.Int32()
	case kindTarget:
		var a consumer.Assignment
		a, _, err = consumer.ReadPartitions(r)
		set(g.target, k.member, a, value)
	case kindCurrent:
		c := current{epoch: r.Int32(), previous: r.Int32()}
		r.Int8() // the member's state, which is always stable
		c.assigned, _, err = consumer.ReadPartitions(r)
		set(g.current, k.member, c, value)
	case kindTopics:
		g.topics, err = readTopics(r)
	}
	set(g.values, k, bytes.Clone(value), value)
	g.bytes += g.cost(k)

	if k.kind != kindCurrent { // Any other record may change the result of Settle.
		g.settled = 0
	}

	if value == nil {
		return nil
	}
	return errors.Join(err, consumer.ReadTags(r, nil), r.Complete())
}

// set stores v under k, or deletes k if the record from which v was decoded is a tombstone.
func set[K comparable, V any](m map[K]V, k K, v V, record []byte) {
	if record == nil {
		delete(m, k)
	} else {
		m[k] = v
	}
}

// cost returns a record's part of Bytes.
func (g *Group) cost(k Key) int {
	const (
		entry   = 200 // bytes of memory for each record or partition
		decoded = 6   // bytes of memory for each byte of a value
	)
	if g.values[k] == nil {
		return 0
	}

	n := entry + len(g.id) + len(k.member) + decoded*len(g.values[k])
	if k.kind == kindTopics {
		for _, t := range g.topics {
			n += int(t.Partitions) * (entry + len(g.id))
		}
	}
	return n
}

// Each value begins with its version, and ends with its number of tagged fields.
const (
	valueVersion = 0
	noTags       = 0
)

// stateStable is the only state of a member.
const stateStable = 0

func (m *Member) encode() []byte {
	b := kbin.AppendInt16(nil, valueVersion)
	b = kbin.AppendCompactNullableString(b, m.Rack)
	b = kbin.AppendCompactString(b, m.ClientID)
	b = kbin.AppendCompactString(b, m.ClientHost)
	b = consumer.AppendStrings(b, m.Topics)
	return append(b, noTags)
}

func encodeGroup(epoch int32, hash int64) []byte {
	b := kbin.AppendInt16(nil, valueVersion)
	b = kbin.AppendInt32(b, epoch)
	b = kbin.AppendInt64(b, hash)
	return append(b, noTags)
}

func (c current) encode() []byte {
	b := kbin.AppendInt16(nil, valueVersion)
	b = kbin.AppendInt32(b, c.epoch)
	b = kbin.AppendInt32(b, c.previous)
	b = append(b, stateStable)
	b = consumer.AppendPartitions(b, c.assigned, nil)
	return append(b, noTags)
}

// The record of the tracked topics has these three lists. A topic of which only some partitions are ready is in both of
// the first two.
const (
	listCreating = iota
	listReady
	listDeleting
)

// countsTag is a tagged field of each topic in these lists, with Partitions, Older and, unless it is 0, Used. Kafka's
// tools skip it.
const countsTag = 0x63_6873

// encodeTopics returns the value of the record of the tracked topics, which is a tombstone if there are none.
func encodeTopics(topics []Topic) []byte {
	if len(topics) == 0 {
		return nil
	}

	b := kbin.AppendInt16(nil, valueVersion)
	for list := range listDeleting + 1 {
		var entries []byte
		count := 0
		for _, t := range topics {
			from, to := t.partitionsIn(list)
			if from == to || t.Deleting != (list == listDeleting) {
				continue
			}
			entries = appendTopic(entries, t, from, to)
			count++
		}

		b = kbin.AppendCompactArrayLen(b, count)
		b = append(b, entries...)
	}
	return append(b, noTags)
}

// partitionsIn returns the range [from, to) of the topic's partitions that a list would describe.
func (t Topic) partitionsIn(list int) (from, to int32) {
	if list == listReady {
		return 0, t.Ready
	}
	return t.Ready, t.Partitions
}

// appendTopic appends a list's entry for the partitions [from, to) of a topic. The entry of a topic that is being
// deleted does not name its partitions.
func appendTopic(b []byte, t Topic, from, to int32) []byte {
	b = append(b, t.ID[:]...)
	b = kbin.AppendCompactString(b, t.Name)
	if !t.Deleting {
		b = kbin.AppendCompactArrayLen(b, int(to-from))
		for partition := from; partition < to; partition++ {
			b = kbin.AppendInt32(b, partition)
		}
	}

	counts := kbin.AppendInt32(nil, t.Partitions)
	counts = kbin.AppendInt32(counts, t.Older)
	if t.Used != 0 {
		counts = kbin.AppendInt32(counts, t.Used)
	}

	b = append(b, 1) // the number of tagged fields
	b = kbin.AppendUvarint(b, countsTag)
	b = append(b, byte(len(counts)))
	return append(b, counts...)
}

// readTopics decodes the value that encodeTopics returns. If a topic is in two lists, the later entry counts.
func readTopics(r *kbin.Reader) (topics []Topic, err error) {
	for list := range listDeleting + 1 {
		for n := r.CompactArrayLen(); n > 0 && r.Ok() && err == nil; n-- {
			var t Topic
			t, err = readTopic(r, list)

			if i, ok := search(topics, t.ID); ok {
				topics[i] = t
			} else {
				topics = slices.Insert(topics, i, t)
			}
		}
	}
	return topics, err
}

// readTopic decodes an entry of a list.
func readTopic(r *kbin.Reader, list int) (Topic, error) {
	t := Topic{Topic: consumer.Topic{ID: r.Uuid(), Name: r.CompactString()}, Deleting: list == listDeleting}
	if !t.Deleting {
		partitions := consumer.ReadInts(r)
		if list == listReady {
			t.Ready = int32(len(partitions))
		}
	}

	err := consumer.ReadTags(r, func(tag uint32, v *kbin.Reader) error {
		if tag == countsTag {
			t.Partitions = v.Int32()
			t.Older = v.Int32()
			if len(v.Src) > 0 {
				t.Used = v.Int32()
			}
		}
		return v.Complete()
	})
	return t, err
}
