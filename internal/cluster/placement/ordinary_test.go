package placement

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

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

// worstSurvivor returns the most that a node leads after the loss of another, at best, in relation to its share.
func worstSurvivor(nodes []Node, placed [][]int32) (worst float64) {
	for _, lost := range nodes {
		leads := map[int32]int{}
		for _, id := range LevelLeaders(choicesWithout(placed, lost.ID), 0) {
			leads[id]++
			worst = max(worst, float64(leads[id]*(len(nodes)-1))/float64(len(placed)))
		}
	}
	return worst
}

// Disks of the same model differ a little in size.
func TestTheFollowersOfANodeVaryBetweenSmallTopics(t *testing.T) {
	for _, c := range []struct{ size, racks int }{{5, 5}, {6, 6}, {6, 3}, {9, 9}, {9, 3}, {12, 3}} {
		for _, difference := range []int64{0, 4096} {
			for _, partitions := range []int{1, 2, 3, 6, 12} {
				var nodes []Node
				for i := range c.size {
					disk := tebibyte + int64(i)*difference
					nodes = append(nodes, Node{ID: int32(i), Rack: fmt.Sprint(i % c.racks), Up: true, DiskSize: disk, DiskFree: disk})
				}
				placer := NewPlacer(nodes)
				random := rand.New(rand.NewPCG(1, 1))
				var placed [][]int32
				for len(placed) < 36*c.size {
					placed = append(placed, placer.Place(partitions, 3, random.IntN(c.size))...)
				}

				if worst := worstSurvivor(nodes, placed); worst > 1.2001 {
					t.Errorf("%+v, disks %d bytes apart, topics of %d: a survivor leads %.0f%% of its share at best",
						c, difference, partitions, 100*worst)
				}
			}
		}
	}
}

func TestTheFollowersOfANodeVaryAfterGrowth(t *testing.T) {
	for _, c := range []struct{ from, to int }{{3, 6}, {3, 9}, {6, 9}, {6, 12}} {
		for _, partitions := range []int{50, 120} {
			l := newTimeline(t, zoned(c.from))
			l.add("events", slices.Repeat([]size{steady(gibibyte)}, partitions)...)
			l.begin()
			l.growTo(c.to)
			l.plan()

			var placed [][]int32
			for _, p := range l.Partitions {
				placed = append(placed, p.Nodes)
			}
			share := float64(partitions) / float64(c.to-1)
			if worst := worstSurvivor(l.Nodes, placed); worst > 1.2001 && worst*share > math.Ceil(share)+0.01 {
				t.Errorf("%+v, %d partitions: a survivor leads %.0f%% of its share at best", c, partitions, 100*worst)
			}
		}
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
