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
	if k.kind, group = r.Int16(), r.String(); k.hasMember() {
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
		set(g.members, k.member, &Member{r.CompactNullableString(), r.CompactString(), r.CompactString(), consumer.ReadStrings(r)}, value)
	case kindGroup:
		g.epoch, g.hash = r.Int32(), r.Int64()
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
	if g.bytes += g.cost(k); k.kind != kindCurrent {
		g.settled = 0
	}
	if value == nil {
		return nil
	}
	return errors.Join(err, consumer.ReadTags(r, nil), r.Complete())
}

func set[K comparable, V any](m map[K]V, k K, v V, record []byte) {
	if record == nil {
		delete(m, k)
	} else {
		m[k] = v
	}
}

// cost returns a record's part of Bytes.
func (g *Group) cost(k Key) int {
	const entry, decoded = 200, 6 // bytes of memory per record or partition, and per byte of a value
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

// Each value begins with its version, 0, and ends with its number of tagged fields.

func (m *Member) encode() []byte {
	b := kbin.AppendCompactNullableString([]byte{0, 0}, m.Rack)
	b = kbin.AppendCompactString(kbin.AppendCompactString(b, m.ClientID), m.ClientHost)
	return append(consumer.AppendStrings(b, m.Topics), 0)
}

func encodeGroup(epoch int32, hash int64) []byte {
	return append(kbin.AppendInt64(kbin.AppendInt32([]byte{0, 0}, epoch), hash), 0)
}

func (c current) encode() []byte {
	b := kbin.AppendInt32(kbin.AppendInt32([]byte{0, 0}, c.epoch), c.previous)
	return append(consumer.AppendPartitions(append(b, 0), c.assigned, nil), 0)
}

// The record of the topics has three lists.
const (
	listCreating = iota
	listReady
	listDeleting
)

// countsTag is a tagged field of each topic in these lists, with Partitions, Older and, unless it is 0, Used. Kafka's
// tools skip it.
const countsTag = 0x63_6873

func encodeTopics(topics []Topic) []byte {
	if len(topics) == 0 {
		return nil
	}
	b := []byte{0, 0}
	for list := range listDeleting + 1 {
		var entries []byte
		n := 0
		for _, t := range topics {
			from, to := t.Ready, t.Partitions
			if list == listReady {
				from, to = 0, t.Ready
			}
			if from == to || t.Deleting != (list == listDeleting) {
				continue
			}
			n++
			if entries = kbin.AppendCompactString(append(entries, t.ID[:]...), t.Name); !t.Deleting {
				for entries = kbin.AppendCompactArrayLen(entries, int(to-from)); from < to; from++ {
					entries = kbin.AppendInt32(entries, from)
				}
			}
			counts := kbin.AppendInt32(kbin.AppendInt32(nil, t.Partitions), t.Older)
			if t.Used != 0 {
				counts = kbin.AppendInt32(counts, t.Used)
			}
			entries = append(kbin.AppendUvarint(append(entries, 1), countsTag), byte(len(counts)))
			entries = append(entries, counts...)
		}
		b = append(kbin.AppendCompactArrayLen(b, n), entries...)
	}
	return append(b, 0)
}

func readTopics(r *kbin.Reader) (topics []Topic, err error) {
	for list := range listDeleting + 1 {
		for n := r.CompactArrayLen(); n > 0 && r.Ok() && err == nil; n-- {
			t := Topic{Topic: consumer.Topic{ID: r.Uuid(), Name: r.CompactString()}, Deleting: list == listDeleting}
			if !t.Deleting {
				if partitions := consumer.ReadInts(r); list == listReady {
					t.Ready = int32(len(partitions))
				}
			}
			err = consumer.ReadTags(r, func(tag uint32, v *kbin.Reader) error {
				if tag == countsTag {
					t.Partitions, t.Older = v.Int32(), v.Int32()
					if len(v.Src) > 0 {
						t.Used = v.Int32()
					}
				}
				return v.Complete()
			})
			if i, ok := search(topics, t.ID); ok {
				topics[i] = t
			} else {
				topics = slices.Insert(topics, i, t)
			}
		}
	}
	return topics, err
}
