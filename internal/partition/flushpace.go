package partition

import (
	"time"

	"github.com/chronik-go/chronik/internal/storage/segment/files"
)

// A flush takes several syncs and a checkpoint, however few records it covers. And each sync makes the file system
// journal the inodes of all files that have grown since the last one. Nothing waits for most flushes, because the records
// are durable in the write-ahead log. So they are deferred, and run together, in one round for each Limits.FlushInterval.
const (
	// leastRound is how many partitions a round flushes at least.
	leastRound = 20
	// mostRounds is for how many rounds a flush is deferred at most: two minutes by default.
	mostRounds = 24

	// Flushes that can't wait for a round are flushPace apart, or less if all would take longer than longestWait.
	flushPace   = 20 * time.Millisecond
	longestWait = time.Minute
)

// flushBacklog describes the dirty partitions of a node.
type flushBacklog struct {
	interval   time.Duration // Limits.FlushInterval
	partitions int
	oldest     time.Time // since when the first of them has been dirty
	pressing   bool      // they hold too many bytes or open files
}

// flushPacer decides when dirty partitions are flushed.
type flushPacer struct {
	lastFlush time.Time
	nextRound time.Time
	left      int // the flushes that the current round may still begin
}

// next returns when the first of the partitions is flushed.
func (p *flushPacer) next(b flushBacklog) time.Time {
	due := b.oldest.Add(b.interval)
	if p.left > 0 {
		return due
	}

	at := p.lastFlush.Add(min(flushPace, longestWait/time.Duration(b.partitions)))
	if !b.pressing {
		at = latest(at, b.oldest.Add(mostRounds*b.interval))
	}
	if p.nextRound.Before(at) {
		at = p.nextRound
	}
	return latest(at, due)
}

// flushed records that the first of the partitions is being flushed.
func (p *flushPacer) flushed(now time.Time, b flushBacklog) {
	if !now.Before(p.nextRound) {
		p.nextRound = now.Add(b.interval)
		p.left = max(b.partitions/mostRounds+1, leastRound)
	}

	p.left--
	p.lastFlush = now
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// writebackBytes is how much a partition appends between two writebacks. A commit may wait behind one.
const writebackBytes = files.WriteBytes

// writebackDue reports whether a replica writes its records back, after its appended bytes have grown from before to after.
//
// Producers fill a topic's partitions evenly. With a common threshold all of them would write back at the same moment,
// and commits would wait behind the whole burst. So each replica has its own phase. Multiples of the golden ratio
// spread consecutive replica ids evenly.
func writebackDue(replica uint64, before, after int64) bool {
	const goldenStep = writebackBytes * 618034 / 1000000

	phase := int64(replica * goldenStep % writebackBytes)
	return (before+phase)/writebackBytes != (after+phase)/writebackBytes
}
