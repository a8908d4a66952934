package quorum

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// layoutPart matches one part of a layout: a count, an optional state, "leading" for the leader, the role in the
// metadata group, and optional racks.
var layoutPart = regexp.MustCompile(`^(\d+) (?:(down|draining|absent) )?(leading )?(voter|learner)s?(?: in (.+))?$`)

// parse returns the nodes of a layout such as "3 voters in a b c, 2 draining learners in a". They get ids from 1 on, in
// the order of the layout. A part names a rack for each of its nodes, one rack for all of them, or none.
func parse(layout string) (nodes []Node) {
	states := map[string]State{"": Up, "down": Down, "draining": Draining, "absent": Absent}
	for part := range strings.SplitSeq(layout, ", ") {
		match := layoutPart.FindStringSubmatch(part)
		if match == nil {
			panic(fmt.Sprintf("can't read %q in the layout %q", part, layout))
		}

		count, _ := strconv.Atoi(match[1])
		racks := strings.Split(match[5], " ")
		for i := range count {
			nodes = append(nodes, Node{
				ID:    int32(len(nodes) + 1),
				State: states[match[2]],
				Leads: match[3] != "",
				Votes: match[4] == "voter",
				Rack:  racks[i%len(racks)],
			})
		}
	}
	return nodes
}

func votersOf(nodes []Node) []Node { return filter(nodes, func(n Node) bool { return n.Votes }) }

// settle applies changes until there are no more, and returns them.
func settle(t *testing.T, nodes []Node) (steps [][]int32) {
	t.Helper()
	for {
		change := NextChange(nodes)
		if change.Voters == nil {
			return steps
		}

		before := votersOf(nodes)
		for i := range nodes {
			nodes[i].Votes = slices.Contains(change.Voters, nodes[i].ID)
		}
		steps = append(steps, change.Voters)

		if survivesAnyRack(before) && !survivesAnyRack(votersOf(nodes)) {
			t.Fatalf("%+v: the voters were spread, and are not after %v", nodes, steps)
		}
		if len(steps) > mostVoters+1 {
			t.Fatalf("%+v: the changes do not end: %v", nodes, steps)
		}
	}
}

func TestVotersAreSpreadOneChangeAtATime(t *testing.T) {
	for _, c := range []struct{ name, layout, want string }{
		{"spread already", "5 voters in a b c a b, 1 learner in c", "[]"},
		{"the lowest ids share a rack", "5 voters in a a a b b, 4 learners in b c c c", "[[1 2 4 5 7]]"},
		{
			"the leader keeps its vote",
			"2 voters in a, 1 leading voter in a, 2 voters in b, 4 learners in b c c c",
			"[[1 3 4 5 7]]",
		},
		{"all in one rack", "5 voters in a, 3 learners in b b c", "[[1 2 3 4 6] [1 2 3 6 8] [1 2 6 7 8]]"},
		{"five can't be spread", "5 voters in a a a b c", "[[1 4 5]]"},
		{"three do not grow then", "1 voter in a, 2 learners in a, 1 voter in b, 1 down voter in c", "[]"},
		{"five can be spread again", "1 voter in a, 2 learners in a, 2 voters in b c, 1 learner in c", "[[1 2 4 5 6]]"},
		{"no shrinking during a restart", "4 voters in a a a b, 1 down voter in c", "[]"},
		{"four after a removal", "4 voters in a a b c", "[[1 3 4]]"},
		{"a rack restarts", "2 down voters in a, 3 voters in b b c, 2 learners in c b", "[]"},
		{"a rack stays away", "2 absent voters in a, 3 voters in b b c, 2 learners in c b", "[[1 3 4 5 6] [3 4 5 6 7]]"},
		{"it returns", "2 learners in a, 5 voters in b b c c b", "[[1 3 4 5 6]]"},
		{"a node that is down gets no vote", "3 voters in a a b, 1 down learner in c", "[]"},
		{
			"a vote stays in its rack",
			"1 draining voter in a, 2 voters in a b, 1 draining voter in b, 1 voter in c, 2 learners in a b",
			"[[2 3 4 5 6] [2 3 5 6 7]]",
		},
		{"an absent voter has no successor", "1 voter in a, 1 absent voter in a, 3 voters in b b c", "[[1 3 5]]"},
		{"seven shrink to three", "3 voters, 2 draining voters, 2 draining learners", "[[1 2 3]]"},
		{"two racks keep five", "5 voters in a a a b b, 1 learner in b", "[]"},
		{"one rack keeps five", "5 voters in a, 1 learner in a", "[]"},
		{"no racks", "1 learner, 5 voters", "[]"},
		{"one of two is drained", "1 draining voter, 1 voter", "[[2]]"},
	} {
		if got := fmt.Sprint(settle(t, parse(c.layout))); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestAnyClusterWithThreeRacksEndsSpread(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		nodes := make([]Node, 3+r.IntN(13))
		racks := 1 + r.IntN(5)
		voters := 1 + r.IntN(mostVoters)
		for i, id := range r.Perm(len(nodes)) {
			nodes[i] = Node{ID: int32(id) * 37, Rack: fmt.Sprint(r.IntN(racks)), Votes: i < voters}
			if r.IntN(3) == 0 {
				nodes[i].State = State(r.IntN(4))
			}
		}
		settle(t, nodes)

		usable := map[string]bool{}
		for i := range nodes {
			if nodes[i].stays() {
				nodes[i].State = Up
				usable[nodes[i].Rack] = true
			}
		}
		settle(t, nodes)

		for rack := range usable {
			left := filter(votersOf(nodes), func(n Node) bool { return n.State == Up && n.Rack != rack })
			if len(usable) >= FewestRacks && len(left) <= len(votersOf(nodes))/2 {
				t.Fatalf("%+v needs rack %s", nodes, rack)
			}
		}
	}
}
