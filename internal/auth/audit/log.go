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
	// Unmerged is the number of entries of a series that are logged at once. A person repeats a command a few times, and
	// only an application goes on.
	Unmerged = 10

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
// It merges the repetitions of routine entries. An entry repeats another if the event, the user, the address and all
// fields are equal, and if it has neither a new partition nor a rewind. A failure must also have the same offsets. Merging
// begins after Unmerged entries, and a merged one does not wait for the disk. When the memory for merging is used up,
// further entries are written one by one. A Log is safe for concurrent use.
type Log struct {
	out      output
	clock    clock.Clock
	unmerged int // is Unmerged, except in tests

	mu      sync.Mutex // is held while lines are queued, which keeps those of a series in order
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

	written int  // counts the entries that were logged at once
	active  bool // says that it has had a further entry in this period

	lastLine int64            // the number of its latest line in the output
	latest   map[int32]int64  // the last new offset of each partition that has had a line
	pending  map[int32]Offset // from the first old offset to the last new one
	repeated int
	since    time.Time // of the first pending repetition
}

// NewLog returns a Log that writes to a logger at level info. sync makes the logger's lines durable, and may be nil.
func NewLog(to *slog.Logger, sync func(), c clock.Clock) *Log {
	return &Log{out: output{to: to, sync: sync}, clock: c, unmerged: Unmerged, series: map[key]*series{}}
}

// Write logs an entry, or counts it as a repetition.
func (l *Log) Write(e Entry) {
	if line, repeated := l.add(e); !repeated {
		l.out.write(line)
	}
}

// Announce logs entries, and returns when they or the entries that they repeat are durable.
func (l *Log) Announce(entries ...Entry) {
	var last int64
	for _, e := range entries {
		line, _ := l.add(e)
		last = max(last, line)
	}
	l.out.makeDurable(last)
}

// add queues an entry or counts it as a repetition. It returns the number of the last line that stands for the entry.
func (l *Log) add(e Entry) (line int64, repeated bool) {
	k := e.key()
	e = e.clipped()

	l.mu.Lock()
	defer l.mu.Unlock()

	s := l.series[k]
	if s != nil {
		s.active = true
	}
	if s != nil && e.Routine && s.written >= l.unmerged && s.isRepeatedBy(&e) {
		s.add(&e, l.clock.Now())
		return s.lastLine, true
	}

	if s != nil {
		l.queueRepetitions(s)
	}
	line = l.queueLines(&e)
	if e.Routine {
		l.remember(k, &e, line)
	}
	return line, false
}

// isRepeatedBy reports whether e only advances partitions that have had a line. If e does not know which offset it has
// replaced, the last one of the series stands in for that.
func (s *series) isRepeatedBy(e *Entry) bool {
	return !slices.ContainsFunc(e.Offsets, func(o Offset) bool {
		latest, logged := s.latest[o.Partition]
		return !logged || o.rewinds() || !o.HasOld && o.New < latest
	})
}

// add counts a repetition.
func (s *series) add(e *Entry, now time.Time) {
	if s.repeated == 0 {
		s.since = now
	}
	s.repeated++

	for _, o := range e.Offsets {
		s.latest[o.Partition] = o.New
		if first, ok := s.pending[o.Partition]; ok {
			first.New = o.New
			o = first
		}
		s.pending[o.Partition] = o
	}
}

// remember starts or extends the series of an entry that has been written, as far as there is memory for that.
func (l *Log) remember(k key, e *Entry, line int64) {
	s := l.series[k]
	if s == nil {
		bytes := seriesBytes + len(e.By) + len(fmt.Sprint(e.Fields...))
		if l.bytes+bytes > maxBytes {
			return
		}

		l.started++
		l.bytes += bytes
		s = &series{entry: *e, number: l.started, bytes: bytes, latest: map[int32]int64{}, pending: map[int32]Offset{}}
		s.entry.Offsets = nil
		s.timer = l.clock.AfterFunc(firstPeriod, func() { l.endPeriod(k, s) })
		l.series[k] = s
	}

	s.written++
	s.lastLine = line
	for _, o := range e.Offsets {
		if _, known := s.latest[o.Partition]; !known {
			if l.bytes+partitionBytes > maxBytes {
				continue
			}
			s.bytes += partitionBytes
			l.bytes += partitionBytes
		}
		s.latest[o.Partition] = o.New
	}
}

// endPeriod writes the repetitions of a series, or ends it if it has had no further entry.
func (l *Log) endPeriod(k key, s *series) {
	defer l.out.writeAll()
	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case l.series[k] != s: // Flush has ended it.
	case s.active:
		s.active = false
		l.queueRepetitions(s)
		s.timer.Reset(laterPeriod)
	default:
		l.bytes -= s.bytes
		delete(l.series, k)
	}
}

// queueRepetitions queues the pending repetitions of a series as one entry. Those of an announcement get none, because
// the entries of their outcomes count them.
func (l *Log) queueRepetitions(s *series) {
	if s.repeated > 0 && s.entry.Event != Requested {
		merged := s.entry
		merged.Offsets = slices.Collect(maps.Values(s.pending))
		l.queueLines(&merged, "repeated", s.repeated, "since", s.since)
	}

	s.repeated = 0
	clear(s.pending)
}

// queueLines queues the lines of an entry, and returns the number of the last one.
func (l *Log) queueLines(e *Entry, more ...any) int64 {
	rest := slices.SortedFunc(slices.Values(e.Offsets), func(a, b Offset) int { return cmp.Compare(a.Partition, b.Partition) })
	for {
		n := min(len(rest), offsetsPerLine)
		line := l.out.queue(string(e.Event), append(e.line(rest[:n]), more...))

		rest = rest[n:]
		if len(rest) == 0 {
			return line
		}
	}
}

// Flush writes all pending repetitions, and stops the timers. The Log may be used afterwards.
func (l *Log) Flush() {
	defer l.out.writeAll()
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, s := range slices.SortedFunc(maps.Values(l.series), func(a, b *series) int { return a.number - b.number }) {
		s.timer.Stop()
		l.queueRepetitions(s)
	}
	clear(l.series)
	l.bytes = 0
}
