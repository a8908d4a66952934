package placement

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestALastingImbalanceIsCorrectedAfterADay(t *testing.T) {
	l := busyCluster(t, zoned(6))
	l.add("quiet", slices.Repeat([]size{steady(0)}, 48)...)
	l.add("archive", steady(50*gibibyte))

	l.run(12 * time.Hour)
	l.roll(func(*Node) {})
	l.run(11 * time.Hour)
	if l.copied > 0 {
		t.Errorf("%d GiB were copied on the first day", l.copied/gibibyte)
	}

	l.run(time.Hour)
	if worst := l.worstDeviation(); worst > 0.06 {
		t.Errorf("after a day, a node is %.0f%% off its share", 100*worst)
	}

	l.copied = 0
	if l.run(week); l.copied > 0 {
		t.Errorf("%d GiB were copied in the following week", l.copied/gibibyte)
	}
}

// No move can even out a partition that is larger than all others together.
func TestAnImbalanceWithoutARemedyDoesNotFollowTheNights(t *testing.T) {
	l := busyCluster(t, zoned(6))
	l.add("archive", steady(400*gibibyte))
	l.add("staging", nightly(2*gibibyte, 40*gibibyte, 0))
	l.run(3 * day)

	l.copied = 0
	if l.run(2 * week); l.copied > 0 {
		t.Errorf("%d GiB were copied", l.copied/gibibyte)
	}
}

func TestRackLabelsAreFollowedOnceTheyAreStable(t *testing.T) {
	s := zoned(9)
	for i := range s.Nodes {
		s.Nodes[i].Rack = ""
	}
	l := busyCluster(t, s)

	l.roll(func(n *Node) { n.Rack = fmt.Sprint(n.ID % 4 % 3) })
	l.at += rackDelay - time.Second
	if l.plan(); l.copied > 0 {
		t.Errorf("%d GiB were copied while the labels changed", l.copied/gibibyte)
	}

	l.at += time.Second
	l.plan()
	if l.copied == 0 || slices.ContainsFunc(l.Partitions, func(p Partition) bool { return l.crowding(p.Nodes) > 0 }) {
		t.Errorf("replicas share a rack, after %d GiB were copied", l.copied/gibibyte)
	}
}

func TestVolumesThatGrowOneAfterAnotherMoveNothing(t *testing.T) {
	l := busyCluster(t, zoned(6))
	l.add("empty", slices.Repeat([]size{steady(0)}, 24)...)
	before, _ := l.counts()

	for i := range l.Nodes {
		l.Nodes[i].DiskSize += tebibyte
		l.Nodes[i].DiskFree += tebibyte
		l.run(20 * time.Hour)

		if replicas, _ := l.counts(); replicas[1] != before[1] || l.copied > 0 {
			t.Fatalf("after %d volumes, the replicas are %v, and were %v", i+1, replicas, before)
		}
	}
	if l.run(2 * day); l.copied > 0 {
		t.Errorf("%d GiB were copied", l.copied/gibibyte)
	}

	l.Nodes[0].DiskSize *= 2
	l.Nodes[0].DiskFree += 2 * tebibyte
	if l.run(day + tick); l.worstDeviation() > 0.06 {
		t.Errorf("a day after a single volume has grown, a node is %.0f%% off its share", 100*l.worstDeviation())
	}
}

func TestAddedAndReturningNodesDoNotWait(t *testing.T) {
	l := busyCluster(t, zoned(3))
	for _, step := range []struct {
		name   string
		change func()
	}{
		{"three nodes become six", func() { l.growTo(6) }},
		{"a node is drained", func() { l.node(4).Leaving = true }},
		{"its drain is cancelled", func() { l.node(4).Leaving = false }},
	} {
		step.change()
		if l.plan(); l.worstDeviation() > 0.06 {
			t.Errorf("%s: a node is %.0f%% off its share", step.name, 100*l.worstDeviation())
		}
	}
}

// A reassignment with a low throttle can run for days, and has nothing to do with the added node.
func TestASlowReassignmentKeepsNoOtherNodeDue(t *testing.T) {
	for _, slow := range []bool{false, true} {
		l := busyCluster(t, zoned(5))
		l.add("staging", nightly(2*gibibyte, 40*gibibyte, 0))
		l.Partitions = append(l.Partitions, Partition{Topic: "slow", Nodes: []int32{1}, Changing: slow})
		l.sizes["slow"] = []size{steady(gibibyte)}
		l.growTo(6)
		l.run(time.Hour)

		l.copied = 0
		if l.run(week); l.copied > 0 {
			t.Errorf("slow=%v: %d GiB were copied in the week after the growth, and %.0f are stored",
				slow, l.copied/gibibyte, l.stored()/gibibyte)
		}
	}
}

