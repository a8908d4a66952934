package placement

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

const (
	gibibyte = 1 << 30
	day      = 24 * time.Hour
	week     = 7 * day
	// tick is the time between two plans of a timeline.
	tick = 30 * time.Minute
)

// epoch is midnight.
var epoch = time.UnixMilli(0).Add(20_000 * day)

// size returns the bytes of a partition at a time since epoch.
type size func(at time.Duration) int64

func steady(bytes int64) size { return func(time.Duration) int64 { return bytes } }

// nightly is high for six hours of each day, from the given hour on.
func nightly(low, high int64, hour int) size {
	return func(at time.Duration) int64 {
		if (at+day-time.Duration(hour)*time.Hour)%day < 6*time.Hour {
			return high
		}
		return low
	}
}

// sawtooth grows by extra in each period and then drops, as with retention or compaction.
func sawtooth(r *rand.Rand, low, extra int64, period time.Duration) size {
	phase := time.Duration(r.Int64N(int64(period)))
	return func(at time.Duration) int64 {
		return low + int64(float64(extra)*float64((at+phase)%period)/float64(period))
	}
}

// timeline plans for a cluster as the controller does, while its partitions change in size. Moves end at once.
type timeline struct {
	*State
	t       *testing.T
	history History
	sizes   map[string][]size // by topic and partition
	at      time.Duration     // since epoch
	delay   time.Duration
	copied  int64
}

func newTimeline(t *testing.T, s *State) *timeline {
	return &timeline{State: s, t: t, history: History{}, sizes: map[string][]size{}, delay: day}
}

func (l *timeline) add(topic string, sizes ...size) {
	placer := NewPlacer(l.Nodes)
	replicas, leaders := l.counts()
	for _, n := range l.Nodes {
		placer.Count(n.ID, replicas[n.ID], leaders[n.ID])
	}

	l.sizes[topic] = sizes
	l.create(placer, topic, len(sizes), func(i int) int64 { return sizes[i](l.at) })
}

func (l *timeline) remove(topic string) {
	for i := range l.Partitions {
		if l.Partitions[i].Topic == topic {
			l.reassign(&l.Partitions[i], nil)
		}
	}
	l.Partitions = slices.DeleteFunc(l.Partitions, func(p Partition) bool { return p.Topic == topic })
}

// begin balances the cluster, and starts its history.
func (l *timeline) begin() {
	settle(l.t, l.State)
	l.history.Adopt(*l.State)
	l.history.Note(l.Nodes, epoch.Add(l.at))
}

func (l *timeline) run(span time.Duration) {
	for range span / tick {
		l.at += tick
		for i := range l.Partitions {
			p := &l.Partitions[i]
			bytes := l.sizes[p.Topic][p.Index](l.at)
			for _, id := range p.Nodes {
				l.node(id).DiskFree -= bytes - p.Bytes
			}
			p.Bytes = bytes
		}
		l.plan()
	}
}

func (l *timeline) plan() {
	now := epoch.Add(l.at)
	if len(l.history) < len(l.Nodes) {
		l.history.Adopt(*l.State)
	}
	l.history.Note(l.Nodes, now)
	l.history.Measure(*l.State, now, l.delay)
	l.history.Postpone(l.State, now, l.delay)

	_, copied := settleBy(l.t, l.State, 16)
	l.copied += copied
	l.history.Finish(*l.State, Make(*l.State, 16))
}

// roll restarts one node after the other, and changes each while it is down.
func (l *timeline) roll(change func(*Node)) {
	for i := range l.Nodes {
		l.Nodes[i].Up = false
		l.plan()
		change(&l.Nodes[i])
		l.Nodes[i].Up = true
		l.at += 5 * time.Minute
		l.plan()
	}
}

// month runs for 30 days with a rolling restart in each week, and calls each for every hour.
func (l *timeline) month(each func(hour int)) {
	for hour := range 30 * 24 {
		each(hour)
		if hour%(7*24) == 100 {
			l.roll(func(*Node) {})
		}
		l.run(time.Hour)
	}
}

func (s *State) stored() (bytes float64) {
	for _, n := range s.Nodes {
		bytes += n.used()
	}
	return bytes
}

