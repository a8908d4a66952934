package consumer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
)

// Kinds of records, which are the first two bytes of a key (Kafka's CoordinatorRecordType).
const (
	kindGroup       = 3
	kindTopics      = 4 // written by Kafka before 4.1; later versions have the hash in the group's record instead (KIP-1101)
	kindMember      = 5
	kindTargetEpoch = 6
	kindTarget      = 7
	kindCurrent     = 8
	kindRegex       = 16
)

// Key is the key of a record.
type Key struct {
	Kind  int16
	Group string
	// Name is a member id or a regular expression, for kinds that have one.
	Name string
}

// IsKind reports whether records of a kind belong to consumer groups.
func IsKind(kind int16) bool { return (kind >= kindGroup && kind <= kindCurrent) || kind == kindRegex }

// EndsGroup reports whether a tombstone with this key is the last record of a group that was
// deleted.
func (k Key) EndsGroup() bool { return k.Kind == kindGroup }

// hasName reports whether the keys of a kind end with a member id or a regular expression.
func hasName(kind int16) bool {
	return kind == kindMember || kind == kindTarget || kind == kindCurrent || kind == kindRegex
}

// key encodes a key. It ignores name for the kinds that have none.
func key(kind int16, group, name string) []byte {
	b := binary.BigEndian.AppendUint16(nil, uint16(kind))
	b = kbin.AppendString(b, group)
	if hasName(kind) {
		b = kbin.AppendString(b, name)
	}
	return b
}

// ParseKey decodes a key.
func ParseKey(b []byte) (Key, error) {
	r := kbin.Reader{Src: b}
	k := Key{Kind: r.Int16(), Group: r.String()}
	if !IsKind(k.Kind) {
		return k, fmt.Errorf("a key of kind %d", k.Kind)
	}
	if hasName(k.Kind) {
		k.Name = r.String()
	}
	return k, r.Complete()
}

var errVersion = errors.New("a version of the record that is not known here")

// ReadVersion begins to read a value. Its version must be 0, because later versions are not
// compatible (KIP-915).
func ReadVersion(b []byte) (*kbin.Reader, error) {
	r := &kbin.Reader{Src: b}
	if v := r.Int16(); v != 0 && r.Ok() {
		return nil, errVersion
	}
	return r, nil
}

// noTags appends the end of a structure that has no tagged fields.
func noTags(b []byte) []byte { return append(b, 0) }

// tag appends the end of a structure that has one tagged field.
func tag(b []byte, number uint32, value []byte) []byte {
	b = append(b, 1) // the number of tagged fields
	b = kbin.AppendUvarint(b, number)
	b = kbin.AppendUvarint(b, uint32(len(value)))
	return append(b, value...)
}

// newValue begins the value of a record with its version, 0.
func newValue() []byte { return []byte{0, 0} }

// ReadTags calls f with each tagged field.
func ReadTags(r *kbin.Reader, f func(number uint32, v *kbin.Reader) error) error {
	for n := r.Uvarint(); n > 0 && r.Ok(); n-- {
		number := r.Uvarint()
		v := kbin.Reader{Src: r.Span(int(r.Uvarint()))}
		if !r.Ok() {
			break
		}
		if f != nil {
			if err := f(number, &v); err != nil {
				return err
			}
		}
	}
	return nil
}

// complete returns an error if the value was too short, or if bytes are left over.
func complete(r *kbin.Reader) error {
	if err := r.Complete(); err != nil {
		return err
	}
	if len(r.Src) > 0 {
		return fmt.Errorf("%d bytes after the end of the record", len(r.Src))
	}
	return nil
}

// count reads the length of an array whose elements take at least size bytes each. It returns 0 for
// null.
func count(r *kbin.Reader, size int) int {
	n := int(r.CompactArrayLen())
	if n > len(r.Src)/size {
		r.Span(len(r.Src) + 1) // The input is too short for n elements. Reading past its end fails the reader.
		return 0
	}
	return max(n, 0)
}

// EncodeEpoch encodes a record of kindGroup or kindTargetEpoch. Both have an epoch, and a number in
// tag 0 unless that is 0: the hash of the topics, or the time of the target. Earlier versions of
// Kafka do not write the tag.
func EncodeEpoch(epoch int32, tagged int64) []byte {
	b := kbin.AppendInt32(newValue(), epoch)
	if tagged == 0 {
		return noTags(b)
	}
	return tag(b, 0, kbin.AppendInt64(nil, tagged))
}

// decodeEpoch decodes the output of EncodeEpoch.
func decodeEpoch(b []byte) (epoch int32, tagged int64, err error) {
	r, err := ReadVersion(b)
	if err != nil {
		return 0, 0, err
	}

	epoch = r.Int32()
	err = ReadTags(r, func(number uint32, v *kbin.Reader) error {
		if number != 0 {
			return nil
		}
		tagged = v.Int64()
		return complete(v)
	})
	return epoch, tagged, errors.Join(err, complete(r))
}

