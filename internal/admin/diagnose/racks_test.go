package diagnose

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// threeRacks returns a healthy cluster with the nodes 1 and 4 in rack a.
func threeRacks() *Overview {
	o := &Overview{quorum: []int32{3, 1, 2}}
	for i, rack := range []string{"a", "b", "c", "a"} {
		o.nodes = append(o.nodes, &Node{ID: int32(i + 1), Rack: rack, Up: true})
	}
	o.health.Racks = &adminapi.Racks{
		Losses: []adminapi.RackLoss{{Rack: "a"}, {Rack: "b"}, {Rack: "c"}}, Voters: []int32{1, 2, 3}, Upgraded: true,
	}
	return o
}

func TestWhenARackIsStoppable(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Overview)
		want   string // how the result begins
	}{
		"all is well":             {func(*Overview) {}, "yes"},
		"another rack is needed":  {func(o *Overview) { o.health.Racks.Losses[1].Metadata = true }, "yes"},
		"its own node is slow":    {func(o *Overview) { o.node(4).Degraded = &adminapi.Degradation{} }, "yes"},
		"another node is slow":    {func(o *Overview) { o.node(2).Degraded = &adminapi.Degradation{} }, "wait: node 2 is degraded"},
		"another node is down":    {func(o *Overview) { o.node(2).Up = false }, "wait: node 2 can't be reached"},
		"it has most voters":      {func(o *Overview) { o.health.Racks.Losses[0].Metadata = true }, `wait: the loss of rack "a" would stop the metadata`},
		"it has most replicas":    {func(o *Overview) { o.health.Racks.Losses[0].Partitions = 2 }, `wait: the loss of rack "a" would stop 2 partitions`},
		"a vote has yet to leave": {func(o *Overview) { o.quorum = []int32{1, 2, 4} }, "wait: the voters"},
		"an old node responds":    {func(o *Overview) { o.health.Racks = nil }, "error: a rack can be checked only"},
		"a misspelled rack":       {func(o *Overview) { o.health.Racks.Losses[0].Rack = "A" }, "error: no node is in the rack"},
		"the only rack":           {func(o *Overview) { o.health.Racks.Losses = []adminapi.RackLoss{{Rack: "a", Metadata: true}} }, "error: the loss"},
	} {
		o := threeRacks()
		c.change(o)

		got := "yes"
		reason, _, err := o.RackStoppable("a")
		if err != nil {
			got = "error: " + err.Error()
		} else if reason != "" {
			got = "wait: " + reason
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestANeededRackIsANote(t *testing.T) {
	o := threeRacks()
	o.health.Racks.Losses[1] = adminapi.RackLoss{Rack: "b", Partitions: 4, Topics: []string{"__consumer_offsets", "orders"}}

	const want = `the loss of rack "b" would stop 4 partitions, including some of __consumer_offsets (consumer groups), orders`
	if r := o.Report(); !r.Healthy || len(r.Findings) != 1 || r.Findings[0].What != want {
		t.Errorf("got %+v", r)
	}
}

func TestTooFewRacksAreANoteOnlyIfTheClusterMustSurvive(t *testing.T) {
	single := []adminapi.RackLoss{{Rack: "a", Metadata: true}}
	for name, c := range map[string]struct {
		racks adminapi.Racks
		want  string // how the only finding begins, if there is one
	}{
		"one rack":            {adminapi.Racks{Losses: single}, ""},
		"one rack, required":  {adminapi.Racks{Losses: single, Required: true}, `the loss of rack "a" would stop the metadata`},
		"no rack, required":   {adminapi.Racks{Unlabelled: &adminapi.RackLoss{Metadata: true}, Required: true}, "nodes without a rack"},
		"nothing is at stake": {adminapi.Racks{Unlabelled: &adminapi.RackLoss{}, Required: true}, ""},
	} {
		o := threeRacks()
		o.health.Racks = &c.racks

		found := o.RackDependencies()
		switch {
		case c.want == "" && len(found) == 0:
		case c.want == "" || len(found) != 1 || !strings.HasPrefix(found[0].What, c.want):
			t.Errorf("%s: got %+v, want %q", name, found, c.want)
		}
	}
}
