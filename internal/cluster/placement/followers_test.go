package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// Each topic has one partition for each node. LevelLeaders shows the best result that the replicas allow.
func TestTheFollowersOfANodeVaryBetweenTopics(t *testing.T) {
	for _, size := range []int{6, 9, 12} {
		var nodes []Node
		for i := range size {
			nodes = append(nodes, Node{ID: int32(i), Rack: fmt.Sprint(i % 3), Up: true})
		}
		placer := NewPlacer(nodes)
		random := rand.New(rand.NewPCG(1, 1))
		var placed [][]int32
		for range 20 {
			placed = append(placed, placer.Place(size, 3, random.IntN(size))...)
		}

		for _, lost := range nodes {
			leads := make([]int, size)
			for _, id := range LevelLeaders(choicesWithout(placed, lost.ID), 0) {
				leads[id]++
			}
			if share := float64(len(placed)) / float64(size-1); float64(slices.Max(leads)) > 1.2001*share {
				t.Errorf("without node %d, the nodes lead %v at best, and the share is %.1f", lost.ID, leads, share)
				break
			}
		}
	}
}

// The small topics leave some nodes with one replica more than the others.
func TestTheFollowersOfANodeVaryWithinATopic(t *testing.T) {
	for _, c := range []struct{ size, racks int }{{5, 5}, {6, 6}, {6, 3}, {9, 9}, {9, 3}, {12, 3}} {
		for smallTopics := range 4 {
			var nodes []Node
			for i := range c.size {
				nodes = append(nodes, Node{ID: int32(i), Rack: fmt.Sprint(i % c.racks), Up: true})
			}
			placer := NewPlacer(nodes)
			for i := range smallTopics {
				placer.Place(1, 3, i)
			}
			placed := placer.Place(10*c.size, 3, smallTopics)

			for _, lost := range nodes {
				leads := make([]int, c.size)
				for _, id := range LevelLeaders(choicesWithout(placed, lost.ID), 0) {
					leads[id]++
				}
				if share := float64(len(placed)) / float64(c.size-1); float64(slices.Max(leads)) > 1.2001*share {
					t.Errorf("%+v after %d topics: without node %d, the nodes lead %v at best", c, smallTopics, lost.ID, leads)
					break
				}
			}
		}
	}
}

// choicesWithout returns the choices for LevelLeaders if only the partitions of a lost node get new leaders.
func choicesWithout(placed [][]int32, lost int32) (choices [][]int32) {
	for _, ids := range placed {
		if ids[0] == lost {
			choices = append(choices, ids[1:])
		} else {
			choices = append(choices, ids[:1])
		}
	}
	return choices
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