// Node 1 has 30 tiny replicas too many, and a partition that is large at night. Only the former lasts.
func TestAnUnevenCountDoesNotBalanceTheBytesOfANight(t *testing.T) {
	for _, start := range []time.Duration{12 * time.Hour, 2 * time.Hour} {
		l := newTimeline(t, zoned(6))
		l.at = start
		l.add("events", slices.Repeat([]size{steady(3 * gibibyte)}, 60)...)
		l.begin()

		l.Partitions = append(l.Partitions, topicOn("tiny", 30, 1, 1)...)
		l.sizes["tiny"] = slices.Repeat([]size{steady(2 << 20)}, 30)
		l.Partitions = append(l.Partitions, topicOn("staging", 1, 1, 1)...)
		l.sizes["staging"] = []size{nightly(0, 40*gibibyte, 0)}

		if l.run(3 * day); l.copied >= gibibyte {
			t.Errorf("from %v on: %d GiB were copied, where 50 MiB even out the counts", start, l.copied/gibibyte)
		}
	}
}

// The nodes without the scratch topic have less than half of their share for an hour.
func TestAnUpgradeDuringAScratchTopicCopiesNothing(t *testing.T) {
	l := busyCluster(t, zoned(6))
	l.add("scratch", steady(300*gibibyte))

	clear(l.history)
	if l.run(time.Hour); l.copied > 0 {
		t.Errorf("%d GiB were copied", l.copied/gibibyte)
	}
}

// Balancing is paused for a repair, so the offline node's replicas are not rebuilt.
func TestTwoNightsAreNoLastingImbalance(t *testing.T) {
	l := busyCluster(t, zoned(6))
	l.add("staging", nightly(2*gibibyte, 40*gibibyte, 0))
	l.run(17 * time.Hour)

	l.node(6).Up = false
	l.run(20 * time.Hour)
	l.node(6).Up = true
	if l.run(2 * time.Hour); l.copied > 0 {
		t.Errorf("%d GiB were copied, although the load was even from 6:00 to midnight", l.copied/gibibyte)
	}
}

func TestAVolumeThatChangesEveryDayPostponesForAWeekAtMost(t *testing.T) {
	l := busyCluster(t, zoned(6))
	l.add("quiet", slices.Repeat([]size{steady(0)}, 48)...)
	l.add("archive", steady(80*gibibyte))

	for i := range 16 {
		if i == 13 && l.copied > 0 {
			t.Errorf("%d GiB were copied in the first week", l.copied/gibibyte)
		}

		change := int64(1-2*(i%2)) * tebibyte / 8
		l.node(6).DiskSize += change
		l.node(6).DiskFree += change
		l.run(12 * time.Hour)
	}
	if l.copied == 0 {
		t.Error("nothing was copied in eight days")
	}
}

// The other nodes wait, which must not keep an added node from the share that it would get otherwise.
func TestNodesThatAreAddedOneByOneGetTheirShare(t *testing.T) {
	for seed := range uint64(24) {
		grow := func(delay time.Duration) (worst float64) {
			l := newTimeline(t, zoned(3+int(seed%4)))
			l.delay = delay
			if seed%3 == 0 {
				for i := range l.Nodes {
					l.Nodes[i].Rack = ""
				}
			}
			l.fill(rand.New(rand.NewPCG(seed, 9)), 200, gibibyte/2)
			l.begin()

			for i := range 3 {
				l.addNode(len(l.Nodes)%3+3*int(seed%3/2), tebibyte)
				if seed%3 == 0 {
					l.Nodes[len(l.Nodes)-1].Rack = ""
				}
				l.at += time.Duration(1+i) * time.Minute
				l.plan()

				added := newPlanner(*l.State, 0).nodes[len(l.Nodes)-1]
				worst = max(worst, math.Abs(added.deviation(storedBytes)), math.Abs(added.deviation(replicaCount)))
			}
			return worst
		}

		if waiting, eager := grow(day), grow(0); waiting > max(lastingTolerance, eager+tolerance) {
			t.Errorf("seed %d: an added node is %.0f%% off its share, and %.0f%% without waits", seed, 100*waiting, 100*eager)
		}
	}
}