// worstDeviation returns the largest fraction by which a node differs from its share of the bytes.
func (s *State) worstDeviation() (worst float64) {
	for _, n := range newPlanner(*s, 0).nodes {
		worst = max(worst, math.Abs(n.deviation(storedBytes)))
	}
	return worst
}

func TestAPartitionThatSwingsEachNightCopiesNothing(t *testing.T) {
	long.OneThread(t)
	for _, c := range []struct {
		name         string
		start, delay time.Duration
		copies       bool
	}{
		{name: "balanced by day", start: 12 * time.Hour, delay: day},
		{name: "balanced by night", start: time.Hour, delay: day},
		{name: "without the delay", start: 12 * time.Hour, copies: true},
	} {
		l := newTimeline(t, zoned(6))
		l.at = c.start
		l.delay = c.delay
		l.add("events", slices.Repeat([]size{steady(185 * gibibyte / 60)}, 60)...)
		l.add("staging", nightly(2*gibibyte, 40*gibibyte, 0))
		l.begin()

		l.month(func(int) {})

		t.Logf("%s: %d GiB were copied, and %.0f are stored", c.name, l.copied/gibibyte, l.stored()/gibibyte)
		if (l.copied > 0) != c.copies {
			t.Errorf("%s: %d GiB were copied", c.name, l.copied/gibibyte)
		}
	}
}

// drawWorkload adds topics whose sizes follow retention, compaction and nightly jobs.
func (l *timeline) drawWorkload(r *rand.Rand) {
	kinds := []func(typical int64) size{
		func(typical int64) size { return sawtooth(r, 4*typical, gibibyte, 6*time.Hour) }, // full segments expire
		func(typical int64) size { return sawtooth(r, typical/4, typical/4, week) },       // weekly segments expire
		func(typical int64) size { return sawtooth(r, typical, typical, time.Duration(8+r.IntN(64))*time.Hour) },
		func(typical int64) size { return nightly(typical, 2*typical, r.IntN(4)) },
	}
	for i := range len(l.Nodes) + 2 {
		sizes := make([]size, []int{3, 6, 12, 24}[r.IntN(4)])
		for j := range sizes {
			sizes[j] = kinds[i%len(kinds)](gibibyte/2 + r.Int64N(2*gibibyte))
		}
		l.add(fmt.Sprint("t", i), sizes...)
	}
	l.add("staging", nightly(2*gibibyte, 40*gibibyte, 0))
}

func TestAMonthOfOrdinaryChangesCopiesLittle(t *testing.T) {
	long.Test(t)
	var worst float64
	for seed := range seeds().All() {
		r := rand.New(rand.NewPCG(seed, 7))
		l := newTimeline(t, zoned([]int{4, 6, 7, 9, 12, 6}[seed%6]))
		if seed%2 == 1 {
			l.roll(func(n *Node) { n.Rack = "" })
			clear(l.history)
		}
		l.at = time.Duration(r.IntN(24)) * time.Hour
		l.drawWorkload(r)
		l.begin()
		stored := l.stored()

		l.month(func(hour int) {
			switch hour % 24 {
			case 9:
				l.add("scratch", slices.Repeat([]size{steady(r.Int64N(20 * gibibyte))}, 1+r.IntN(5))...)
			case 14:
				l.remove("scratch")
			}
		})

		fraction := float64(l.copied) / stored
		worst = max(worst, fraction)
		if fraction >= 0.05 {
			t.Errorf("seed %d: %.1f%% of the stored bytes were copied", seed, 100*fraction)
		}
	}
	t.Logf("at worst, %.1f%% of the stored bytes were copied", 100*worst)
}

// busyCluster returns a balanced cluster at noon, whose partitions vary a little in size.
func busyCluster(t *testing.T, s *State) *timeline {
	r := rand.New(rand.NewPCG(1, 8))
	l := newTimeline(t, s)
	l.at = 12 * time.Hour
	sizes := make([]size, 72)
	for i := range sizes {
		sizes[i] = sawtooth(r, 3*gibibyte, gibibyte/2, 5*time.Hour)
	}
	l.add("events", sizes...)
	l.begin()
	return l
}