// EncodeTarget encodes the record of a member's target.
func EncodeTarget(a Assignment) []byte {
	return noTags(AppendPartitions(newValue(), a, nil))
}

// AppendPartitions encodes partitions by topic, with the epochs in since unless that is nil.
func AppendPartitions(b []byte, a Assignment, since []int32) []byte {
	topics := 0
	a.EachTopic(func(TopicID, []int32) { topics++ })
	b = kbin.AppendCompactArrayLen(b, topics)

	first := 0 // the position in a of the topic's first partition
	a.EachTopic(func(topic TopicID, partitions []int32) {
		b = append(b, topic[:]...)
		b = appendInts(b, partitions)
		if since == nil {
			b = noTags(b)
		} else {
			b = tag(b, 0, appendInts(nil, since[first:first+len(partitions)]))
		}
		first += len(partitions)
	})
	return b
}

// appendInts encodes an array of numbers.
func appendInts(b []byte, list []int32) []byte {
	b = kbin.AppendCompactArrayLen(b, len(list))
	for _, n := range list {
		b = kbin.AppendInt32(b, n)
	}
	return b
}

// ReadInts decodes the output of appendInts.
func ReadInts(r *kbin.Reader) []int32 {
	list := make([]int32, count(r, 4))
	for i := range list {
		list[i] = r.Int32()
	}
	return list
}

// decodeTarget decodes the output of EncodeTarget.
func decodeTarget(b []byte) (Assignment, error) {
	r, err := ReadVersion(b)
	if err != nil {
		return nil, err
	}
	a, _, err := ReadPartitions(r)
	return a, errors.Join(err, ReadTags(r, nil), complete(r))
}

// ReadPartitions decodes the output of AppendPartitions. since is nil unless every partition has an
// epoch.
func ReadPartitions(r *kbin.Reader) (a Assignment, since []int32, err error) {
	type owned struct {
		Partition
		since int32
	}
	const minTopicBytes = 18 // its id, and one byte each for an empty list of partitions and for no tags

	var all []owned
	known := true
	for n := count(r, minTopicBytes); n > 0 && r.Ok(); n-- {
		topic := r.Uuid()
		partitions := ReadInts(r)
		var epochs []int32
		err := ReadTags(r, func(number uint32, v *kbin.Reader) error {
			if number != 0 {
				return nil
			}
			epochs = ReadInts(v)
			return complete(v)
		})
		if err != nil {
			return nil, nil, err
		}

		if len(epochs) != len(partitions) {
			known = false
			epochs = make([]int32, len(partitions))
		}
		for i, p := range partitions {
			all = append(all, owned{Partition{topic, p}, epochs[i]})
		}
	}

	slices.SortStableFunc(all, func(x, y owned) int { return comparePartitions(x.Partition, y.Partition) })
	all = slices.CompactFunc(all, func(x, y owned) bool { return x.Partition == y.Partition })
	for _, o := range all {
		a = append(a, o.Partition)
		since = append(since, o.since)
	}
	if !known {
		since = nil
	}
	return a, since, nil
}

func (c *Current) encode() []byte {
	b := kbin.AppendInt32(newValue(), c.Epoch)
	b = kbin.AppendInt32(b, c.Previous)
	b = append(b, byte(c.State))
	b = AppendPartitions(b, c.Assigned, c.Since)
	b = AppendPartitions(b, c.Revoking, c.RevokingSince)
	return noTags(b)
}

func decodeCurrent(b []byte) (*Current, error) {
	r, err := ReadVersion(b)
	if err != nil {
		return nil, err
	}

	c := &Current{Epoch: r.Int32(), Previous: r.Int32(), State: MemberState(r.Int8())}
	var assignedErr, revokingErr error
	c.Assigned, c.Since, assignedErr = ReadPartitions(r)
	c.Revoking, c.RevokingSince, revokingErr = ReadPartitions(r)
	if err := errors.Join(assignedErr, revokingErr, ReadTags(r, nil), complete(r)); err != nil {
		return nil, err
	}
	return c, nil
}

func (r *Resolved) encode() []byte {
	b := AppendStrings(newValue(), r.Topics)
	b = kbin.AppendInt64(b, r.Version)
	b = kbin.AppendInt64(b, r.Time)
	return noTags(b)
}

func decodeResolved(b []byte) (*Resolved, error) {
	r, err := ReadVersion(b)
	if err != nil {
		return nil, err
	}

	x := &Resolved{Topics: ReadStrings(r), Version: r.Int64(), Time: r.Int64()}
	if err := errors.Join(ReadTags(r, nil), complete(r)); err != nil {
		return nil, err
	}
	return x, nil
}

// AppendStrings encodes an array of strings.
func AppendStrings(b []byte, list []string) []byte {
	b = kbin.AppendCompactArrayLen(b, len(list))
	for _, s := range list {
		b = kbin.AppendCompactString(b, s)
	}
	return b
}

// ReadStrings decodes a set of strings, and sorts it.
func ReadStrings(r *kbin.Reader) []string {
	list := make([]string, count(r, 1))
	for i := range list {
		list[i] = r.CompactString()
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