// filling grows evenly from nothing to bytes, and then stays as it is.
func filling(bytes int64, from, span time.Duration) size {
	return func(at time.Duration) int64 {
		return int64(float64(bytes) * min(1, max(0, float64(at-from)/float64(span))))
	}
}

// Data take time to arrive. The archive is written in three hours, and has no peak afterwards.
func TestAnImbalanceThatBuildsUpIsCorrectedAfterADay(t *testing.T) {
	l := busyCluster(t, zoned(6))
	l.add("quiet", slices.Repeat([]size{steady(0)}, 48)...)
	l.add("archive", filling(100*gibibyte, l.at, 3*time.Hour))
	l.run(3 * time.Hour)

	steadySince := l.at
	for l.copied == 0 && l.at < week {
		l.run(tick)
	}
	if waited := l.at - steadySince; waited > 26*time.Hour {
		t.Errorf("the correction began %v after the imbalance had stopped growing", waited)
	}
}

func TestTheForecastDoesNotPromiseASecondForADay(t *testing.T) {
	l := busyCluster(t, zoned(6))
	l.add("quiet", slices.Repeat([]size{steady(0)}, 48)...)
	l.add("archive", filling(100*gibibyte, l.at, 3*time.Hour))

	var imminent time.Duration
	for l.copied == 0 && l.at < week {
		l.run(tick)
		if f := Foresee(*l.State, 100); len(f.Postponed) > 0 && f.Wait > 0 && f.Wait < time.Minute {
			imminent += tick
		}
	}
	if imminent > time.Hour {
		t.Errorf("for %v, the forecast said that the moves wait for seconds", imminent)
	}
}

// The archive is written during one night, on the nodes of the staging partition. Only the archive lasts.
func TestAnImbalanceThatBuildsUpAtNightIsNotCorrectedAtAPeak(t *testing.T) {
	copied := func(span time.Duration, peak int64) (int64, float64) {
		l := busyCluster(t, zoned(6))
		l.add("quiet", slices.Repeat([]size{steady(0)}, 48)...)
		l.Partitions = append(l.Partitions, topicOn("staging", 1, 3, 1, 2, 3)...)
		l.sizes["staging"] = []size{nightly(0, peak, 0)}
		l.Partitions = append(l.Partitions, topicOn("archive", 1, 3, 1, 2, 3)...)
		l.sizes["archive"] = []size{filling(60*gibibyte, day+4*time.Hour, span)}
		l.run(week)
		return l.copied / gibibyte, 100 * l.worstDeviation()
	}

	needed, _ := copied(4*time.Hour, 0)
	if got, off := copied(4*time.Hour, 60*gibibyte); got > needed*5/4 {
		t.Errorf("%d GiB were copied where %d suffice, and by day a node stays %.0f%% off its share", got, needed, off)
	}
}

// The first report of the added node's disk is lost.
func TestAnAddedNodeIsNotFinishedBeforeItsDiskIsKnown(t *testing.T) {
	l := newTimeline(t, zoned(3))
	l.add("events", slices.Repeat([]size{steady(10 * gibibyte)}, 24)...)
	l.begin()
	l.addNode(0, 0)
	l.plan()

	l.node(4).DiskSize = 4 * tebibyte
	l.node(4).DiskFree += 4 * tebibyte
	if l.run(12 * time.Hour); l.worstDeviation() > 0.25 {
		t.Errorf("after 12 hours, a node is %.0f%% off its share", 100*l.worstDeviation())
	}
}

// A client has just assigned partitions of the topic, which pins it for ten minutes.
func TestAnAddedNodeIsNotFinishedWhileATopicIsBrieflyPinned(t *testing.T) {
	l := busyCluster(t, zoned(3))
	assigned := func(is bool) {
		for i := range l.Partitions {
			l.Partitions[i].Assigned = is
		}
	}

	assigned(true)
	l.growTo(6)
	l.plan()
	assigned(false)
	if l.run(12 * time.Hour); l.worstDeviation() > lastingTolerance {
		t.Errorf("after 12 hours, a node is %.0f%% off its share", 100*l.worstDeviation())
	}
}
