package coord

import (
	"math"
	"unicode/utf16"
)

// PartitionOf returns which of an internal topic's n partitions an id belongs to. The rule is
// Kafka's: the absolute value of Java's String.hashCode, modulo n. math.MinInt32 has no absolute
// value and counts as 0.
func PartitionOf(id string, n int32) int32 {
	h := javaHash(id)
	switch {
	case h == math.MinInt32:
		return 0
	case h < 0:
		h = -h
	}
	return h % n
}

// EarlierPartitionOf is PartitionOf in clusters that an earlier version of Chronik formed. That
// version cleared the sign bit of negative hashes instead. Such a cluster keeps the rule permanently,
// because the records that it has stay in their partitions.
func EarlierPartitionOf(id string, n int32) int32 { return (javaHash(id) & math.MaxInt32) % n }

// javaHash is Java's String.hashCode, which is computed from UTF-16 code units.
func javaHash(s string) (h int32) {
	for _, u := range utf16.Encode([]rune(s)) {
		h = 31*h + int32(u)
	}
	return h
}
