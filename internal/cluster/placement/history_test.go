package placement

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestNote(t *testing.T) {
	const now = 5000
	known := NodeHistory{Rack: "a", DiskSize: 1000}
	for name, c := range map[string]struct {
		past History
		node Node
		want NodeHistory
	}{
		"no change":        {History{0: known}, Node{Rack: "a", DiskSize: 1000}, known},
		"a missing report": {History{0: known}, Node{Rack: "a"}, known},
		"a varying size":   {History{0: known}, Node{Rack: "a", DiskSize: 950}, known},
		"the first report": {History{0: {Rack: "a"}}, Node{Rack: "a", DiskSize: 1000}, known},
		"a leaving node":   {History{0: {}}, Node{Leaving: true}, NodeHistory{Added: true}},
		"a first rack":     {History{0: {}}, Node{Rack: "a"}, NodeHistory{Rack: "a", RackChanged: now}},
		"a larger disk":    {History{0: {DiskSize: 1000}}, Node{DiskSize: 1100}, NodeHistory{DiskSize: 1100, DiskChanged: now}},
		"a clock that was ahead": {
			History{0: {RackChanged: 9000, DiskChanged: 9000}}, Node{},
			NodeHistory{RackChanged: now, DiskChanged: now},
		},
	} {
		if c.past.Note([]Node{c.node}, time.UnixMilli(now)); c.past[0] != c.want {
			t.Errorf("%s: %+v, want %+v", name, c.past[0], c.want)
		}
	}
}

// twoNodes has twenty partitions on each node, with the given MiB each.
func twoNodes(first, second int64) State {
	s := State{Nodes: up(1, 2), Partitions: topicOn("t", 40, 1, 1, 2)}
	for i := range s.Partitions {
		s.Partitions[i].Bytes = []int64{first, second}[i%2] << 20
	}
	return s
}

func TestAdoptTakesNodesWithFewReplicasAsAdded(t *testing.T) {
	s := twoNodes(190, 10)
	s.Nodes = up(1, 2, 3, 4, 5, 6)
	s.node(4).Up = false
	for _, p := range topicOn("internal", 50, 1, 5) {
		p.Internal = true
		s.Partitions = append(s.Partitions, p)
	}

	h := History{6: {}}
	h.Adopt(s)

	want := History{1: {}, 2: {}, 3: {Added: true}, 4: {Added: true}, 5: {Added: true}, 6: {}}
	if !maps.Equal(h, want) {
		t.Errorf("%+v", h)
	}
}

func TestMeasure(t *testing.T) {
	above := func(lasted time.Duration, changes ...func(*Imbalance)) (past NodeHistory) {
		imbalance := &past.Imbalances[storedBytes]
		*imbalance = Imbalance{Above: true, Lasted: lasted.Milliseconds(), Counted: epoch.UnixMilli(), Least: 30}
		for _, change := range changes {
			change(imbalance)
		}
		return past
	}
	due := func(i *Imbalance) { i.Due = true }
	below := func(i *Imbalance) { i.Above = false }
	least := func(percent int) func(*Imbalance) { return func(i *Imbalance) { i.Least = percent } }
	counted := func(ago time.Duration) func(*Imbalance) {
		return func(i *Imbalance) { i.Counted -= ago.Milliseconds() }
	}
	resized := func(past NodeHistory) NodeHistory {
		past.DiskChanged = epoch.Add(-time.Hour).UnixMilli()
		return past
	}

	uneven := twoNodes(130, 70)
	offline := twoNodes(100, 100)
	offline.Nodes[1].Up = false
	degraded := twoNodes(130, 70)
	degraded.Nodes[1].Degraded = true
	pinned := twoNodes(130, 70)
	for i := range pinned.Partitions {
		pinned.Partitions[i].Pinned = true
	}

	for name, c := range map[string]struct {
		state      State
		past, want NodeHistory
	}{
		"a small imbalance":       {twoNodes(108, 92), NodeHistory{}, NodeHistory{}},
		"it begins":               {uneven, NodeHistory{}, above(0)},
		"it goes on":              {uneven, above(day - time.Minute), above(day - time.Minute)},
		"it has lasted":           {uneven, above(day), above(day, due)},
		"a minute has passed":     {uneven, above(0, counted(time.Minute)), above(0, counted(time.Minute))},
		"an hour has passed":      {uneven, above(0, counted(time.Hour)), above(time.Hour)},
		"a day was missed":        {uneven, above(time.Hour, counted(day)), above(time.Hour)},
		"the clock was ahead":     {uneven, above(time.Hour, counted(-day)), above(time.Hour)},
		"it shrinks":              {twoNodes(120, 80), above(time.Hour), above(time.Hour, least(20))},
		"it is being corrected":   {twoNodes(108, 92), above(day, due), above(day, due, least(8))},
		"it has a peak":           {twoNodes(140, 60), above(day, due), above(day)},
		"it keeps growing":        {twoNodes(140, 60), above(2 * day), above(2*day, due)},
		"it vanishes":             {twoNodes(100, 100), above(day, due), NodeHistory{}},
		"it is reversed":          {uneven, above(day, below, due), above(0)},
		"no move helps":           {pinned, above(day), NodeHistory{}},
		"a node is offline":       {offline, above(day), above(day)},
		"a node is degraded":      {degraded, above(time.Hour), above(time.Hour)},
		"a disk has been resized": {uneven, resized(above(day)), resized(above(day))},
		"disks keep changing":     {uneven, resized(above(week)), resized(above(week, due))},
	} {
		h := History{1: c.past}
		if h.Measure(c.state, epoch, day); h[1] != c.want {
			t.Errorf("%s: %+v, want %+v", name, h[1], c.want)
		}
	}
}

