package health

import (
	"slices"
	"time"
)

// A stage's latency is the delay that was reached in slowSeconds of the last windowSeconds.
const (
	windowSeconds = 6
	slowSeconds   = 4
)

// window has the longest delay of each of the last seconds, the current one first.
type window [windowSeconds]time.Duration

func (w *window) add(delay time.Duration) { w[0] = max(w[0], delay) }

// advance begins the next second.
func (w *window) advance() {
	copy(w[1:], w[:])
	w[0] = 0
}

func (w *window) latency() time.Duration {
	sorted := *w
	slices.Sort(sorted[:])
	return sorted[windowSeconds-slowSeconds]
}

// recent returns the delay that was reached in the last second or two, or twice in the window. It rises seconds before
// latency does, and falls seconds after it.
func (w *window) recent() time.Duration {
	sorted := *w
	slices.Sort(sorted[:])
	return max(w[0], w[1], sorted[windowSeconds-2])
}

// meter computes a rate from counter readings taken about once a second. It covers at least slowSeconds, so
// that a burst that has ended still explains the latency it caused.
type meter struct{ readings []reading }

type reading struct {
	at    time.Time
	total uint64
}

func (m *meter) add(now time.Time, total uint64) {
	if len(m.readings) > slowSeconds {
		m.readings = slices.Delete(m.readings, 0, 1)
	}
	m.readings = append(m.readings, reading{now, total})
}

func (m *meter) perSecond() uint64 {
	if len(m.readings) < 2 {
		return 0
	}
	first, last := m.readings[0], m.readings[len(m.readings)-1]
	if last.total < first.total || !last.at.After(first.at) {
		return 0
	}
	return uint64(float64(last.total-first.total) / last.at.Sub(first.at).Seconds())
}
