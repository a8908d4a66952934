package numbered

import "fmt"

// Reading holds the records that one reader has read of a topic. Only one goroutine may use it.
type Reading struct {
	name      string
	committed bool // it reads committed records only
	numbers   map[Stream]int
	missing   map[Stream][]int // numbers below the last one that were not read, in order
	next      map[int32]int64  // the offset after the last record, by partition
	mark      map[int32]int64  // the highest committed offset, by partition
	since     map[int32][]step // the records that were read at or above mark, by partition
	broken    []string
}

// step is a record that was read. before is the number of the record that was read before it from
// the same stream, -1 if none.
type step struct {
	stream Stream
	before int
	offset int64
}

// NewReading returns an empty Reading. Violations puts the name into its messages. committed says
// that the reader has isolation.level=read_committed.
func NewReading(name string, committed bool) *Reading {
	return &Reading{name: name, committed: committed, numbers: map[Stream]int{}, missing: map[Stream][]int{}, next: map[int32]int64{},
		mark: map[int32]int64{}, since: map[int32][]step{}}
}

// maxBroken is the maximum number of violations reported for a reader.
const maxBroken = 10

func (r *Reading) fail(format string, args ...any) {
	if len(r.broken) < maxBroken {
		r.broken = append(r.broken, r.name+": "+fmt.Sprintf(format, args...))
	}
}

func (r *Reading) last(s Stream) int {
	if n, ok := r.numbers[s]; ok {
		return n
	}
	return -1
}

// Take notes a record that was read.
func (r *Reading) Take(s Stream, number int, offset int64) {
	if next := r.next[s.Partition]; offset < next {
		r.fail("partition %d: offset %d after %d", s.Partition, offset, next-1)
	}
	r.next[s.Partition] = offset + 1
	last := r.last(s)
	if number <= last {
		r.fail("%s, partition %d: record %d at offset %d after record %d", s.Writer, s.Partition, number, offset, last)
		return
	}
	for n := last + 1; n < number; n++ {
		r.missing[s] = append(r.missing[s], n)
	}
	r.numbers[s] = number
	r.since[s.Partition] = append(r.since[s.Partition], step{s, last, offset})
}

// Next returns the offset after the last record that was read of a partition.
func (r *Reading) Next(partition int32) int64 { return r.next[partition] }

// Commit notes that an offset of a partition was committed for the reader. The reader must not get
// records below it again.
func (r *Reading) Commit(partition int32, offset int64) {
	r.mark[partition] = max(r.mark[partition], offset)
	steps := r.since[partition]
	for len(steps) > 0 && steps[0].offset < offset {
		steps = steps[1:]
	}
	r.since[partition] = steps
}

// Resume records that a group member was told to resume at an offset. The member will read the records from that offset
// again, so Resume forgets them.
func (r *Reading) Resume(partition int32, at int64) {
	if mark := r.mark[partition]; at < mark {
		r.fail("partition %d: it has committed offset %d, and is to go on at %d", partition, mark, at)
		return
	}
	steps := r.since[partition]
	for len(steps) > 0 && steps[len(steps)-1].offset >= at {
		undone := steps[len(steps)-1]
		steps = steps[:len(steps)-1]
		r.numbers[undone.stream] = undone.before
		missing := r.missing[undone.stream]
		for len(missing) > 0 && missing[len(missing)-1] > undone.before {
			missing = missing[:len(missing)-1]
		}
		r.missing[undone.stream] = missing
	}
	r.since[partition] = steps
	r.next[partition] = min(r.next[partition], at)
}
