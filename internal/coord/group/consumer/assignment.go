package consumer

import (
	"bytes"
	"cmp"
	"slices"
)

// TopicID is the id of a topic.
type TopicID = [16]byte

// Partition identifies a partition of a topic.
type Partition struct {
	Topic TopicID
	Index int32
}

func comparePartitions(a, b Partition) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Index, b.Index))
}

// Assignment is a set of partitions, sorted and without duplicates. It is immutable.
type Assignment []Partition

// NewAssignment returns the set of the given partitions, which may be in any order. It reuses the
// memory of the slice.
func NewAssignment(partitions []Partition) Assignment {
	slices.SortFunc(partitions, comparePartitions)
	return slices.Compact(partitions)
}

// Has reports whether p is in the set.
func (a Assignment) Has(p Partition) bool {
	_, ok := slices.BinarySearchFunc(a, p, comparePartitions)
	return ok
}

// filter returns the partitions of a that are also in b if in is true, and otherwise those that are not in b.
func (a Assignment) filter(b Assignment, in bool) (out Assignment) {
	for _, p := range a {
		for len(b) > 0 && comparePartitions(b[0], p) < 0 {
			b = b[1:]
		}
		inB := len(b) > 0 && b[0] == p
		if inB == in {
			out = append(out, p)
		}
	}
	return out
}

// intersect returns the partitions that are in both sets.
func (a Assignment) intersect(b Assignment) Assignment { return a.filter(b, true) }

// minus returns the partitions of a that are not in b.
func (a Assignment) minus(b Assignment) Assignment { return a.filter(b, false) }

// Equal reports whether both sets are equal.
func (a Assignment) Equal(b Assignment) bool { return slices.Equal(a, b) }

// EachTopic calls f for every topic, with the indexes of its partitions.
func (a Assignment) EachTopic(f func(topic TopicID, partitions []int32)) {
	for len(a) > 0 {
		n := 1
		for n < len(a) && a[n].Topic == a[0].Topic {
			n++
		}

		parts := make([]int32, n)
		for i := range parts {
			parts[i] = a[i].Index
		}
		f(a[0].Topic, parts)
		a = a[n:]
	}
}
