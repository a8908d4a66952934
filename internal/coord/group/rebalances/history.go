// Package rebalances remembers why groups have rebalanced, and finds those that keep doing so. It stores nothing, so a
// group's history stays on the node that was its coordinator. Durations come from the coordinator's monotonic clock.
package rebalances

import (
	"cmp"
	"container/list"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

const (
	// maxEntries bounds the history of a group.
	maxEntries = 10
	// maxBytes bounds all histories. Those of the groups that have been quiet for longest are dropped first.
	maxBytes = 4 << 20
	// groupBytes and entryBytes estimate the memory without texts.
	groupBytes = 768
	entryBytes = 192
	// maxText bounds each text that a client has chosen, in bytes.
	maxText = 200
	// maxUnstable bounds the result of Unstable.
	maxUnstable = 5
	// groupLines and nodeLines bound the log lines in a minute.
	groupLines = 5
	nodeLines  = 60
)

// Event is an entry for a group's history.
type Event struct {
	adminapi.Rebalance
	// Ongoing says that the rebalance had begun before.
	Ongoing bool
	// Joined is when a departing member had joined. Emptied says that it was the last member.
	Joined  time.Duration
	Emptied bool
}

// History has the last rebalances of a node's groups. It is safe for concurrent use.
type History struct {
	log *slog.Logger

	mu     sync.Mutex
	groups map[string]*list.Element
	order  list.List // of *group, the latest event first
	bytes  int
	counts map[adminapi.RebalanceReason]int64
	lines  lineLimit
}

// group is the history of one group.
type group struct {
	id        string
	entries   []adminapi.Rebalance // oldest first
	stability stability
	lines     lineLimit
	unlogged  int // events since the group's last log line
}

// New returns an empty History.
func New(log *slog.Logger) *History {
	return &History{log: log, groups: map[string]*list.Element{}, counts: map[adminapi.RebalanceReason]int64{}}
}

// Add records an event, and logs it unless there have been too many.
func (h *History) Add(id string, e Event, now time.Duration) {
	e.Member = printable(e.Member)
	e.Client = printable(e.Client)
	e.Detail = printable(e.Detail)

	logs, suppressed := h.add(id, e, now)
	if logs {
		h.log.Info("a group rebalances", "group", printable(id), "epoch", e.Epoch, "reason", string(e.Reason),
			"member", e.Member, "client_id", e.Client, "host", e.Host, "detail", e.Detail, "suppressed", suppressed)
	}
}

// add records an event. It reports whether the event should be logged, and if so, how many of the group's events were
// not logged since its last line.
func (h *History) add(id string, e Event, now time.Duration) (logs bool, suppressed int) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if !e.Ongoing {
		h.counts[e.Reason]++
	}

	g := h.take(id)
	if len(g.entries) == maxEntries {
		g.entries = slices.Delete(g.entries, 0, 1)
	}
	g.entries = append(g.entries, e.Rebalance)
	g.stability.observe(e, now)

	h.groups[id] = h.order.PushFront(g)
	h.bytes += g.memory()
	for h.bytes > maxBytes {
		h.take(h.order.Back().Value.(*group).id)
	}

	logs = g.lines.allow(groupLines, now) && h.lines.allow(nodeLines, now)
	if !logs {
		g.unlogged++
		return false, 0
	}
	suppressed = g.unlogged
	g.unlogged = 0
	return true, suppressed
}

// take removes a group's history and returns it, or returns an empty one.
func (h *History) take(id string) *group {
	element := h.groups[id]
	if element == nil {
		return &group{id: id}
	}

	g := h.order.Remove(element).(*group)
	delete(h.groups, id)
	h.bytes -= g.memory()
	return g
}

func (g *group) memory() int {
	n := groupBytes + len(g.id)
	for _, e := range g.entries {
		n += entryBytes + len(e.Member) + len(e.Client) + len(e.Host) + len(e.Detail)
	}
	return n
}

// Forget drops the history of a deleted group.
func (h *History) Forget(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.take(id)
}

// Of returns a copy of a group's history, newest first.
func (h *History) Of(id string) []adminapi.Rebalance {
	h.mu.Lock()
	defer h.mu.Unlock()

	element := h.groups[id]
	if element == nil {
		return nil
	}
	entries := slices.Clone(element.Value.(*group).entries)
	slices.Reverse(entries)
	return entries
}

// Count returns how many rebalances have begun for a reason.
func (h *History) Count(reason adminapi.RebalanceReason) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts[reason]
}

// Unstable returns the worst of the groups that keep rebalancing, and the total number of such groups.
func (h *History) Unstable(now time.Duration) (worst []adminapi.UnstableGroup, total int) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for element := h.order.Front(); element != nil; element = element.Next() {
		g := element.Value.(*group)
		if s := g.stability.fault(now); s != nil {
			worst = append(worst, adminapi.UnstableGroup{Group: printable(g.id), Times: s.times, Last: s.cause})
		}
	}
	slices.SortStableFunc(worst, func(a, b adminapi.UnstableGroup) int { return cmp.Compare(b.Times, a.Times) })
	return worst[:min(len(worst), maxUnstable)], len(worst)
}

// lineLimit allows a number of log lines in each minute. Package ratelog does not fit here: it allows only one line in
// an interval and logs it as a warning, whereas one rebalance often has several events in a row. Also, a group's limit
// is dropped together with its history, so that maxBytes bounds its memory too.
type lineLimit struct {
	until time.Duration // when the current minute ends
	lines int
}

// allow counts a line, and reports whether it is within the limit of the current minute.
func (l *lineLimit) allow(limit int, now time.Duration) bool {
	if now >= l.until {
		*l = lineLimit{until: now + time.Minute}
	}
	l.lines++
	return l.lines <= limit
}

// printable returns a short copy of a client's text that is safe to show in a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if r == unicode.ReplacementChar || !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, strings.Clone(text[:min(len(text), maxText)]))
}
