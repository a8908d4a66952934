package txn

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"
)

// digest identifies a transactional id in memory: the first 80 bits of its SHA-256. The chance that two of a million
// ids in a partition share one is below one in 10^12. Even then they are not confused, because a request's id is
// compared with the stored one (shard.find).
type digest [10]byte

func digestOf(id string) digest {
	sum := sha256.Sum256([]byte(id))
	return digest(sum[:len(digest{})])
}

func (d *digest) prefix() uint64 { return binary.BigEndian.Uint64(d[:]) }
func (d *digest) suffix() uint16 { return binary.BigEndian.Uint16(d[8:]) }

func compareDigests(a, b digest) int {
	if a.prefix() != b.prefix() {
		return cmp.Compare(a.prefix(), b.prefix())
	}
	return cmp.Compare(a.suffix(), b.suffix())
}

// entry locates the latest record of a transactional id. It has 20 bytes and no pointers.
type entry struct {
	digest     digest
	offsetHigh uint16
	offsetLow  uint32
	updated    uint32 // txnMetadata.updated, as wholeSeconds
}

func (e *entry) offset() int64 { return int64(e.offsetHigh)<<32 | int64(e.offsetLow) }

// wholeSeconds rounds a time in ms since 1970 down to seconds. It preserves the order of times, except for ties.
func wholeSeconds(ms int64) uint32 { return uint32(min(max(ms/1000, 0), math.MaxUint32)) }

// entryBytes is the memory of an entry, with the spare capacity of its bucket.
const entryBytes = 23

// bucketEntries is the average size of a bucket at which all buckets are split.
const bucketEntries = 128

// index has an entry for each transactional id in a partition's log. The zero value is empty.
//
// It is a sorted list that is cut into buckets by the first bits of the digests. A Go map would take up to twice the
// memory, and would not return it when ids expire.
type index struct {
	buckets [][]entry // 1 << bits of them
	bits    int
	len     int
}

// search returns the bucket of a digest, and the position that its entry has or would have there.
func (x *index) search(d digest) (bucket *[]entry, at int, found bool) {
	if x.buckets == nil {
		x.buckets = make([][]entry, 1)
	}

	bucket = &x.buckets[d.prefix()>>(64-x.bits)]
	at, found = slices.BinarySearchFunc(*bucket, d, func(e entry, d digest) int { return compareDigests(e.digest, d) })
	return bucket, at, found
}

// offsetOf returns the offset of an id's latest record.
func (x *index) offsetOf(d digest) (offset int64, found bool) {
	bucket, at, found := x.search(d)
	if !found {
		return -1, false
	}
	return (*bucket)[at].offset(), true
}

// put sets an id's entry, and reports whether the id is new. updated is in ms since 1970.
func (x *index) put(d digest, offset, updated int64) (added bool) {
	e := entry{digest: d, offsetHigh: uint16(offset >> 32), offsetLow: uint32(offset), updated: wholeSeconds(updated)}
	bucket, at, found := x.search(d)
	if found {
		(*bucket)[at] = e
		return false
	}

	if len(*bucket) == cap(*bucket) {
		*bucket = refit(*bucket)
	}
	*bucket = slices.Insert(*bucket, at, e)
	x.len++

	if x.len > len(x.buckets)*bucketEntries {
		x.split()
	}
	return true
}

// remove deletes an id's entry, and reports whether there was one.
func (x *index) remove(d digest) (removed bool) {
	bucket, at, found := x.search(d)
	if !found {
		return false
	}

	*bucket = slices.Delete(*bucket, at, at+1)
	x.len--

	spare := cap(*bucket) - len(*bucket)
	maxSpare := len(*bucket)/6 + 4
	if spare > maxSpare {
		*bucket = refit(*bucket)
	}
	return true
}

// refit copies a bucket into memory with a little spare capacity. append would double the capacity.
func refit(bucket []entry) []entry {
	spare := len(bucket)/32 + 1
	return append(slices.Grow([]entry(nil), len(bucket)+spare), bucket...)
}

// split doubles the number of buckets. It frees each old bucket as it goes, so the index never exists twice.
func (x *index) split() {
	x.bits++
	halves := make([][]entry, 0, 2*len(x.buckets))
	for i, bucket := range x.buckets {
		middle := 0
		for middle < len(bucket) && bucket[middle].digest.prefix()>>(64-x.bits) == uint64(2*i) {
			middle++
		}
		halves = append(halves, refit(bucket[:middle]), refit(bucket[middle:]))
		x.buckets[i] = nil
	}
	x.buckets = halves
}

// unusedSince returns a range of offsets that has the records of all ids that were last updated at or before a time, in
// ms since 1970. The range is empty if first > last.
func (x *index) unusedSince(ms int64) (first, last int64) {
	first = math.MaxInt64
	last = -1
	seconds := wholeSeconds(ms)
	for _, bucket := range x.buckets {
		for i := range bucket {
			if e := &bucket[i]; e.updated <= seconds {
				first = min(first, e.offset())
				last = max(last, e.offset())
			}
		}
	}
	return first, last
}
