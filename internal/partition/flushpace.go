package partition

import "time"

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

// flushBacklog describes the partitions of a node that wait for a round.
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

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// A partition that never fills a piece is flushed too, but these flushes only trickle, however many such partitions
// there are. That frees their memory, shortens a restart, and ends their dependence on old files of the write-ahead log.
const (
	trickleAge      = 60 // intervals for which records stay buffered at least: five minutes by default
	tricklesInRound = 5  // one a second by default
)

// trickleAt returns when records that have been buffered since oldest are flushed, if the last such flush was at last.
func trickleAt(interval time.Duration, oldest, last time.Time) time.Time {
	return latest(oldest.Add(trickleAge*interval), last.Add(interval/tricklesInRound))
}

// phaseOf returns a replica's own position within a piece.
//
// Producers fill a topic's partitions evenly. With a common threshold all of them would write at the same moment, and
// commits would wait behind the whole burst. Multiples of the golden ratio spread consecutive replica ids evenly.
func phaseOf(replica uint64, piece int64) int64 {
	goldenStep := uint64(piece) * 618034 / 1000000
	return int64(replica * goldenStep % uint64(piece))
}

// firstPiece returns how many bytes a replica buffers after a flush, until it asks for the next one. That is up to an
// eighth more than a piece, so that the replicas drift apart.
func firstPiece(replica uint64, piece int64) int64 { return piece + phaseOf(replica, piece)/8 }

// writebackDue reports whether a replica writes its records back, after its appended bytes have grown from before to after.
func writebackDue(replica uint64, piece, before, after int64) bool {
	phase := phaseOf(replica, piece)
	return (before+phase)/piece != (after+phase)/piece
}
