package placement

import (
	"fmt"
	"math"
	"slices"
	"testing"
)

func TestSuccessors(t *testing.T) {
	for _, c := range []struct {
		name     string
		racks    map[int32]string
		replicas [][]int32
		want     []int32
	}{
		{name: "a single replica has none", replicas: [][]int32{{1}}, want: []int32{-1}},
		{name: "the follower that leads less is chosen", replicas: [][]int32{{1, 2, 3}, {2}}, want: []int32{3, -1}},
		{name: "earlier choices count", replicas: [][]int32{{1, 2}, {1, 2, 3}}, want: []int32{2, 3}},
		{name: "those for other leaders break ties", replicas: [][]int32{{4, 2}, {1, 2, 3}}, want: []int32{2, 3}},
		{name: "and do no more", replicas: [][]int32{{4, 2}, {4, 2}, {3}, {1, 2, 3}}, want: []int32{2, 2, -1, 2}},
		{
			name: "the leader's rack is the last choice", racks: map[int32]string{1: "a", 2: "b", 3: "a"},
			replicas: [][]int32{{1, 3, 2}, {1, 3, 2}, {1, 3}}, want: []int32{2, 2, 3},
		},
		{name: "the seed breaks other ties", replicas: [][]int32{{1, 2, 3, 4, 5}, {6, 7, 8, 9}}, want: []int32{2, 8}},
	} {
		got := successors(c.replicas, func(id int32) string { return c.racks[id] }, 7)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestLevelLeaders(t *testing.T) {
	for _, c := range []struct {
		name      string
		choices   [][]int32
		tolerance float64
		want      []int32
	}{
		{name: "a difference of one stays", choices: [][]int32{{1, 2}, {1, 2}, {2, 1}}, want: []int32{1, 1, 2}},
		{name: "a larger one is leveled", choices: [][]int32{{1}, {1, 2}, {1, 2}}, want: []int32{1, 2, 1}},
		{name: "unless it is tolerated", choices: [][]int32{{1, 2}, {1, 2}, {1, 2}, {2}}, tolerance: 1, want: []int32{1, 1, 1, 2}},
		{name: "or there is no choice", choices: [][]int32{{1}, {1}, {1}, {2, 1}}, want: []int32{1, 1, 1, 2}},
		{name: "a node in between passes one on", choices: [][]int32{{1}, {1, 2}, {2, 3}}, want: []int32{1, 2, 3}},
	} {
		if got := LevelLeaders(c.choices, c.tolerance); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// The second replicas campaign first, so they alone should give the result.
func TestANewTopicsLeadershipsSpreadWhenAnyNodeFails(t *testing.T) {
	for _, size := range []int{3, 4, 5, 6, 9} {
		for _, racks := range []int{1, 3} {
			for _, factor := range []int{3, 5} {
				if factor > size || size%racks != 0 {
					continue
				}
				var nodes []Node
				for i := range size {
					nodes = append(nodes, Node{ID: int32(i), Rack: fmt.Sprint(i % racks), Up: true})
				}

				for rotate := range size {
					for _, partitions := range []int{50, 20 * size} {
						placed := NewPlacer(nodes).Place(partitions, factor, rotate)
						for _, lost := range nodes {
							checkSurvivors(t, fmt.Sprintf("%d racks, factor %d, rotation %d", racks, factor, rotate), placed, size, lost.ID)
						}
					}
				}
			}
		}
	}
}

// checkSurvivors checks that each node is within 20 % of its share once the second replicas lead for a lost node. If
// two partitions are more than that, the leveling may help.
func checkSurvivors(t *testing.T, name string, placed [][]int32, size int, lost int32) {
	t.Helper()
	share := float64(len(placed)) / float64(size-1)
	choices := choicesWithout(placed, lost)
	if share >= 10 {
		for i := range choices {
			choices[i] = choices[i][:1]
		}
	}

	leads := make([]int, size)
	for _, id := range LevelLeaders(choices, 0) {
		leads[id]++
	}
	for id, count := range leads {
		if int32(id) != lost && math.Abs(float64(count)-share) > 0.2001*share {
			t.Errorf("%s: without node %d, the nodes lead %v", name, lost, leads)
			return
		}
	}
}
