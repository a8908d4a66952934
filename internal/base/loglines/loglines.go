// Package loglines aggregates identical log lines from many partitions.
//
// A partition logs a line of about 100 bytes when it gets a leader. When one of three nodes with
// 10,000 partitions dies, each of the others would write about 1,700 such lines at once, and the
// warning that names the dead node would be lost among them. With this package each writes one line
// for every ten seconds of elections.
package loglines

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// A burst of identical messages ends after burstQuiet without another one. A burst that does not
	// end is written after burstLongest.
	burstQuiet, burstLongest = time.Second, 10 * time.Second
	// burstSingle is how many lines of a burst are written one by one. More become a single line.
	burstSingle = 3
	// burstTopics is how many topics such a line names.
	burstTopics = 3
)

// summed names the numeric attributes whose totals an aggregated line reports.
var summed = [...]string{"groups", "ids"}

// partitionLines is a slog.Handler that aggregates the lines that partitions log at INFO. When a
// node starts, dies or stops, the same happens to thousands of them, and no operator reads a line
// for each. A few lines are written as they are, a second late; more become one line with the same
// message and the number of partitions. All other lines pass at once. At DEBUG nothing is
// aggregated.
type partitionLines struct {
	slog.Handler
	bursts    *bursts
	topic     string // "" unless the logger is about a topic
	partition int64  // -1 unless it is about one of its partitions
	grouped   bool   // WithGroup was called, so further attributes are nested
}

// bursts has the messages that are not written yet.
type bursts struct {
	plain  slog.Handler // without the attributes of any partition
	mu     sync.Mutex
	open   map[subject]*burst
	closed bool
}

// subject is what the lines of a burst have in common: the message, and the attribute "reason" if it is one word.
// A longer reason, such as an error, may differ for every partition.
type subject struct{ message, reason string }

func subjectOf(r slog.Record) subject {
	s := subject{message: r.Message}
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "reason" && !strings.Contains(a.Value.String(), " ") {
			s.reason = a.Value.String()
		}
		return true
	})
	return s
}

type burst struct {
	first, last time.Time // by the clock of this process, for the timer
	began       slog.Record
	few         []func() // writes the lines one by one
	lines       int
	partitions  map[string]bool
	topics      []string
	sums        [len(summed)]int64
	timer       *time.Timer
}

// Sum returns a logger that aggregates partitions' lines, and a function that writes the buffered
// lines and stops aggregating.
func Sum(to *slog.Logger) (log *slog.Logger, flush func()) {
	b := &bursts{plain: to.Handler(), open: map[subject]*burst{}}
	return slog.New(&partitionLines{Handler: to.Handler(), bursts: b, partition: -1}), b.flush
}

// WithAttrs implements slog.Handler.
func (h *partitionLines) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *h
	next.Handler = h.Handler.WithAttrs(attrs)
	if !h.grouped {
		for _, a := range attrs {
			next.note(a)
		}
	}
	return &next
}

// WithGroup implements slog.Handler.
func (h *partitionLines) WithGroup(name string) slog.Handler {
	next := *h
	next.Handler, next.grouped = h.Handler.WithGroup(name), true
	return &next
}

// note remembers which partition an attribute names.
func (h *partitionLines) note(a slog.Attr) {
	switch v := a.Value.Resolve(); {
	case a.Key == "topic" && v.Kind() == slog.KindString:
		h.topic = v.String()
	case a.Key == "partition" && v.Kind() == slog.KindInt64:
		h.partition = v.Int64()
	}
}

// Handle implements slog.Handler.
func (h *partitionLines) Handle(ctx context.Context, r slog.Record) error {
	if r.Level != slog.LevelInfo || h.Handler.Enabled(ctx, slog.LevelDebug) {
		return h.Handler.Handle(ctx, r)
	}
	about := *h
	if !h.grouped {
		r.Attrs(func(a slog.Attr) bool { about.note(a); return true })
	}
	if about.topic == "" || about.partition < 0 || !h.bursts.hold(&about, r) {
		return h.Handler.Handle(ctx, r)
	}
	return nil
}

// hold buffers a line in its burst. It returns false once flush has been called.
func (b *bursts) hold(h *partitionLines, r slog.Record) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	now := time.Now()
	about := subjectOf(r)
	of := b.open[about]
	if of == nil {
		of = &burst{first: now, began: r, partitions: map[string]bool{}}
		of.timer = time.AfterFunc(burstQuiet, func() { b.due(about, of) })
		b.open[about] = of
	}
	of.last = now
	of.lines++
	of.partitions[fmt.Sprint(h.topic, "-", h.partition)] = true
	if !slices.Contains(of.topics, h.topic) && len(of.topics) <= burstTopics {
		of.topics = append(of.topics, h.topic)
	}
	r.Attrs(func(a slog.Attr) bool {
		if i := slices.Index(summed[:], a.Key); i >= 0 && a.Value.Kind() == slog.KindInt64 {
			of.sums[i] += a.Value.Int64()
		}
		return true
	})
	if of.lines <= burstSingle {
		r, to := r.Clone(), h.Handler
		of.few = append(of.few, func() { _ = to.Handle(context.Background(), r) })
	}
	return true
}

// due writes a burst once it is over.
func (b *bursts) due(about subject, of *burst) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open[about] != of {
		return
	}
	now := time.Now()
	if quiet := now.Sub(of.last); quiet < burstQuiet && now.Sub(of.first) < burstLongest {
		of.timer.Reset(burstQuiet - quiet)
		return
	}
	delete(b.open, about)
	b.write(of)
}

func (b *bursts) write(of *burst) {
	if of.lines <= burstSingle {
		for _, line := range of.few {
			line()
		}
		return
	}
	topics := strings.Join(of.topics[:min(len(of.topics), burstTopics)], ", ")
	if len(of.topics) > burstTopics {
		topics += " and others"
	}
	r := slog.NewRecord(of.began.Time, of.began.Level, of.began.Message, of.began.PC)
	r.AddAttrs(slog.Int("partitions", len(of.partitions)), slog.String("topics", topics))
	if reason := subjectOf(of.began).reason; reason != "" {
		r.AddAttrs(slog.String("reason", reason))
	}
	if of.lines != len(of.partitions) {
		r.AddAttrs(slog.Int("times", of.lines))
	}
	for i, sum := range of.sums {
		if sum > 0 {
			r.AddAttrs(slog.Int64(summed[i], sum))
		}
	}
	_ = b.plain.Handle(context.Background(), r)
}

// flush writes all buffered bursts in the order in which they began, and turns buffering off.
func (b *bursts) flush() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	var all []*burst
	for _, of := range b.open {
		of.timer.Stop()
		all = append(all, of)
	}
	clear(b.open)
	slices.SortFunc(all, func(x, y *burst) int { return x.first.Compare(y.first) })
	for _, of := range all {
		b.write(of)
	}
}
