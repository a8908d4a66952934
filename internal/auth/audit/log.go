package audit

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

const (
	// The repetitions of an entry are logged after firstPeriod, and then after each laterPeriod until there are none.
	firstPeriod = time.Minute
	laterPeriod = 10 * time.Minute

	// maxBytes bounds the memory of all series. One takes about seriesBytes besides its fields, and partitionBytes for
	// each partition.
	maxBytes       = 8 << 20
	seriesBytes    = 600
	partitionBytes = 100
)

// Log writes entries. It has no rate limit and drops nothing, so no flood can hide an entry.
//
// It merges the repetitions of routine entries, and of those with an unknown outcome. An entry repeats another if the
// event, the user, the address and all fields are equal, and if it has neither a new partition nor a rewind. When the
// memory for merging is used up, further entries are written one by one. A Log is safe for concurrent use.
type Log struct {
	to    *slog.Logger
	clock clock.Clock

	mu      sync.Mutex // is held while writing, which keeps the lines of a series in order
	series  map[key]*series
	bytes   int
	started int // counts the series that were ever started
}

// series is an entry that has been written, and its repetitions that have not.
type series struct {
	entry  Entry // without offsets
	number int   // orders the series by their start
	bytes  int
	timer  clock.Timer

	written  map[int32]bool   // the partitions that have had a line
	pending  map[int32]Offset // from the first old offset to the last new one
	repeated int
	since    time.Time // of the first pending repetition
}

// NewLog returns a Log that writes to a logger at level info.
func NewLog(to *slog.Logger, c clock.Clock) *Log {
	return &Log{to: to, clock: c, series: map[key]*series{}}
}

// Write logs an entry, or counts it as a repetition.
func (l *Log) Write(e Entry) {
	k := e.key()
	e = e.clipped()
	mayMerge := e.Routine || e.Error != ""

	l.mu.Lock()
	defer l.mu.Unlock()

	s := l.series[k]
	if s != nil && mayMerge && s.isRepeatedBy(&e) {
		s.add(&e, l.clock.Now())
		return
	}

	if s != nil {
		l.writeRepetitions(s)
	}
	l.writeLines(&e)
	if mayMerge {
		l.remember(k, &e)
	}
}

func (s *series) isRepeatedBy(e *Entry) bool {
	return !slices.ContainsFunc(e.Offsets, func(o Offset) bool { return o.rewinds() || !s.written[o.Partition] })
}

// add counts a repetition.
func (s *series) add(e *Entry, now time.Time) {
	if s.repeated == 0 {
		s.since = now
	}
	s.repeated++

	for _, o := range e.Offsets {
		if first, ok := s.pending[o.Partition]; ok {
			first.New = o.New
			o = first
		}
		s.pending[o.Partition] = o
	}
}

// remember starts or extends the series of an entry that has been written, as far as there is memory for that.
func (l *Log) remember(k key, e *Entry) {
	s := l.series[k]
	if s == nil {
		bytes := seriesBytes + len(e.By) + len(fmt.Sprint(e.Fields...))
		if l.bytes+bytes > maxBytes {
			return
		}

		l.started++
		l.bytes += bytes
		s = &series{entry: *e, number: l.started, bytes: bytes, written: map[int32]bool{}, pending: map[int32]Offset{}}
		s.entry.Offsets = nil
		s.timer = l.clock.AfterFunc(firstPeriod, func() { l.endPeriod(k, s) })
		l.series[k] = s
	}

	for _, o := range e.Offsets {
		if !s.written[o.Partition] && l.bytes+partitionBytes <= maxBytes {
			s.written[o.Partition] = true
			s.bytes += partitionBytes
			l.bytes += partitionBytes
		}
	}
}

// endPeriod writes the repetitions of a series, or ends it if there were none.
func (l *Log) endPeriod(k key, s *series) {
	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case l.series[k] != s: // Flush has ended it.
	case s.repeated > 0:
		l.writeRepetitions(s)
		s.timer.Reset(laterPeriod)
	default:
		l.bytes -= s.bytes
		delete(l.series, k)
	}
}

// writeRepetitions writes the pending repetitions of a series as one entry.
func (l *Log) writeRepetitions(s *series) {
	if s.repeated == 0 {
		return
	}

	merged := s.entry
	merged.Offsets = slices.Collect(maps.Values(s.pending))
	l.writeLines(&merged, "repeated", s.repeated, "since", s.since)

	s.repeated = 0
	clear(s.pending)
}

func (l *Log) writeLines(e *Entry, more ...any) {
	rest := slices.SortedFunc(slices.Values(e.Offsets), func(a, b Offset) int { return cmp.Compare(a.Partition, b.Partition) })
	for {
		n := min(len(rest), offsetsPerLine)
		message, args := e.line(rest[:n])
		l.to.Info(message, append(args, more...)...)

		rest = rest[n:]
		if len(rest) == 0 {
			return
		}
	}
}

// Flush writes all pending repetitions, and stops the timers. The Log may be used afterwards.
func (l *Log) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, s := range slices.SortedFunc(maps.Values(l.series), func(a, b *series) int { return a.number - b.number }) {
		s.timer.Stop()
		l.writeRepetitions(s)
	}
	clear(l.series)
	l.bytes = 0
}