func TestFinishLeavesNodesDueThatCouldGetNothing(t *testing.T) {
	s := State{Nodes: []Node{{ID: 1, Up: true}, {ID: 2, Up: true, Leaving: true}, {ID: 3, Up: true, Degraded: true}}}
	h := History{1: {Added: true, Imbalances: [resources]Imbalance{{Counted: 1}}}, 2: {Added: true}, 3: {Added: true}}

	if h.Finish(s, Make(s, 16)); h[1] != (NodeHistory{}) || !h[2].Added || !h[3].Added {
		t.Errorf("%+v", h)
	}
}

// All replicas are on the first of two nodes.
func TestWhatMovesWhileNodesWait(t *testing.T) {
	for name, c := range map[string]struct {
		bytes  int64
		change func(*State)
		moves  bool
		until  string
	}{
		"data":             {gibibyte, func(*State) {}, false, "imbalance has lasted"},
		"to a due node":    {gibibyte, func(s *State) { s.Nodes[1].Wait = 0 }, true, ""},
		"off a due node":   {gibibyte, func(s *State) { s.Nodes[0].Wait = 0 }, true, ""},
		"a due count":      {gibibyte, func(s *State) { s.Nodes[0].CountIsDue = true }, true, ""},
		"empty replicas":   {0, func(*State) {}, true, ""},
		"to a slow node":   {0, func(s *State) { s.Nodes[1].Degraded = true }, false, ""},
		"new disk sizes":   {0, func(s *State) { s.DiskWait = time.Hour }, false, "disk sizes"},
		"new racks":        {0, func(s *State) { s.RackWait = time.Hour }, false, "rack labels"},
		"an offline node":  {0, func(s *State) { s.Nodes[1].Up = false }, false, "node 2 is back"},
		"a drain":          {gibibyte, func(s *State) { s.RackWait = time.Hour; s.Nodes[0].Leaving = true }, true, ""},
		"a well-used disk": {gibibyte, func(s *State) { s.RackWait = time.Hour; s.Nodes[0].DiskFree = 0 }, true, ""},
	} {
		s := zoned(2)
		s.Partitions = topicOn("t", 10, 1, 1)
		for i := range s.Partitions {
			s.Partitions[i].Bytes = c.bytes
		}
		s.Nodes[0].Wait = time.Hour
		s.Nodes[1].Wait = day
		c.change(s)

		if moves := Make(*s, 16).Moves; (len(moves) > 0) != c.moves {
			t.Errorf("%s: %d moves", name, len(moves))
		}
		if f := Foresee(*s, 16); !strings.Contains(f.Until, c.until) || (c.until == "") != (f.Until == "") {
			t.Errorf("%s: moves wait until %q", name, f.Until)
		}
	}
}

// Node 2 has its share, between a node that has too much and one that has too little.
func TestADueNodePassesNoReplicasOn(t *testing.T) {
	s := State{Nodes: up(1, 2, 3), Partitions: topicOn("t", 120, 1, 1, 1, 1, 2, 2, 3)}
	for i := range s.Partitions {
		s.Partitions[i].Bytes = gibibyte
	}
	s.node(1).Wait = day
	s.node(3).Wait = day

	if _, copied := settleBy(t, &s, 16); copied > gibibyte {
		t.Errorf("%d GiB were copied", copied/gibibyte)
	}
}

func TestAForecastCountsEachReplicaThatMoves(t *testing.T) {
	s := zoned(3)
	s.create(NewPlacer(s.Nodes), "t", 12, each(gibibyte))
	s.growTo(6)
	if f := Foresee(*s, 100); f.Bytes != 18*gibibyte || f.Until != "" {
		t.Errorf("with added nodes: %+v", f)
	}

	for i := range s.Nodes {
		s.Nodes[i].Wait = time.Duration(1+i) * time.Hour
	}
	if f := Foresee(*s, 100); f.Bytes != 0 || f.PostponedBytes != 18*gibibyte || f.Wait != time.Hour {
		t.Errorf("with nodes that wait: %+v", f)
	}
}

func TestNodesWithoutARackAreIndependent(t *testing.T) {
	s := &State{Nodes: up(1, 2, 3, 4, 5, 6, 7, 8, 9)}
	s.node(9).Rack = "a"
	s.create(NewPlacer(s.Nodes), "t", 36, each(0))

	moves := slices.DeleteFunc(settle(t, s), func(m Move) bool { return !m.Copies })
	if replicas, _ := s.counts(); replicas[9] != 12 || len(moves) > 0 {
		t.Errorf("after %d moves, the replicas are %v", len(moves), replicas)
	}
}
